//! An HTTP/2 connection that writes a request's headers and body together, as the Go clients of etcd and Kubernetes try
//! to. hyper writes them separately, and an etcd that stops in between always loses the request.

use super::counts::CallFailure;
use crate::locked;
use bytes::Bytes;
use h2::RecvStream;
use h2::client::SendRequest;
use http::{Request, Response};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncRead, AsyncWrite};

/// The flow control window, far larger than any response here.
const WINDOW: u32 = 4 << 20;

/// Closes when its last clone and its last response are dropped.
#[derive(Clone)]
pub struct Connection {
    sender: SendRequest<Bytes>,
    /// Prevents writes to the socket while a request is being assembled.
    writing: Arc<Mutex<()>>,
}

/// What follows the headers.
pub enum Body {
    None,
    Whole(Bytes),
    /// The request stream stays open after these bytes.
    Open(Bytes),
}

pub enum Unanswered {
    /// The connection was already closed, so the server has not processed the request.
    NeverSent(CallFailure),
    Failed(CallFailure),
}

impl Unanswered {
    pub fn failure(self) -> CallFailure {
        match self {
            Unanswered::NeverSent(failure) | Unanswered::Failed(failure) => failure,
        }
    }
}

impl Connection {
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, CallFailure> {
        let (sender, mut connection) = h2::client::Builder::new()
            .initial_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .handshake(stream)
            .await
            .map_err(broken)?;
        let writing = Arc::new(Mutex::new(()));
        let turn = Arc::clone(&writing);
        // Connection errors surface in the requests.
        tokio::spawn(poll_fn(move |context| {
            let _turn = locked(&turn);
            Pin::new(&mut connection).poll(context).map(drop)
        }));
        Ok(Connection { sender, writing })
    }

    /// Whether one is a clone of the other.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.writing, &other.writing)
    }

    pub async fn send(self, request: Request<Body>) -> Result<Response<RecvStream>, Unanswered> {
        let never_sent = |error| Unanswered::NeverSent(broken(error));
        let mut sender = self.sender.ready().await.map_err(never_sent)?;
        let (head, body) = request.into_parts();
        let response = {
            let _turn = locked(&self.writing);
            let (response, mut body_stream) = sender
                .send_request(Request::from_parts(head, ()), matches!(body, Body::None))
                .map_err(never_sent)?;
            match body {
                Body::None => Ok(()),
                Body::Whole(bytes) => body_stream.send_data(bytes, true),
                Body::Open(bytes) => body_stream.send_data(bytes, false),
            }
            .map_err(never_sent)?;
            response
        };
        response.await.map_err(|error| match was_too_late(&error) {
            true => never_sent(error),
            false => Unanswered::Failed(broken(error)),
        })
    }
}

/// Reads a response body to its end, and returns any trailers.
pub async fn to_the_end(mut body: RecvStream) -> Result<Option<http::HeaderMap>, CallFailure> {
    while let Some(bytes) = body.data().await {
        let read = bytes.map_err(broken)?.len();
        body.flow_control().release_capacity(read).map_err(broken)?;
    }
    body.trailers().await.map_err(broken)
}

/// Whether the request came after the server's graceful GOAWAY. It was not processed, and clients retry it (RFC 9113,
/// 6.8).
fn was_too_late(error: &h2::Error) -> bool {
    error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
}

fn broken(error: h2::Error) -> CallFailure {
    CallFailure::Other(error.to_string())
}
