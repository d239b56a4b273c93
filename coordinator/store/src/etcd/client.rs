//! Calls whichever member answers. A call that times out may still take effect, so every call must be safe to repeat.

use arc_swap::ArcSwap;
use futures::stream::{FuturesUnordered, StreamExt};
use hyper_util::rt::TokioIo;
use quorate_pki::{TlsMaterial, plain_https_client_config};
use quorate_proto::etcd::kv_client::KvClient;
use quorate_proto::etcd::lease_client::LeaseClient;
use quorate_proto::etcd::request_op::Request;
use quorate_proto::etcd::*;
use quorate_proto::token::parse_endpoint;
use quorate_proto::v1::Problem;
use quorate_text::error_chain;
use rustls_pki_types::ServerName;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

/// The time after which the next member is asked too. It doubles with each round through the members, to spare a slow etcd.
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

/// Called for each connection, so that a renewed certificate needs no restart.
pub type Credentials = Arc<dyn Fn() -> Result<TlsMaterial, Problem> + Send + Sync>;

#[derive(Clone)]
pub struct Client {
    /// By host:port.
    members: Arc<ArcSwap<Vec<(String, Channel)>>>,
    credentials: Credentials,
    /// The member that answered last.
    preferred: Arc<AtomicUsize>,
    /// All keys begin with it.
    prefix: String,
}

impl Client {
    /// It connects on the first call.
    pub fn new(members: &[String], credentials: Credentials, prefix: &str) -> Self {
        let client = Client {
            members: Arc::default(),
            credentials,
            preferred: Arc::default(),
            prefix: prefix.to_owned(),
        };
        client.set_members(members);
        client
    }

    /// The connections to members that stay are kept.
    pub fn set_members(&self, addresses: &[String]) {
        let known = self.members.load();
        let member = |address: &String| {
            let kept = known.iter().find(|it| it.0 == *address).cloned();
            kept.unwrap_or_else(|| {
                (
                    address.clone(),
                    channel(address.clone(), Arc::clone(&self.credentials)),
                )
            })
        };
        self.members
            .store(Arc::new(addresses.iter().map(member).collect()));
    }

    pub fn key(&self, name: &str) -> Vec<u8> {
        format!("{}/{name}", self.prefix).into_bytes()
    }

    pub async fn get(&self, name: &str) -> Result<Option<KeyValue>, Unreachable> {
        Ok(self.range(self.key(name), Vec::new(), 0).await?.kvs.pop())
    }

    /// The keys below a directory, in order and as of one moment.
    pub async fn list(&self, folder: &str) -> Result<Vec<KeyValue>, Unreachable> {
        let mut all = Vec::<KeyValue>::new();
        let mut from = self.key(&format!("{folder}/"));
        let mut revision = 0;
        loop {
            let page = self
                .range(from, self.key(&format!("{folder}0")), revision)
                .await?;
            if revision == 0 {
                revision = page.header.unwrap_or_default().revision;
            }
            all.extend(page.kvs);
            match all.last().filter(|_| page.more) {
                Some(last) => from = [&last.key[..], &[0]].concat(),
                None => return Ok(all),
            }
        }
    }

    async fn range(
        &self,
        key: Vec<u8>,
        range_end: Vec<u8>,
        revision: i64,
    ) -> Result<RangeResponse, Unreachable> {
        let request = RangeRequest {
            key,
            range_end,
            limit: PAGE_KEYS,
            revision,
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

    /// Runs the operations if every comparison holds, and returns whether it has.
    pub async fn txn(
        &self,
        compare: Vec<Compare>,
        success: Vec<RequestOp>,
    ) -> Result<bool, Unreachable> {
        let request = TxnRequest {
            compare,
            success,
            failure: Vec::new(),
        };
        let txn = |channel| async { KvClient::new(channel).txn(request.clone()).await };
        Ok(self.call(txn).await?.succeeded)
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

    /// Returns the first answer. Earlier attempts go on beside a new one, because on a busy machine every member is slow.
    async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        attempt: impl Fn(Channel) -> F,
    ) -> Result<T, Unreachable> {
        let end = Instant::now() + CALL_TIMEOUT;
        let first = self.preferred.load(Ordering::Relaxed);
        let mut last = "there is no member".to_owned();
        let members = self.members.load_full();
        let mut attempts = FuturesUnordered::new();
        for (count, (at, (address, channel))) in
            members.iter().enumerate().cycle().skip(first).enumerate()
        {
            let limit = FIRST_ATTEMPT * (1 << (count / members.len()).min(3));
            let answer = attempt(channel.clone());
            attempts.push(async move { (at, address, answer.await) });
            match timeout(limit, attempts.next()).await {
                Ok(Some((at, _, Ok(response)))) => {
                    self.preferred.store(at, Ordering::Relaxed);
                    return Ok(response.into_inner());
                }
                Ok(Some((_, address, Err(status)))) => {
                    last = format!(
                        "{address}: {}",
                        status
                            .source()
                            .map_or(status.message().to_owned(), error_chain)
                    )
                }
                Ok(None) | Err(_) => {
                    last = format!("{address}: no answer within {} s", limit.as_secs())
                }
            }
            if Instant::now() >= end {
                break;
            }
            sleep(PAUSE).await;
        }
        Err(Unreachable(last))
    }
}

fn channel(address: String, credentials: Credentials) -> Channel {
    let connector = tower::service_fn(move |_| {
        let address = address.clone();
        let credentials = Arc::clone(&credentials);
        async move {
            let it = credentials().map_err(io::Error::other)?;
            let tls = plain_https_client_config(
                &it.ca_bundle_pem,
                Some((&it.cert_chain_pem, &it.key_pem)),
            );
            let mut tls = tls.map_err(io::Error::other)?;
            tls.alpn_protocols = vec![b"h2".to_vec()];
            let host = parse_endpoint(&address).map_err(io::Error::other)?.host;
            let name = ServerName::try_from(host).map_err(io::Error::other)?;
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            TlsConnector::from(Arc::new(tls))
                .connect(name, stream)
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
}

pub fn put(key: Vec<u8>, value: Vec<u8>) -> RequestOp {
    put_leased(key, value, 0)
}

pub fn put_leased(key: Vec<u8>, value: Vec<u8>, lease: i64) -> RequestOp {
    RequestOp {
        request: Some(Request::RequestPut(PutRequest { key, value, lease })),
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

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Code;

    #[tokio::test(start_paused = true)]
    async fn a_slow_answer_counts_although_the_next_member_was_asked() {
        let members = ["a:1", "b:1", "c:1"].map(str::to_owned);
        let unused = || Err(Problem::new(Code::Authority, "the test never connects"));
        let client = Client::new(&members, Arc::new(unused), "test");
        let latency = Duration::from_millis(2_500);
        let began = Instant::now();
        let slow = |_| async move {
            sleep(latency).await;
            Ok(Response::new(()))
        };
        client.call(slow).await.unwrap();
        assert!(began.elapsed() < latency + 2 * PAUSE);
    }
}
