//! Sends requests to one address over HTTP/2 and TLS, on persistent or new connections.

use super::access::{Access, Service, Target};
use super::connection::{Body, Connection, Unanswered, to_the_end};
use super::counts::{CallFailure, Tally};
use super::writes::Writes;
use crate::product::packages::are_unoptimized;
use anyhow::Result;
use bytes::Bytes;
use h2::RecvStream;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use rustls::pki_types::ServerName;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// A real client would have given up by then.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The load is kinder to unoptimized packages. With them, an operation saturates two slow cores, and an API server may get no CPU for
/// seconds. A request that is lost still fails, but only `tests/run full` fails for one that is merely late.
const TIMEOUT_UNOPTIMIZED: Duration = Duration::from_secs(15);
/// What API servers ask for in `Retry-After`.
const BUSY: Duration = Duration::from_secs(1);
/// Persistent connections per address.
const KEPT: usize = 4;
const KEY: &[u8] = b"load";
/// One in this many API server requests is a write, because each costs as much as several reads.
const WRITES: usize = 8;
/// Spread the writes over many objects, because conflicts on one would not be the cluster's fault.
const OBJECTS: usize = 64;

pub struct Caller {
    target: Target,
    shown: String,
    name: ServerName<'static>,
    access: Access,
    kept: [Mutex<Option<Connection>>; KEPT],
    next: AtomicUsize,
    tally: Arc<Tally>,
}

impl Caller {
    pub fn new(access: &Access, target: &Target, tally: Arc<Tally>) -> Result<Self> {
        Ok(Caller {
            target: target.clone(),
            shown: target.to_string(),
            name: target.server_name()?,
            access: access.clone(),
            kept: Default::default(),
            next: AtomicUsize::new(0),
            tally,
        })
    }

    pub fn target(&self) -> &Target {
        &self.target
    }

    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Checks that the address responds, without counting the request.
    pub async fn prove(&self) -> Result<(), CallFailure> {
        within(self.fresh(0)).await
    }

    pub async fn call(&self, fresh: bool, turn: usize) {
        let began = Instant::now();
        let result = within(async {
            loop {
                let result = match fresh {
                    true => self.fresh(turn).await,
                    false => self.kept(turn).await,
                };
                let Err(CallFailure::Busy) = result else {
                    return result;
                };
                // An overloaded API server asks clients to retry later.
                self.tally.retried();
                tokio::time::sleep(BUSY).await;
            }
        });
        let result = result.await;
        if let (Ok(()), Some(record)) = (&result, self.record_of(turn)) {
            record.acknowledge(record.name(turn));
        }
        self.tally.answered(&self.shown, began.elapsed(), result);
    }

    /// The record, if this turn's request is a recorded write.
    fn record_of(&self, turn: usize) -> Option<&Writes> {
        let record = self.access.record.as_deref();
        record.filter(|_| turn.is_multiple_of(2))
    }

    async fn fresh(&self, turn: usize) -> Result<(), CallFailure> {
        send(self.connect().await?, self.request(turn))
            .await
            .map_err(Unanswered::failure)
    }

    async fn kept(&self, turn: usize) -> Result<(), CallFailure> {
        let at = self.next.fetch_add(1, Ordering::Relaxed) % KEPT;
        let connection = self.kept_connection(at, None).await?;
        match send(connection.clone(), self.request(turn)).await {
            // The server had already closed the connection, so retry on a new one, as any client would.
            Err(Unanswered::NeverSent(_)) => {
                let other = self.kept_connection(at, Some(&connection)).await?;
                send(other, self.request(turn))
                    .await
                    .map_err(Unanswered::failure)
            }
            other => other.map_err(Unanswered::failure),
        }
    }

    /// The persistent connection at `at`. It is replaced if it is `over`.
    async fn kept_connection(
        &self,
        at: usize,
        over: Option<&Connection>,
    ) -> Result<Connection, CallFailure> {
        let mut location = self.kept[at].lock().await;
        location.take_if(|kept| over.is_some_and(|over| over.is(kept)));
        if let Some(kept) = location.as_ref() {
            return Ok(kept.clone());
        }
        Ok(location.insert(self.connect().await?).clone())
    }

