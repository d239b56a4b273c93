//! Streams a node's log to an operator. The coordinator asks the agent for one page at a time and stores nothing.

use crate::server::status::to_status;
use crate::server::{Caller, Components};
use quorate_engine::agents::AgentState;
use quorate_proto::action::APPLY_MANIFESTS;
use quorate_proto::coordinators::agent_status;
use quorate_proto::frozen;
use quorate_proto::limits::{LOG_LINES, LOG_READERS};
use quorate_proto::v1::{Code, LogComponent, LogPage, LogQuery, Problem, ReadLogsRequest};
use quorate_store::{Key, Transaction};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Longer than the agent waits for journalctl, and shorter than the command line waits for the coordinator.
const REPLY_TIMEOUT: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a log is followed without a reply. Agents reconnect when they are upgraded and when their session expires.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Cursors of the journal are about 130 bytes long.
const MAX_CURSOR_BYTES: usize = 512;

pub type Pages = ReceiverStream<Result<LogPage, Status>>;

pub struct LogReaders {
    permits: Arc<Semaphore>,
    shutdown: CancellationToken,
}

struct Reader {
    parts: Components,
    caller: Arc<Caller>,
    node: String,
    query: LogQuery,
}

impl LogReaders {
    pub fn new(shutdown: CancellationToken) -> Self {
        LogReaders {
            permits: Arc::new(Semaphore::new(LOG_READERS)),
            shutdown,
        }
    }

    pub async fn read(
        &self,
        parts: &Components,
        caller: Arc<Caller>,
        request: ReadLogsRequest,
    ) -> Result<Pages, Problem> {
        validate(parts, &request)?;
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let what = format!("{LOG_READERS} logs are being read already");
            Problem::new(Code::ExhaustedLogs, what)
                .next("stop a `quorate logs -f` that is not needed")
        })?;
        let who = caller.identity.to_string();
        let audit = Transaction::new().audit(&who, "logs", audit_detail(&request));
        parts.store.commit(audit).await?;
        let mut reader = Reader {
            parts: parts.clone(),
            caller,
            node: request.node,
            query: LogQuery {
                id: 0,
                component: request.component,
                tail: request.tail.min(LOG_LINES),
                previous: request.previous,
                cursor: request.cursor,
            },
        };
        // A reader that resumes after a restart of the coordinator can be back before the agent is.
        let resumes = request.follow && !reader.query.cursor.is_empty();
        let first = match resumes {
            true => LogPage {
                cursor: reader.query.cursor.clone(),
                ..LogPage::default()
            },
            false => reader.page().await?,
        };
        let (sender, pages) = mpsc::channel(1);
        // The channel is empty and its receiver is held here.
        let _ = sender.try_send(Ok(first));
        if request.follow {
            let shutdown = self.shutdown.clone();
            tokio::spawn(async move {
                let _permit = permit;
                let problem = tokio::select! {
                    problem = reader.follow(&sender) => problem,
                    () = shutdown.cancelled() => stopping(),
                    () = sender.closed() => return,
                };
                let _ = sender.send(Err(to_status(problem))).await;
            });
        }
        Ok(ReceiverStream::new(pages))
    }
}

impl Reader {
    /// Returns the reason why it cannot continue.
    async fn follow(&mut self, to: &mpsc::Sender<Result<LogPage, Status>>) -> Problem {
        // If the log was empty there is no cursor, and everything in it is new.
        self.query.tail = LOG_LINES;
        let mut answered = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            if !self.caller.is_valid(&self.parts.auth) {
                let what = "your certificate has expired or was revoked";
                return Problem::new(Code::UnauthenticatedCertificate, what);
            }
            match self.page().await {
                Ok(page) => {
                    if !page.lines.is_empty() {
                        // The caller of this function notices a reader that has left.
                        let _ = to.send(Ok(page)).await;
                    }
                    answered = Instant::now();
                }
                Err(problem)
                    if problem.code == Code::AgentAway
                        && answered.elapsed() < RECONNECT_TIMEOUT => {}
                Err(problem) => return problem,
            }
        }
    }

    async fn page(&mut self) -> Result<LogPage, Problem> {
        let page = page(&self.parts, &self.node, self.query.clone()).await?;
        self.query.cursor.clone_from(&page.cursor);
        Ok(page)
    }
}

