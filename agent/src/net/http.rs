//! A small client for HTTP GETs, with limits on time and response size. A connection serves several calls in sequence.

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{HeaderMap, Request, header};
use hyper_util::rt::TokioIo;
use quorate_proto::v1::{Code, Endpoint, Problem};
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

/// The largest response that is read, enough for a table of tens of thousands of nodes.
pub const MAX_RESPONSE_BYTES: usize = 16 * 1024 * 1024;

/// A server's address and TLS configuration. Its certificate is verified against `host`.
#[derive(Clone)]
pub struct Target {
    pub host: String,
    pub port: u16,
    pub tls: Arc<ClientConfig>,
}

impl Target {
    pub fn url(&self) -> String {
        format!("https://{}", authority(&self.host, self.port))
    }
}

#[derive(Clone)]
pub struct Call<'a> {
    pub path: &'a str,
    pub accept: &'a str,
}

impl<'a> Call<'a> {
    pub fn get(path: &'a str) -> Self {
        Call {
            path,
            accept: "application/json",
        }
    }
}

#[derive(Debug, Default)]
pub struct Response {
    pub status: u16,
    pub body: Bytes,
    pub retry_after: Option<Duration>,
}

impl Response {
    pub fn success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// An open connection, which serves one call at a time.
pub struct Connection {
    sender: SendRequest<Empty<Bytes>>,
    authority: String,
}

impl Connection {
    pub async fn open(target: &Target, within: Duration) -> Result<Self, Problem> {
        let url = target.url();
        let work = async {
            let name = ServerName::try_from(target.host.clone())
                .map_err(|error| unreachable(&url, error))?;
            let tcp = TcpStream::connect((target.host.as_str(), target.port))
                .await
                .map_err(|error| unreachable(&url, error))?;
            // Otherwise Nagle's algorithm would delay the first request until the end of the handshake is acknowledged.
            let _ = tcp.set_nodelay(true);
            let tls = TlsConnector::from(target.tls.clone())
                .connect(name, tcp)
                .await
                .map_err(|error| unreachable(&url, error))?;
            Self::from_stream(tls, authority(&target.host, target.port)).await
        };
        with_timeout(&url, within, work).await
    }

    /// Uses an existing stream. `authority` is the value of the Host header.
    pub async fn from_stream<S>(stream: S, authority: String) -> Result<Self, Problem>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (sender, connection) = http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|error| unreachable(&authority, error))?;
        // The task ends when the sender is dropped or the stream closes. The caller sees a failure as an error of its call.
        tokio::spawn(connection);
        Ok(Connection { sender, authority })
    }

    /// Any HTTP status is a success here. A 429 with `Retry-After` means that the request was not processed, so it is sent again after that
    /// delay, for as long as `within` allows.
    pub async fn call(&mut self, call: Call<'_>, within: Duration) -> Result<Response, Problem> {
        let end = Instant::now() + within;
        let mut left = within;
        loop {
            let answer = self.call_once(call.clone(), left).await?;
            left = end.saturating_duration_since(Instant::now());
            let is_awaited = |delay: &Duration| answer.status == 429 && *delay < left;
            match answer.retry_after.filter(is_awaited) {
                Some(delay) => {
                    sleep(delay).await;
                    left -= delay;
                }
                None => return Ok(answer),
            }
        }
    }

    /// The status and the first part of the body, which may have no end. The caller limits the time.
    pub async fn beginning(mut self, call: Call<'_>) -> Result<Response, Problem> {
        let location = self.location(&call);
        let answer = self.send(call, &location).await?;
        let status = answer.status().as_u16();
        let first = answer.into_body().frame().await.and_then(Result::ok);
        Ok(Response {
            status,
            body: first.and_then(|it| it.into_data().ok()).unwrap_or_default(),
            ..Response::default()
        })
    }

    fn location(&self, call: &Call<'_>) -> String {
        format!("GET {}{}", self.authority, call.path)
    }

    async fn send(
        &mut self,
        call: Call<'_>,
        location: &str,
    ) -> Result<hyper::Response<Incoming>, Problem> {
        let request = Request::get(call.path)
            .header(header::HOST, &self.authority)
            .header(header::ACCEPT, call.accept)
            .header(header::USER_AGENT, "quorate-agent")
            .body(Empty::new())
            .map_err(|error| unreachable(location, error))?;
        let sent = self.sender.send_request(request).await;
        sent.map_err(|error| not_sent(location, &error))
    }

    async fn call_once(&mut self, call: Call<'_>, within: Duration) -> Result<Response, Problem> {
        let location = self.location(&call);
        let work = async {
            let answer = self.send(call, &location).await?;
            let status = answer.status().as_u16();
            let retry_after = retry_after(answer.headers());
            let body = Limited::new(answer.into_body(), MAX_RESPONSE_BYTES)
                .collect()
                .await
                .map_err(|error| not_read(&location, &*error))?
                .to_bytes();
            Ok(Response {
                status,
                body,
                retry_after,
            })
        };
        with_timeout(&location, within, work).await
    }
}

