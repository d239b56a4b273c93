//! Connects to entrances, and asks those that speak HTTP for a page. It sends no credentials, and accepts any certificate.

use crate::context::Outcome;
use crate::net::http::{Call, Connection, Response, authority};
use quorate_pki::capture_config;
use quorate_proto::v1::{TryEntrances, Visit, VisitKind, VisitOutcome};
use rustls_pki_types::ServerName;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;

/// Allows for one retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2_500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// A visit that starts later might end after the order's 20 seconds, which would lose every outcome.
const START_WITHIN: Duration = Duration::from_secs(5);
/// Many hosts may lead to one pod, which a check must not overload.
const PAGES_AT_ONCE: usize = 64;
/// The published ports and the hosts of Ingresses fit.
const MAX_VISITS: usize = 1_000;
const NO_ROUTE: &[u8] = b"404 page not found\n";

pub async fn run(order: &TryEntrances) -> Outcome {
    let outcomes = in_turn(&order.visits, outcome_of).await;
    Outcome::with(|result| result.visits = outcomes)
}

/// Starts the visits in their order. Those that get no turn in time have no outcome, so the coordinator calls them untried.
async fn in_turn<F>(visits: &[Visit], start: impl Fn(Visit) -> F) -> Vec<VisitOutcome>
where
    F: Future<Output = VisitOutcome> + Send + 'static,
{
    let deadline = Instant::now() + START_WITHIN;
    let turns = Arc::new(Semaphore::new(PAGES_AT_ONCE));
    let mut tasks = JoinSet::new();
    for (at, visit) in visits.iter().take(MAX_VISITS).enumerate() {
        let asks_for_page = matches!(visit.kind(), VisitKind::Http | VisitKind::Https);
        let turn = Arc::clone(&turns).acquire_many_owned(u32::from(asks_for_page));
        let Ok(Ok(turn)) = timeout_at(deadline, turn).await else {
            break;
        };
        let visiting = start(visit.clone());
        tasks.spawn(async move {
            let outcome = visiting.await;
            drop(turn);
            (at, outcome)
        });
    }
    let mut outcomes = tasks.join_all().await;
    outcomes.sort_by_key(|(at, _)| *at);
    outcomes.into_iter().map(|it| it.1).collect()
}

async fn outcome_of(visit: Visit) -> VisitOutcome {
    let mut outcome = VisitOutcome::default();
    if let Err(error) = make(&visit, &mut outcome).await {
        outcome.error = error;
    }
    outcome
}

async fn make(visit: &Visit, outcome: &mut VisitOutcome) -> Result<(), String> {
    let port = u16::try_from(visit.port).map_err(|error| error.to_string())?;
    let target = (visit.address.as_str(), port);
    if visit.kind() == VisitKind::Resolve {
        let addresses = within(CONNECT_TIMEOUT, lookup_host(target)).await?;
        outcome.resolved = addresses.map(|it| it.ip().to_string()).collect();
        return Ok(());
    }
    let connect = async {
        let stream = TcpStream::connect(target).await;
        // HAProxy resets a connection from outside the source ranges, at times before this side has seen that it was made.
        let failure = stream.as_ref().err().map(std::io::Error::kind);
        outcome.connected = failure.is_none_or(|kind| kind == ErrorKind::ConnectionReset);
        stream
    };
    let stream = within(CONNECT_TIMEOUT, connect).await?;
    if visit.kind() != VisitKind::Unspecified {
        let answer = within(ANSWER_TIMEOUT, ask(visit, port, stream)).await?;
        outcome.status = answer.status.into();
        outcome.unrouted = answer.status == 404 && answer.body == NO_ROUTE;
    }
    Ok(())
}

async fn ask(visit: &Visit, port: u16, stream: TcpStream) -> Result<Response, String> {
    let host = match visit.host.as_str() {
        "" => &visit.address,
        host => host,
    };
    let is_tls = visit.kind() == VisitKind::Https;
    let mut named = authority(host, port);
    if port == if is_tls { 443 } else { 80 } {
        named.truncate(named.rfind(':').unwrap_or(named.len()));
    }
    let connection = if is_tls {
        let (config, _) = capture_config().map_err(|error| error.to_string())?;
        let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream);
        let failed = |error| format!("the TLS handshake failed: {error}");
        Connection::from_stream(handshake.await.map_err(failed)?, named).await
    } else {
        Connection::from_stream(stream, named).await
    };
    let call = Call {
        accept: "text/html, */*",
        ..Call::get(if visit.path.is_empty() {
            "/"
        } else {
            &visit.path
        })
    };
    let answer = async { connection?.beginning(call).await };
    answer.await.map_err(|problem| problem.what)
}

async fn within<T, E: ToString>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    match timeout(limit, work).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer within {:.1} s", limit.as_secs_f32())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn an_answer_a_missing_route_and_a_closed_port_are_told_apart() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut visit = Visit {
            address: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port().into(),
            kind: VisitKind::Http.into(),
            host: "wiki.test".into(),
            ..Visit::default()
        };
        for (answer, expected) in [
            (
                "200 OK\r\ncontent-length: 9999\r\n\r\nthe beginning",
                (200, false),
            ),
            (
                "404 \r\ncontent-length: 19\r\n\r\n404 page not found\n",
                (404, true),
            ),
            ("404 \r\ncontent-length: 0\r\n\r\n", (404, false)),
        ] {
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = vec![0; 1024];
                let length = stream.read(&mut request).await.unwrap();
                assert!(String::from_utf8_lossy(&request[..length]).contains("host: wiki.test:"));
                let answer = format!("HTTP/1.1 {answer}");
                stream.write_all(answer.as_bytes()).await.unwrap();
                stream
            };
            let mut outcome = VisitOutcome::default();
            let (made, _open) = tokio::join!(make(&visit, &mut outcome), serve);
            assert_eq!(
                (made, (outcome.status, outcome.unrouted)),
                (Ok(()), expected)
            );
        }
        drop(listener);
        visit.set_kind(VisitKind::Unspecified);
        let mut outcome = VisitOutcome::default();
        assert!(make(&visit, &mut outcome).await.is_err() && !outcome.connected);
    }

    #[tokio::test(start_paused = true)]
    async fn pages_take_turns_and_those_that_get_none_in_time_have_no_outcome() {
        for (kind, takes_ms, made) in [
            (VisitKind::Https, 100, 300),
            (VisitKind::Https, 10_000, PAGES_AT_ONCE),
            (VisitKind::Unspecified, 10_000, 300),
        ] {
            let visits = Vec::from_iter((0..300).map(|port| Visit {
                port,
                kind: kind.into(),
                ..Visit::default()
            }));
            let answer = move |visit: Visit| async move {
                tokio::time::sleep(Duration::from_millis(takes_ms)).await;
                VisitOutcome {
                    status: visit.port,
                    ..VisitOutcome::default()
                }
            };
            let outcomes = in_turn(&visits, answer).await;
            let ports = visits.iter().take(made).map(|it| it.port);
            assert!(outcomes.iter().map(|it| it.status).eq(ports), "{kind:?}");
        }
    }
}
