//! One connection of HTTP/2 that writes each request at once, headers and body, as the Go clients of etcd and Kubernetes try to. hyper
//! always writes them apart, and an etcd that ends in between loses the request whatever is done for it.

use super::counts::Failure;
use bytes::Bytes;
use h2::RecvStream;
use h2::client::SendRequest;
use http::{Request, Response};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::io::{AsyncRead, AsyncWrite};

/// Bytes that a server may send ahead: far more than any answer here has.
const WINDOW: u32 = 4 << 20;

/// It ends when its last clone and its last answer are dropped.
#[derive(Clone)]
pub struct Connection {
    sender: SendRequest<Bytes>,
    /// Nothing is written while a request is put together.
    writing: Arc<Mutex<()>>,
}

/// What follows the headers.
pub enum Body {
    None,
    Whole(Bytes),
    /// The asking side stays open.
    Begun(Bytes),
}

pub enum Unanswered {
    /// The connection was over before: the server has done nothing of the request.
    NeverSent(Failure),
    Failed(Failure),
}

impl Unanswered {
    pub fn failure(self) -> Failure {
        match self {
            Unanswered::NeverSent(failure) | Unanswered::Failed(failure) => failure,
        }
    }
}

impl Connection {
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, Failure> {
        let (sender, mut connection) = h2::client::Builder::new()
            .initial_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .handshake(stream)
            .await
            .map_err(broken)?;
        let writing = Arc::new(Mutex::new(()));
        let turn = Arc::clone(&writing);
        // Its end shows in the requests.
        tokio::spawn(poll_fn(move |context| {
            let _turn = turn.lock().unwrap_or_else(PoisonError::into_inner);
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
            let _turn = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
            let (response, mut asking) = sender
                .send_request(Request::from_parts(head, ()), matches!(body, Body::None))
                .map_err(never_sent)?;
            match body {
                Body::None => Ok(()),
                Body::Whole(bytes) => asking.send_data(bytes, true),
                Body::Begun(bytes) => asking.send_data(bytes, false),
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

/// Reads an answer to its end; its trailers, if it has any.
pub async fn to_the_end(mut body: RecvStream) -> Result<Option<http::HeaderMap>, Failure> {
    while let Some(bytes) = body.data().await {
        let read = bytes.map_err(broken)?.len();
        body.flow_control().release_capacity(read).map_err(broken)?;
    }
    body.trailers().await.map_err(broken)
}

/// The server had said that it goes, and which request is the last that it takes; this one came after it. Nothing was done of it, and
/// clients send it again elsewhere (RFC 9113, 6.8).
fn was_too_late(error: &h2::Error) -> bool {
    error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
}

fn broken(error: h2::Error) -> Failure {
    Failure::Other(error.to_string())
}
