//! Removes every pod from the container runtime. The CRI is asked first, because it also has the network plugin release each pod's
//! address and rules. containerd's own tool is the fallback.

use super::UNIT;
use super::cri::Cri;
use crate::context::Context;
use crate::host::service;
use prost::Message;
use quorate_proto::v1::Problem;
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::timeout;

/// One CRI call. A network plugin may hang while it waits for an API server that is gone.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
const CRI_TIMEOUT: Duration = Duration::from_secs(120);
const CTR_TIMEOUT: Duration = Duration::from_secs(60);

const LIST: &str = "/runtime.v1.RuntimeService/ListPodSandbox";
const STOP: &str = "/runtime.v1.RuntimeService/StopPodSandbox";
const REMOVE: &str = "/runtime.v1.RuntimeService/RemovePodSandbox";

/// The CRI's `ListPodSandboxResponse`.
#[derive(Clone, PartialEq, Message)]
struct Sandboxes {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Sandbox>,
}

/// The CRI's `PodSandbox`.
#[derive(Clone, PartialEq, Message)]
struct Sandbox {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(int64, tag = "4")]
    created_at: i64,
}

/// The kubelet must be stopped. What cannot be removed is reported, and does not fail the order.
pub async fn remove_all(context: &Context) {
    let active = service::active_state(UNIT).await.as_deref() == Ok("active");
    if !active && service::start(UNIT).await.is_err() {
        context.say("containerd is not running; remaining containers stop at the next reboot");
        return;
    }
    let limit = CRI_TIMEOUT.min(context.time_left() / 2);
    let failure = match timeout(limit, remove_with_cri(Cri::new(&context.paths))).await {
        Ok(Ok(())) => return,
        Ok(Err(failure)) => failure,
        Err(_) => format!("not finished within {} s", limit.as_secs()),
    };
    context.say(format!(
        "cannot remove all pods through the CRI ({failure}); removing their containers with ctr"
    ));
    if let Err(problem) = remove_with_ctr().await {
        context.say(format!(
            "some containers remain until the next reboot: {problem}"
        ));
    }
}

async fn remove_with_cri(mut cri: Cri) -> Result<(), String> {
    let mut sandboxes: Sandboxes = cri.call(LIST, (), CALL_TIMEOUT).await?;
    // Newest first, so that the network plugin's own pod still runs while the others are torn down.
    sandboxes.items.sort_by_key(|it| Reverse(it.created_at));
    let mut result = Ok(());
    for sandbox in sandboxes.items {
        // Both requests hold only the ID, as field 1, which is how prost encodes a bare string.
        for method in [STOP, REMOVE] {
            let answer: Result<(), String> =
                cri.call(method, sandbox.id.clone(), CALL_TIMEOUT).await;
            if answer.is_err() {
                result = answer;
                break;
            }
        }
    }
    result
}

async fn remove_with_ctr() -> Result<(), Problem> {
    let mut result = Ok(());
    for (kind, remove) in [("tasks", &["rm", "--force"][..]), ("containers", &["rm"])] {
        let ctr = || super::ctr(&[kind]).timeout(CTR_TIMEOUT);
        let listed = ctr().args(["ls", "--quiet"]).ok().await?.stdout;
        if !listed.trim().is_empty() {
            let words = remove.iter().copied().chain(listed.split_whitespace());
            result = result.and(ctr().args(words).ok().await.map(drop));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use http_body_util::{BodyExt, Full};
    use hyper::body::Incoming;
    use hyper::server::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use std::convert::Infallible;
    use std::sync::{Arc, Mutex};

    #[tokio::test]
    async fn the_newest_pod_goes_first_and_one_failure_does_not_stop_the_rest() {
        let (_root, paths) = crate::testing::temp_root::temp_paths();
        std::fs::create_dir_all(paths.at("/run/containerd")).unwrap();
        let socket = paths.at("/run/containerd/containerd.sock");
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        let calls = Arc::new(Mutex::new(Vec::new()));
        let seen = calls.clone();
        let runtime = hyper::service::service_fn(move |request: http::Request<Incoming>| {
            let seen = seen.clone();
            async move {
                let method = request.uri().path().to_owned();
                let body = request.into_body().collect().await.unwrap().to_bytes();
                // Five bytes of gRPC framing, then the tag and the length of field 1.
                let id = String::from_utf8_lossy(body.get(7..).unwrap_or_default()).into_owned();
                let items = [("old", 1), ("new", 3), ("stuck", 2)].map(|(id, created_at)| {
                    let id = id.to_owned();
                    Sandbox { id, created_at }
                });
                let items = Vec::from(items);
                let message = match method == LIST {
                    true => Sandboxes { items }.encode_to_vec(),
                    false => Vec::new(),
                };
                let frame = [vec![0, 0, 0, 0, message.len() as u8], message].concat();
                let mut trailers = http::HeaderMap::new();
                let status = if id == "stuck" { "2" } else { "0" };
                trailers.insert("grpc-status", status.parse().unwrap());
                seen.lock().unwrap().push((method, id));
                let trailers = std::future::ready(Some(Ok(trailers)));
                let body = Full::new(Bytes::from(frame)).with_trailers(trailers);
                Ok::<_, Infallible>(http::Response::new(body))
            }
        });
        tokio::spawn(async move {
            let stream = TokioIo::new(listener.accept().await.unwrap().0);
            let server = http2::Builder::new(TokioExecutor::new());
            let _ = server.serve_connection(stream, runtime).await;
        });
        assert!(remove_with_cri(Cri::new(&paths)).await.is_err());
        let expected = [
            (LIST, ""),
            (STOP, "new"),
            (REMOVE, "new"),
            (STOP, "stuck"),
            (STOP, "old"),
            (REMOVE, "old"),
        ];
        let expected = expected.map(|(method, id)| (method.to_owned(), id.to_owned()));
        assert_eq!(*calls.lock().unwrap(), expected);
    }
}
