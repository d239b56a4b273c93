//! A client for the few calls of the Container Runtime Interface that `ctr` has no equivalent for.

use crate::paths::Paths;
use http::Uri;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use prost::Message;
use quorate_proto::codec::SmallBufferCodec;
use quorate_proto::kubeadm::CRI_SOCKET;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};

const IMAGE_STATUS: &str = "/runtime.v1.ImageService/ImageStatus";
const PULL_IMAGE: &str = "/runtime.v1.ImageService/PullImage";
/// Registries fail now and then. A pull keeps the layers that an earlier attempt has completed.
const PULL_ATTEMPTS: u32 = 3;
const PULL_RETRY: Duration = Duration::from_secs(2);

/// The request of both image calls, and the response of `ImageStatus`.
#[derive(Clone, PartialEq, Message)]
struct WithImage {
    #[prost(message, tag = "1")]
    image: Option<Image>,
}

/// The CRI's `ImageSpec`, or its `Image`.
#[derive(Clone, PartialEq, Message)]
struct Image {
    #[prost(string, tag = "1")]
    name: String,
}

fn with_image(name: &str) -> WithImage {
    let name = name.to_owned();
    WithImage {
        image: Some(Image { name }),
    }
}

pub struct Cri(Grpc<Channel>);

impl Cri {
    /// Connects on the first call.
    pub fn new(paths: &Paths) -> Self {
        let socket = paths.at(CRI_SOCKET.trim_start_matches("unix://"));
        let connector = tower::service_fn(move |_: Uri| {
            let socket = socket.clone();
            async move { UnixStream::connect(socket).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://localhost");
        Cri(Grpc::new(endpoint.connect_with_connector_lazy(connector)))
    }

    pub async fn has(&mut self, name: &str, within: Duration) -> Result<bool, String> {
        let status: WithImage = self.call(IMAGE_STATUS, with_image(name), within).await?;
        Ok(status.image.is_some())
    }

    /// Pulls the image unless it is present, with the mirrors and credentials that the kubelet's pulls get. Returns whether it did.
    pub async fn pull_if_missing(&mut self, name: &str, within: Duration) -> Result<bool, String> {
        if self.has(name, within).await? {
            return Ok(false);
        }
        let mut attempt = 1;
        loop {
            let pull = self.call(PULL_IMAGE, with_image(name), within / PULL_ATTEMPTS);
            match pull.await {
                Err(_) if attempt < PULL_ATTEMPTS => tokio::time::sleep(PULL_RETRY).await,
                last => return last.map(|()| true),
            }
            attempt += 1;
        }
    }

    pub async fn call<Q, R>(
        &mut self,
        method: &'static str,
        request: Q,
        within: Duration,
    ) -> Result<R, String>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let exchange = async {
            self.0.ready().await.map_err(|error| error.to_string())?;
            let mut request = tonic::Request::new(request);
            // containerd's own services, which share the socket, need the namespace.
            request
                .metadata_mut()
                .insert("containerd-namespace", MetadataValue::from_static("k8s.io"));
            let answer = self.0.unary(
                request,
                PathAndQuery::from_static(method),
                SmallBufferCodec::<Q, R>::default(),
            );
            let answer = answer.await.map_err(|status| status.message().to_owned())?;
            Ok(answer.into_inner())
        };
        let late = |_| Err(format!("no answer within {} s", within.as_secs()));
        timeout(within, exchange).await.unwrap_or_else(late)
    }
}