/// Sends one GET without TLS, for the loopback endpoints of the kubelet and etcd.
pub async fn plain_get(
    host: &str,
    port: u16,
    path: &str,
    within: Duration,
) -> Result<Response, Problem> {
    #[cfg(test)]
    if let Some(body) = crate::host::fault_injection::server(port, path) {
        return body.map(Bytes::from).map(|body| Response {
            status: 200,
            body,
            ..Response::default()
        });
    }
    let location = format!("http://{}{path}", authority(host, port));
    let work = async {
        let tcp = TcpStream::connect((host, port))
            .await
            .map_err(|error| unreachable(&location, error))?;
        let mut connection = Connection::from_stream(tcp, authority(host, port)).await?;
        connection.call(Call::get(path), within).await
    };
    with_timeout(&location, within, work).await
}

async fn with_timeout<T>(
    location: &str,
    within: Duration,
    work: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let result = timeout(within, work).await;
    result.map_err(|_| timed_out(location, within))?
}

pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds: u64 = headers
        .get(header::RETRY_AFTER)?
        .to_str()
        .ok()?
        .parse()
        .ok()?;
    Some(Duration::from_secs(seconds.max(1)))
}

pub fn timed_out(location: &str, after: Duration) -> Problem {
    unreachable(
        location,
        format!("timed out after {} ms", after.as_millis()),
    )
}

pub fn not_sent(location: &str, error: &hyper::Error) -> Problem {
    match error.is_canceled() || error.is_closed() {
        true => {
            Problem::new(Code::ConnectionClosed, "the server closed the connection").at(location)
        }
        false => unreachable(location, error),
    }
}

pub fn not_read(location: &str, error: &(dyn std::error::Error + 'static)) -> Problem {
    match error.is::<LengthLimitError>() {
        true => Problem::new(Code::AnswerTooLarge, "the response is too large").at(location),
        false => unreachable(location, error),
    }
}

pub fn unreachable(location: &str, cause: impl std::fmt::Display) -> Problem {
    Problem::new(Code::NoAnswer, format!("no response: {cause}")).at(location)
}

/// Formats `host:port`, with an IPv6 address in brackets.
pub fn authority(host: &str, port: u16) -> String {
    Endpoint::new(host, port.into()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// Sends one request to a server that gives these replies in turn.
    async fn get(replies: &[&'static str], within: Duration) -> Result<Response, Problem> {
        let replies = replies.to_vec();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            for reply in replies {
                let _ = stream.read(&mut [0; 4096]).await;
                let _ = stream.write_all(reply.as_bytes()).await;
            }
            // Keep the connection open, to check that a silent server does not block the caller.
            std::future::pending::<()>().await;
        });
        plain_get("127.0.0.1", port, "/x", within).await
    }

    #[tokio::test]
    async fn reads_status_and_body() {
        let reply = "HTTP/1.1 503 Nope\r\ncontent-length: 3\r\n\r\nbad";
        let answer = get(&[reply], Duration::from_secs(5)).await.unwrap();
        assert_eq!((answer.status, &answer.body[..]), (503, &b"bad"[..]));
        assert!(!answer.success());
    }

    #[tokio::test]
    async fn a_closed_connection_has_its_own_error_code() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stream = TcpStream::connect(address).await.unwrap();
        let mut connection = Connection::from_stream(stream, address.to_string())
            .await
            .unwrap();
        drop(listener.accept().await.unwrap());
        let call = connection.call(Call::get("/x"), Duration::from_secs(5));
        let problem = call.await.unwrap_err();
        assert!(
            problem.code == Code::ConnectionClosed || problem.code == "no-answer",
            "{problem}"
        );
        // By now the client has noticed that the connection is closed.
        let again = connection.call(Call::get("/x"), Duration::from_secs(5));
        assert_eq!(again.await.unwrap_err().code, Code::ConnectionClosed);
    }

    #[tokio::test]
    async fn gives_up_on_a_silent_server() {
        let problem = get(&[""], Duration::from_millis(50)).await.unwrap_err();
        assert_eq!(problem.code, "no-answer");
        assert!(problem.what.contains("timed out after 50 ms"), "{problem}");
    }

    #[tokio::test]
    async fn reports_a_refused_connection() {
        let problem = plain_get("127.0.0.1", 1, "/x", Duration::from_secs(5))
            .await
            .unwrap_err();
        assert!(problem.what.contains("refused"), "{problem}");
    }

    #[tokio::test]
    async fn a_throttled_request_is_sent_again_after_the_delay() {
        let within = Duration::from_secs(20);
        let busy = "HTTP/1.1 429 Busy\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";
        let ok = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
        assert_eq!(get(&[busy, ok], within).await.unwrap().status, 200);

        // A disruption budget refuses an eviction without the header. A delay beyond the limit is not waited for.
        for reply in [
            "HTTP/1.1 429 No\r\ncontent-length: 0\r\n\r\n",
            "HTTP/1.1 429 Busy\r\nretry-after: 60\r\ncontent-length: 0\r\n\r\n",
        ] {
            assert_eq!(get(&[reply], within).await.unwrap().status, 429);
        }
    }
}