    /// Opens a watch, and returns the streaming response.
    pub async fn watch(&self) -> Result<Response<RecvStream>, CallFailure> {
        let open = async {
            let response = self.connect().await?.send(self.watch_request()).await;
            let response = response.map_err(Unanswered::failure)?;
            expect_ok(&response)?;
            Ok(response)
        };
        within(open).await
    }

    async fn connect(&self) -> Result<Connection, CallFailure> {
        self.tally.handshake();
        let stream = TcpStream::connect(self.target.socket())
            .await
            // Go's clients set this too. Otherwise a request could wait 40 ms for a delayed ACK.
            .and_then(|stream| stream.set_nodelay(true).map(|()| stream))
            .map_err(|error| CallFailure::Other(format!("connecting: {error}")))?;
        let connector = TlsConnector::from(Arc::clone(&self.access.tls));
        let stream = connector
            .connect(self.name.clone(), stream)
            .await
            .map_err(|error| tls_failure(&error))?;
        Connection::over(stream).await
    }

    fn request(&self, turn: usize) -> Request<Body> {
        if let (Service::Kubernetes, Some(record)) = (&self.access.service, self.record_of(turn)) {
            return self.apply(&record.name(turn), turn);
        }
        match self.access.service {
            Service::Kubernetes if self.access.writes && turn.is_multiple_of(WRITES) => {
                self.apply(&object(turn / WRITES % OBJECTS), turn / WRITES)
            }
            Service::Kubernetes => self.get("/api/v1/namespaces/default"),
            Service::Etcd if turn.is_multiple_of(2) => self.grpc("KV/Range", message(&[(1, KEY)])),
            Service::Etcd => {
                let value = turn.to_string();
                self.grpc("KV/Put", message(&[(1, KEY), (2, value.as_bytes())]))
            }
        }
    }

    fn watch_request(&self) -> Request<Body> {
        match self.access.service {
            // No test takes an hour, so any end of the watch is unexpected.
            Service::Kubernetes => self.get("/api/v1/configmaps?watch=1&timeoutSeconds=3600"),
            Service::Etcd => {
                let create = message(&[(1, KEY)]);
                let asked = framed(&message(&[(1, &create)]));
                // A watch lasts as long as its request stream stays open.
                self.grpc_request("Watch/Watch", Body::Open(asked))
            }
        }
    }

    fn get(&self, path: &str) -> Request<Body> {
        self.build(Method::GET, path, Body::None)
    }

    /// A server-side apply, which creates or updates a ConfigMap.
    fn apply(&self, name: &str, turn: usize) -> Request<Body> {
        let object = serde_json::json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": name},
            "data": {"turn": turn.to_string()},
        });
        let body = Body::Whole(object.to_string().into());
        let location = "/api/v1/namespaces/default/configmaps";
        let path = format!("{location}/{name}?fieldManager=load&force=true");
        let mut request = self.build(Method::PATCH, &path, body);
        let kind = HeaderValue::from_static("application/apply-patch+yaml");
        request.headers_mut().insert("content-type", kind);
        request
    }

    fn grpc(&self, method: &str, message: Vec<u8>) -> Request<Body> {
        self.grpc_request(method, Body::Whole(framed(&message)))
    }

    fn grpc_request(&self, method: &str, body: Body) -> Request<Body> {
        let mut request = self.build(Method::POST, &format!("/etcdserverpb.{method}"), body);
        let headers = request.headers_mut();
        headers.insert("content-type", HeaderValue::from_static("application/grpc"));
        headers.insert("te", HeaderValue::from_static("trailers"));
        request
    }

    fn build(&self, method: Method, path: &str, body: Body) -> Request<Body> {
        let mut request = Request::new(body);
        *request.method_mut() = method;
        // An address and a fixed path always form a valid URI.
        let uri = format!("https://{}{path}", self.shown);
        *request.uri_mut() = uri.parse().unwrap_or_default();
        request
    }
}

fn object(number: usize) -> String {
    format!("load-{number}")
}

