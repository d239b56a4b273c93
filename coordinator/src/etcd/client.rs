//! Calls whichever member answers. A call that times out may still take effect, so every call must be safe to repeat.

use hyper_util::rt::TokioIo;
use quorate_proto::etcd::kv_client::KvClient;
use quorate_proto::etcd::lease_client::LeaseClient;
use quorate_proto::etcd::request_op::Request;
use quorate_proto::etcd::*;
use quorate_proto::v1::Endpoint as Address;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

/// The time for the first attempt. It doubles with each round through the members, so that a slow etcd is not mistaken for a dead one.
const FIRST_ATTEMPT: Duration = Duration::from_secs(1);
/// Several of etcd's elections fit into it.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(100);
const PAGE_KEYS: i64 = 500;
/// A page of the largest values.
const MAX_RESPONSE_BYTES: usize = 256 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
#[error("the coordinators' etcd does not answer: {0}")]
pub struct Unreachable(String);

#[derive(Clone)]
pub struct Client {
    members: Arc<[Channel]>,
    /// The member that answered last.
    preferred: Arc<AtomicUsize>,
    /// All keys begin with it.
    pub prefix: String,
}

impl Client {
    /// It connects on the first call.
    pub fn new(members: &[Address], tls: ClientConfig, prefix: &str) -> Self {
        let tls = TlsConnector::from(Arc::new(tls));
        let channel = |address: &Address| {
            let (address, tls) = (address.clone(), tls.clone());
            let connector = tower::service_fn(move |_| {
                let (Address { host, port }, tls) = (address.clone(), tls.clone());
                async move {
                    let stream = TcpStream::connect((
                        host.as_str(),
                        u16::try_from(port).map_err(io::Error::other)?,
                    ))
                    .await?;
                    stream.set_nodelay(true)?;
                    tls.connect(
                        ServerName::try_from(host).map_err(io::Error::other)?,
                        stream,
                    )
                    .await
                    .map(TokioIo::new)
                }
            });
            // With https:// tonic would insist on a TLS configuration of its own. etcd refuses pings more often than every 5 s.
            Endpoint::from_static("http://etcd")
                .connect_timeout(CALL_TIMEOUT)
                .http2_keep_alive_interval(Duration::from_secs(10))
                .keep_alive_timeout(Duration::from_secs(5))
                .connect_with_connector_lazy(connector)
        };
        Client {
            members: members.iter().map(channel).collect(),
            preferred: Arc::default(),
            prefix: prefix.to_owned(),
        }
    }

    pub fn key(&self, name: &str) -> Vec<u8> {
        format!("{}/{name}", self.prefix).into_bytes()
    }

    pub async fn get(&self, name: &str) -> Result<Option<KeyValue>, Unreachable> {
        Ok(self.range(self.key(name), Vec::new()).await?.kvs.pop())
    }

    /// The keys below a directory, in order. Pages are read at different revisions, so only the leader gets a consistent list.
    pub async fn list(&self, folder: &str) -> Result<Vec<KeyValue>, Unreachable> {
        let (mut all, mut from) = (Vec::<KeyValue>::new(), self.key(&format!("{folder}/")));
        loop {
            let page = self.range(from, self.key(&format!("{folder}0"))).await?;
            all.extend(page.kvs);
            match all.last().filter(|_| page.more) {
                Some(last) => from = [&last.key[..], &[0]].concat(),
                None => return Ok(all),
            }
        }
    }

    async fn range(&self, key: Vec<u8>, range_end: Vec<u8>) -> Result<RangeResponse, Unreachable> {
        let request = RangeRequest {
            key,
            range_end,
            limit: PAGE_KEYS,
            ..RangeRequest::default()
        };
        self.call(|channel| async {
            KvClient::new(channel)
                .max_decoding_message_size(MAX_RESPONSE_BYTES)
                .range(request.clone())
                .await
        })
        .await
    }

    pub async fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, Unreachable> {
        self.call(|channel| async { KvClient::new(channel).txn(request.clone()).await })
            .await
    }

    pub async fn grant(&self, ttl: Duration) -> Result<i64, Unreachable> {
        let request = LeaseGrantRequest {
            ttl: i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX),
            id: 0,
        };
        Ok(self
            .call(|channel| async move { LeaseClient::new(channel).lease_grant(request).await })
            .await?
            .id)
    }

    /// Returns whether the lease still exists.
    pub async fn renew(&self, id: i64) -> Result<bool, Unreachable> {
        let renew = |channel| async move {
            let request = tokio_stream::once(LeaseKeepAliveRequest { id });
            let answer = LeaseClient::new(channel)
                .lease_keep_alive(request)
                .await?
                .into_inner()
                .message()
                .await?;
            answer
                .map(Response::new)
                .ok_or(Status::unavailable("the stream has ended"))
        };
        Ok(self.call(renew).await?.ttl > 0)
    }

    pub async fn revoke(&self, id: i64) -> Result<(), Unreachable> {
        self.call(|channel| async move {
            LeaseClient::new(channel)
                .lease_revoke(LeaseRevokeRequest { id })
                .await
        })
        .await
        .map(drop)
    }

    async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        attempt: impl Fn(Channel) -> F,
    ) -> Result<T, Unreachable> {
        let (end, first) = (
            Instant::now() + CALL_TIMEOUT,
            self.preferred.load(Ordering::Relaxed),
        );
        let mut last = "there is no member".to_owned();
        for (count, (at, channel)) in self
            .members
            .iter()
            .enumerate()
            .cycle()
            .skip(first)
            .enumerate()
        {
            let limit = FIRST_ATTEMPT * (1 << (count / self.members.len()).min(3));
            match timeout(limit, attempt(channel.clone())).await {
                Ok(Ok(response)) => {
                    self.preferred.store(at, Ordering::Relaxed);
                    return Ok(response.into_inner());
                }
                Ok(Err(status)) => last = status.message().to_owned(),
                Err(_) => last = format!("no answer within {} s", limit.as_secs()),
            }
            if Instant::now() >= end {
                break;
            }
            sleep(PAUSE).await;
        }
        Err(Unreachable(last))
    }
}

pub fn put(key: Vec<u8>, value: Vec<u8>) -> RequestOp {
    RequestOp {
        request: Some(Request::RequestPut(PutRequest {
            key,
            value,
            lease: 0,
        })),
    }
}

/// Deletes the keys from `key` up to, and without, `range_end`.
pub fn delete(key: Vec<u8>, range_end: Vec<u8>) -> RequestOp {
    RequestOp {
        request: Some(Request::RequestDeleteRange(DeleteRangeRequest {
            key,
            range_end,
        })),
    }
}
