//! The tower layers between a [`kube::Client`] and its API server.
//!
//! kube's own stack is not used. It takes a proxy from the environment, and limits neither the time nor the size of a whole response.

use crate::net::http::{self, MAX_RESPONSE_BYTES, Target};
use ::http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use bytes::Bytes;
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::TokioExecutor;
use kube::client::Body;
use kube::client::middleware::BaseUriLayer;
use quorate_proto::v1::{Code, Problem};
use std::error::Error as _;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tower::layer::layer_fn;
use tower::util::BoxCloneService;
use tower::{Layer, ServiceBuilder, ServiceExt, service_fn};

/// A whole body, or the stream of a watch.
type Answer = Response<Either<Full<Bytes>, Incoming>>;
type Transport = BoxCloneService<Request<Body>, Answer, Problem>;

pub fn new(target: Target, timeout: Duration) -> Result<Transport, Problem> {
    let url = target.url();
    let base = Uri::try_from(&url).map_err(|error| http::unreachable(&url, error))?;
    let layers = ServiceBuilder::new()
        .boxed_clone()
        .layer(BaseUriLayer::new(base));
    #[cfg(test)]
    let layers = layers.layer(around(inject_faults));
    Ok(layers
        .layer(around(move |next, it| limit_time(next, it, timeout)))
        .layer(around(limit_size))
        .service(connections(target)))
}

/// Makes a layer of a function. Its future is on the heap, because the state of a TLS handshake would overflow an order's stack.
fn around<F>(
    handle: impl Fn(Transport, Request<Body>) -> F + Clone + Send + 'static,
) -> impl Layer<Transport, Service = Transport>
where
    F: Future<Output = Result<Answer, Problem>> + Send + 'static,
{
    layer_fn(move |next: Transport| {
        let handle = handle.clone();
        BoxCloneService::new(service_fn(move |request| handle(next.clone(), request)))
    })
}

/// Reuses a connection between calls. It opens another one for a concurrent call, and after one was closed or given up.
fn connections(target: Target) -> Transport {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    // Otherwise Nagle's algorithm would delay the first request until the end of the handshake is acknowledged.
    tcp.set_nodelay(true);
    let pool: Client<_, Body> = Client::builder(TokioExecutor::new())
        .pool_idle_timeout(None)
        .build(HttpsConnector::from((tcp, target.tls)));
    BoxCloneService::new(service_fn(move |mut request: Request<Body>| {
        // The API server records this name as the manager of the fields that the agent writes.
        let agent = HeaderValue::from_static("quorate-agent");
        request.headers_mut().insert(header::USER_AGENT, agent);
        let location = location(&request);
        let sent = pool.request(request);
        async move {
            let answer = sent.await.map_err(|error| failure(&location, &error))?;
            Ok(answer.map(Either::Right))
        }
    }))
}

fn failure(location: &str, error: &Error) -> Problem {
    let causes = || std::iter::successors(error.source(), |&it| it.source());
    match causes().find_map(|it| it.downcast_ref::<hyper::Error>()) {
        Some(error) => http::not_sent(location, error),
        None => http::unreachable(location, causes().last().unwrap_or(error)),
    }
}

/// Reads the whole body up to the limit, unless it is that of a watch.
async fn limit_size(next: Transport, request: Request<Body>) -> Result<Answer, Problem> {
    let location = location(&request);
    let query = request.uri().query().unwrap_or_default();
    let is_watch = query.split('&').any(|it| it == "watch=true");
    let answer = next.oneshot(request).await?;
    if is_watch && answer.status().is_success() {
        return Ok(answer);
    }
    let (head, body) = answer.into_parts();
    let read = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
    let body = read.map_err(|error| http::not_read(&location, &*error))?;
    let whole = Either::Left(Full::new(body.to_bytes()));
    Ok(Response::from_parts(head, whole))
}

/// A 429 with `Retry-After` means that the request was not processed, so it is sent again after that delay, while there is time.
async fn limit_time(
    next: Transport,
    request: Request<Body>,
    within: Duration,
) -> Result<Answer, Problem> {
    let end = Instant::now() + within;
    let location = location(&request);
    let (head, body) = request.into_parts();
    let body = body.collect_bytes().await;
    let body = body.map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    loop {
        let request = Request::from_parts(head.clone(), Body::from(body.clone()));
        let call = next.clone().oneshot(request);
        let answer = timeout_at(end, call).await;
        let answer = answer.map_err(|_| http::timed_out(&location, within))??;
        let is_throttled = answer.status() == StatusCode::TOO_MANY_REQUESTS;
        let left = end.saturating_duration_since(Instant::now());
        match http::retry_after(answer.headers()).filter(|it| is_throttled && *it < left) {
            Some(delay) => sleep(delay).await,
            None => return Ok(answer),
        }
    }
}

/// Lets a test kill an order before any one of its writes. The caller's task polls this future, so that task is the one that unwinds.
#[cfg(test)]
async fn inject_faults(next: Transport, request: Request<Body>) -> Result<Answer, Problem> {
    if request.method() != ::http::Method::GET {
        crate::host::fault_injection::effect(format!("{} {}", request.method(), path(&request)))?;
    }
    next.oneshot(request).await
}

fn location(request: &Request<Body>) -> String {
    let server = request.uri().authority().map_or("", |it| it.as_str());
    format!("{} {server}{}", request.method(), path(request))
}

/// The path and the query, without the empty first parameter that kube writes.
fn path(request: &Request<Body>) -> String {
    let uri = request.uri();
    match uri.query().unwrap_or_default().trim_start_matches('&') {
        "" => uri.path().to_owned(),
        query => format!("{}?{query}", uri.path()),
    }
}