async fn send(connection: Connection, request: Request<Body>) -> Result<(), Unanswered> {
    let grpc = request
        .headers()
        .get("content-type")
        .is_some_and(|kind| kind == "application/grpc");
    let response = connection.send(request).await?;
    answered(response, grpc).await.map_err(Unanswered::Failed)
}

/// `grpc` depends on the request and not on the response, because a stopping etcd answers dropped requests with a bare
/// 200.
async fn answered(response: Response<RecvStream>, grpc: bool) -> Result<(), CallFailure> {
    expect_ok(&response)?;
    let early = grpc_status(response.headers());
    let trailers = to_the_end(response.into_body()).await?;
    if !grpc {
        return Ok(());
    }
    // The status is in the trailers, or in the headers if there is no body.
    match trailers.as_ref().and_then(grpc_status).or(early).as_deref() {
        Some("0") => Ok(()),
        // A read that waited during a leadership transfer. etcd's own clients retry it, which is harmless.
        Some(status) if status.contains("leader changed") => Err(CallFailure::Busy),
        other => Err(CallFailure::Other(format!("gRPC status {other:?}"))),
    }
}

fn grpc_status(headers: &HeaderMap) -> Option<String> {
    let text = |name: &str| Some(headers.get(name)?.to_str().ok()?.to_owned());
    let status = text("grpc-status")?;
    Some(match text("grpc-message") {
        Some(message) if status != "0" => format!("{status} {message}"),
        _ => status,
    })
}

fn expect_ok<B>(response: &Response<B>) -> Result<(), CallFailure> {
    let again = response.headers().contains_key(http::header::RETRY_AFTER);
    match response.status() {
        StatusCode::OK | StatusCode::CREATED => Ok(()),
        StatusCode::TOO_MANY_REQUESTS => Err(CallFailure::Busy),
        // A stopping API server has not processed the request. client-go retries it for any verb.
        StatusCode::SERVICE_UNAVAILABLE if again => Err(CallFailure::Busy),
        other => Err(CallFailure::Other(other.to_string())),
    }
}

async fn within<T>(work: impl Future<Output = Result<T, CallFailure>>) -> Result<T, CallFailure> {
    let limit = match are_unoptimized() {
        true => TIMEOUT_UNOPTIMIZED,
        false => TIMEOUT,
    };
    timeout(limit, work)
        .await
        .unwrap_or_else(|_| Err(CallFailure::Other(format!("no answer within {limit:?}"))))
}

pub fn tls_failure(error: &io::Error) -> CallFailure {
    let of_tls = error
        .get_ref()
        .is_some_and(|inner| inner.is::<rustls::Error>());
    match of_tls {
        true => CallFailure::Tls(error.to_string()),
        false => CallFailure::Other(format!("handshake: {error}")),
    }
}

/// A protobuf message of short byte fields.
fn message(fields: &[(u8, &[u8])]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (number, value) in fields {
        // Both fit into one byte: fields below 16, values below 128 bytes.
        bytes.extend([number << 3 | 2, value.len() as u8 & 0x7f]);
        bytes.extend_from_slice(value);
    }
    bytes
}

/// Adds gRPC framing: an uncompressed flag and the length.
fn framed(message: &[u8]) -> Bytes {
    let length = (message.len() as u32).to_be_bytes();
    [&[0], &length[..], message].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unavailable_is_a_failure_unless_it_has_retry_after() {
        let unavailable = || Response::builder().status(503);
        let bare = unavailable().body(()).unwrap();
        assert!(matches!(expect_ok(&bare), Err(CallFailure::Other(_))));
        let ending = unavailable().header("retry-after", "1").body(()).unwrap();
        assert!(matches!(expect_ok(&ending), Err(CallFailure::Busy)));
    }

    #[test]
    fn encodes_protobuf_and_grpc_frames() {
        assert_eq!(message(&[(1, b"ab"), (2, b"c")]), b"\x0a\x02ab\x12\x01c");
        assert_eq!(framed(b"xyz").as_ref(), b"\0\0\0\0\x03xyz");
    }
}