pub async fn page(parts: &Components, node: &str, query: LogQuery) -> Result<LogPage, Problem> {
    // A query is no order, so it does not pass the engine's gate.
    if let Some(agent) = parts
        .engine
        .agent(node)
        .filter(AgentState::is_other_version)
    {
        return Err(frozen::other_agent(node, &agent.version));
    }
    let reply = parts
        .sessions
        .query_logs(node, query)
        .map_err(|error| away(node, error.to_string()))?;
    let reply = match timeout(REPLY_TIMEOUT, reply).await {
        Ok(Ok(reply)) => reply,
        Ok(Err(_)) => return Err(away(node, "the node disconnected".to_owned())),
        Err(_) => {
            let seconds = REPLY_TIMEOUT.as_secs();
            return Err(away(node, format!("it did not answer within {seconds} s")));
        }
    };
    if let Some(mut problem) = reply.problem {
        problem.insert_node_name(node);
        return Err(problem.at(node));
    }
    let mut page = reply.page.unwrap_or_default();
    // The agent does not have the application's secrets, which the kubelet may quote.
    let secrets = parts.application.secrets()?;
    for line in &mut page.lines {
        line.text = secrets.mask(without_addon_cause(&line.text));
    }
    Ok(page)
}

/// Up to 0.4.0, an agent logged a failure of the add-ons as `CODE: WHAT: CAUSE`. The cause quotes an application's log, which is for admins.
fn without_addon_cause(line: &str) -> &str {
    let Some((fields, reason)) = line.split_once(" reason=") else {
        return line;
    };
    let is_of_addons = fields.contains(&format!(" kind={APPLY_MANIFESTS} "));
    match reason.match_indices(": ").nth(1) {
        Some((cause, _)) if is_of_addons => &line[..line.len() - reason.len() + cause],
        _ => line,
    }
}

fn validate(parts: &Components, request: &ReadLogsRequest) -> Result<(), Problem> {
    let enrolled = parts.store.revision_of(&Key::node_name(&request.node));
    if enrolled.is_none() {
        let name: String = request.node.chars().take(80).collect();
        return Err(
            Problem::new(Code::MissingNode, format!("there is no node {name:?}"))
                .next("list the nodes: quorate node list"),
        );
    }
    if request.component() == LogComponent::Unspecified {
        return Err(Problem::new(
            Code::InvalidLogs,
            "the coordinator does not know this component",
        )
        .next("install the same version of quorate on both sides"));
    }
    let cursor = &request.cursor;
    if cursor.len() > MAX_CURSOR_BYTES || !cursor.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Problem::new(Code::InvalidLogs, "the cursor is not valid"));
    }
    Ok(())
}

fn audit_detail(request: &ReadLogsRequest) -> String {
    let component = request.component().name();
    let follow = if request.follow { ", followed" } else { "" };
    format!("{component} of {}{follow}", request.node)
}

fn away(node: &str, cause: String) -> Problem {
    Problem::new(Code::AgentAway, format!("cannot reach the agent of {node}"))
        .because(cause)
        .next(format!(
            "check that the machine is up; then, {}",
            agent_status(node)
        ))
}

fn stopping() -> Problem {
    Problem::new(Code::UnavailableCoordinator, "the coordinator is stopping")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_agents_log_quotes_no_application() {
        let line = |kind: &str| {
            format!(r#"order finished kind={kind} outcome=failed reason="crash-loop: web fails"#)
        };
        let with_cause = |kind: &str| line(kind) + r#": + mysql: denied""#;
        let of_addons = with_cause(APPLY_MANIFESTS);
        assert_eq!(without_addon_cause(&of_addons), line(APPLY_MANIFESTS));
        let of_another_order = with_cause("install");
        assert_eq!(without_addon_cause(&of_another_order), of_another_order);
    }
}
