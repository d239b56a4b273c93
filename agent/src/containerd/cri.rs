//! A client for the few calls of the Container Runtime Interface that `ctr` has no equivalent for.

use crate::paths::Paths;
use http::Uri;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use prost::Message;
use quorate_proto::codec::SmallBufferCodec;
use quorate_proto::kubeadm::CRI_SOCKET;
use std::collections::HashMap;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};

const IMAGE_STATUS: &str = "/runtime.v1.ImageService/ImageStatus";
const PULL_IMAGE: &str = "/runtime.v1.ImageService/PullImage";
const REMOVE_IMAGE: &str = "/runtime.v1.ImageService/RemoveImage";
pub(super) const LIST_CONTAINERS: &str = "/runtime.v1.RuntimeService/ListContainers";
/// The most that containerd sends by default. The answer to a command holds all its output.
const MAX_ANSWER_BYTES: usize = 16 << 20;
/// Registries fail now and then. A pull keeps the layers that an earlier attempt has completed.
const PULL_ATTEMPTS: u32 = 3;
const PULL_RETRY: Duration = Duration::from_secs(2);

/// The request of the image calls, and the response of `ImageStatus`.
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
    #[prost(string, repeated, tag = "2")]
    tags: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    digests: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Containers {
    #[prost(message, repeated, tag = "1")]
    containers: Vec<Container>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Container {
    #[prost(string, tag = "1")]
    pub id: String,
    /// The image's ID, or one of its names by digest.
    #[prost(string, tag = "5")]
    pub image: String,
    #[prost(map = "string, string", tag = "9")]
    pub annotations: HashMap<String, String>,
}

fn with_image(name: &str) -> WithImage {
    let name = name.to_owned();
    WithImage {
        image: Some(Image {
            name,
            ..Image::default()
        }),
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
        let client = Grpc::new(endpoint.connect_with_connector_lazy(connector));
        Cri(client.max_decoding_message_size(MAX_ANSWER_BYTES))
    }

    pub async fn has(&mut self, name: &str, within: Duration) -> Result<bool, String> {
        Ok(self.image_id(name, within).await?.is_some())
    }

    /// The digest of the image's configuration, which all its names share. `None` if the node lacks the image.
    pub async fn image_id(
        &mut self,
        name: &str,
        within: Duration,
    ) -> Result<Option<String>, String> {
        let status: WithImage = self.call(IMAGE_STATUS, with_image(name), within).await?;
        Ok(status.image.map(|image| image.name))
    }

    pub(super) async fn containers(&mut self, within: Duration) -> Result<Vec<Container>, String> {
        let Containers { containers } = self.call(LIST_CONTAINERS, (), within).await?;
        Ok(containers)
    }

    /// Removes an image with all its names, unless a container has it or one of the names is needed.
    pub async fn remove_if_unused(
        &mut self,
        name: &str,
        is_needed: impl Fn(&String) -> bool,
        within: Duration,
    ) -> Result<(), String> {
        let status: WithImage = self.call(IMAGE_STATUS, with_image(name), within).await?;
        let Some(Image {
            name: id,
            tags,
            digests,
        }) = status.image
        else {
            return Ok(());
        };
        let containers = self.containers(within).await?;
        let names = [tags, digests].concat();
        let is_used = containers
            .iter()
            .any(|container| container.image == id || names.contains(&container.image));
        if is_used || names.iter().any(is_needed) {
            return Ok(());
        }
        self.call(REMOVE_IMAGE, with_image(&id), within).await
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
