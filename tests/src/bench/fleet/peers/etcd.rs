//! etcd as a peer. Each client watches its own key and a shared one. Updates are writes, which are synced before they
//! are delivered.

use super::{Peer, Pki, first_line};
use crate::bench::fleet::report::Subject;
use anyhow::{Context, Result, anyhow};
use http::uri::PathAndQuery;
use quorate_agent::link::dial;
use quorate_proto::codec::SmallBufferCodec;
use quorate_proto::etcd::PutRequest;
use quorate_proto::etcd::kv_client::KvClient;
use rustls::ClientConfig;
use std::path::Path;
use std::process::Command;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

const WATCH: &str = "/etcdserverpb.Watch/Watch";
const ALL: &str = "all";
/// The size of a short order.
const VALUE: [u8; 256] = [b'x'; 256];
/// Concurrent writes share their syncs, as quorate's orders do.
const PUTS_AT_ONCE: usize = 512;

pub struct Etcd {
    pki: Pki,
    client: ClientConfig,
    clients_port: u16,
    peers_port: u16,
}

/// The needed subset of etcd's Watch API, with etcd's field numbers (api/etcdserverpb/rpc.proto).
#[derive(Clone, PartialEq, prost::Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<WatchCreate>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchCreate {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchResponse {
    #[prost(bool, tag = "3")]
    created: bool,
    /// Not decoded.
    #[prost(bytes = "vec", repeated, tag = "11")]
    events: Vec<Vec<u8>>,
}

pub struct Watch {
    /// Dropping this ends the stream.
    _requests: mpsc::Sender<WatchRequest>,
    answers: Streaming<WatchResponse>,
}

impl Etcd {
    async fn channel(&self) -> Result<Channel> {
        let endpoint = format!("127.0.0.1:{}", self.clients_port);
        let channel = dial::connect(&endpoint, self.client.clone()).await;
        channel.map_err(|failure| anyhow!("{}", failure.problem))
    }
}

impl Peer for Etcd {
    const SUBJECT: Subject = Subject::Etcd;
    type Stream = Watch;
    type Writer = KvClient<Channel>;

    fn new(pki: Pki, [clients_port, peers_port]: [u16; 2]) -> Result<Self> {
        Ok(Etcd {
            client: pki.client(&[b"h2"])?,
            pki,
            clients_port,
            peers_port,
        })
    }

    fn version() -> Result<String> {
        first_line("etcd", &["--version"])
    }

    fn command(&self, folder: &Path) -> Result<Command> {
        let (clients, peers) = (self.clients_port, self.peers_port);
        let (clients, peers) = (
            format!("https://127.0.0.1:{clients}"),
            format!("http://127.0.0.1:{peers}"),
        );
        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(folder.join("data"));
        command.args(["--name", "bench", "--logger", "zap", "--log-level", "error"]);
        command.args(["--listen-client-urls", &clients]);
        command.args(["--advertise-client-urls", &clients]);
        command.args(["--listen-peer-urls", &peers]);
        command.args(["--initial-advertise-peer-urls", &peers]);
        command.args(["--initial-cluster", &format!("bench={peers}")]);
        command.arg("--client-cert-auth");
        command.arg("--trusted-ca-file").arg(&self.pki.ca);
        command.arg("--cert-file").arg(&self.pki.certificate);
        command.arg("--key-file").arg(&self.pki.key);
        Ok(command)
    }

    async fn open(&self, number: usize) -> Result<Watch> {
        let mut grpc = Grpc::new(self.channel().await?);
        let (requests, asked) = mpsc::channel(2);
        for key in [number.to_string(), ALL.to_owned()] {
            let key = key.into_bytes();
            let create = Some(WatchCreate { key });
            requests.send(WatchRequest { create }).await?;
        }
        grpc.ready().await?;
        let codec = SmallBufferCodec::<WatchRequest, WatchResponse>::default();
        let request = Request::new(ReceiverStream::new(asked));
        let answer = grpc.streaming(request, PathAndQuery::from_static(WATCH), codec);
        let mut answers = answer.await?.into_inner();
        for _ in 0..2 {
            let made = answers.message().await?.context("no watch")?;
            anyhow::ensure!(made.created, "an update before the watch");
        }
        Ok(Watch {
            _requests: requests,
            answers,
        })
    }

    async fn next(watch: &mut Watch) -> Result<()> {
        while let Some(answer) = watch.answers.message().await? {
            if !answer.events.is_empty() {
                return Ok(());
            }
        }
        Err(anyhow!("the watch ended"))
    }

    async fn writer(&self) -> Result<Self::Writer> {
        let mut client = KvClient::new(self.channel().await?);
        put(&mut client, "answers").await?;
        Ok(client)
    }

    async fn publish_one(writer: &mut Self::Writer, number: usize) -> Result<()> {
        put(writer, &number.to_string()).await
    }

    async fn publish_each(writer: &mut Self::Writer, clients: usize) -> Result<()> {
        let mut writers = JoinSet::new();
        for first in 0..PUTS_AT_ONCE {
            let mut writer = writer.clone();
            writers.spawn(async move {
                for number in (first..clients).step_by(PUTS_AT_ONCE) {
                    Self::publish_one(&mut writer, number).await?;
                }
                Ok(())
            });
        }
        writers.join_all().await.into_iter().collect()
    }

    async fn publish_all(writer: &mut Self::Writer) -> Result<()> {
        put(writer, ALL).await
    }
}

async fn put(client: &mut KvClient<Channel>, key: &str) -> Result<()> {
    let request = PutRequest {
        key: key.as_bytes().to_vec(),
        value: VALUE.to_vec(),
        ..PutRequest::default()
    };
    client.put(request).await?;
    Ok(())
}
