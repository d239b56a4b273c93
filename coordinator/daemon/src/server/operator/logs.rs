//! Streams the log of a node's component or of the application's container. The coordinator asks the agent for one page at a time and stores nothing.

use crate::application::logs::{ContainerLog, REPLY_TIMEOUT};
use crate::server::status::to_status;
use crate::server::{Caller, Components};
use quorate_engine::agents::query::ask;
use quorate_proto::action::APPLY_MANIFESTS;
use quorate_proto::limits::{LOG_LINES, LOG_READERS};
use quorate_proto::sync::lock;
use quorate_proto::v1::{
    Code, LogComponent, LogPage, LogQuery, Problem, ReadApplicationLogsRequest, ReadLogsRequest,
};
use quorate_store::{Key, Transaction};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a log is followed without a reply. Agents reconnect when they are upgraded and when their session expires.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// The console follows a container's log by asking again. Requests that are closer together than this share one audit entry.
const SAME_READING: Duration = Duration::from_secs(30);
/// Cursors of the journal are about 130 bytes long.
const MAX_CURSOR_BYTES: usize = 512;

pub type Pages = ReceiverStream<Result<LogPage, Status>>;

pub struct LogReaders {
    permits: Arc<Semaphore>,
    shutdown: CancellationToken,
    /// When each user last began to follow each container's log.
    followed: Mutex<BTreeMap<(String, String), Instant>>,
}

struct Reader {
    parts: Components,
    caller: Arc<Caller>,
    source: Source,
    tail: u32,
    cursor: String,
}

enum Source {
    Component(ReadLogsRequest),
    /// The request chooses another container once this one's pod is gone.
    Container(ContainerLog, ReadApplicationLogsRequest),
}

impl LogReaders {
    pub fn new(shutdown: CancellationToken) -> Self {
        LogReaders {
            permits: Arc::new(Semaphore::new(LOG_READERS)),
            shutdown,
            followed: Mutex::default(),
        }
    }

    pub async fn read(
        &self,
        parts: &Components,
        caller: Arc<Caller>,
        request: ReadLogsRequest,
    ) -> Result<Pages, Problem> {
        validate(parts, &request)?;
        let follow = request.follow;
        let reader = Reader {
            parts: parts.clone(),
            caller,
            tail: request.tail,
            cursor: request.cursor.clone(),
            source: Source::Component(request),
        };
        self.stream(reader, follow).await
    }

    pub async fn read_application(
        &self,
        parts: &Components,
        caller: Arc<Caller>,
        request: ReadApplicationLogsRequest,
    ) -> Result<Pages, Problem> {
        let log = parts.application.choose_log(&request).await?;
        let follow = request.follow;
        let reader = Reader {
            parts: parts.clone(),
            caller,
            tail: request.tail,
            cursor: request.cursor.clone(),
            source: Source::Container(log, request),
        };
        self.stream(reader, follow).await
    }

    async fn audit(&self, reader: &Reader, follow: bool) -> Result<(), Problem> {
        if !follow || matches!(reader.source, Source::Component(_)) {
            return reader.audit(follow).await;
        }
        let reading = (reader.caller.identity.to_string(), reader.subject());
        let continues = {
            let mut followed = lock(&self.followed);
            followed.retain(|_, asked| asked.elapsed() < SAME_READING);
            followed.contains_key(&reading)
        };
        if !continues {
            reader.audit(follow).await?;
        }
        lock(&self.followed).insert(reading, Instant::now());
        Ok(())
    }

    async fn stream(&self, mut reader: Reader, follow: bool) -> Result<Pages, Problem> {
        validate_cursor(&reader.cursor)?;
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let what = format!("{LOG_READERS} logs are being read already");
            Problem::new(Code::ExhaustedLogs, what).next("stop following a log that is not needed")
        })?;
        self.audit(&reader, follow).await?;
        // A reader that resumes after a restart of the coordinator can be back before the agent is.
        let resumes = follow && !reader.cursor.is_empty();
        let mut first = match resumes {
            true => LogPage {
                cursor: reader.cursor.clone(),
                ..LogPage::default()
            },
            false => reader.page().await?,
        };
        if let Source::Container(log, _) = &reader.source {
            first.container = Some(log.container.clone());
        }
        let (sender, pages) = mpsc::channel(1);
        // The channel is empty and its receiver is held here.
        let _ = sender.try_send(Ok(first));
        if follow {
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
    fn subject(&self) -> String {
        match &self.source {
            Source::Component(it) => format!("{} of {}", it.component().name(), it.node),
            Source::Container(log, it) if it.previous => format!("previous {}", log.container),
            Source::Container(log, _) => log.container.to_string(),
        }
    }

    async fn audit(&self, follow: bool) -> Result<(), Problem> {
        let detail = self.subject() + if follow { ", followed" } else { "" };
        let who = self.caller.identity.to_string();
        let audit = Transaction::new().audit(&who, "logs", detail);
        self.parts.store.commit(audit).await?;
        Ok(())
    }

    /// Returns the reason why it cannot continue.
    async fn follow(&mut self, to: &mpsc::Sender<Result<LogPage, Status>>) -> Problem {
        // If the log was empty there is no cursor, and everything in it is new.
        self.tail = LOG_LINES;
        let mut answered = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            if !self.caller.is_valid(&self.parts.auth) {
                let what = "your certificate has expired or was revoked";
                return Problem::new(Code::UnauthenticatedCertificate, what);
            }
            let page = match self.page().await {
                Err(gone) if gone.code == Code::LogAbsent => self.replace(gone).await,
                Ok(page) if page.lines.is_empty() => self.leave_init_container(page).await,
                page => page,
            };
            match page {
                Ok(page) => {
                    if !page.lines.is_empty() || page.container.is_some() {
                        // The caller of this function notices a reader that has left.
                        let _ = to.send(Ok(page)).await;
                    }
                    answered = Instant::now();
                }
                Err(problem)
                    if (problem.code == Code::AgentAway || problem.code == Code::LogAbsent)
                        && answered.elapsed() < RECONNECT_TIMEOUT => {}
                Err(problem) => return problem,
            }
        }
    }

    /// Turns to the pod that has replaced the one whose log is `gone`.
    async fn replace(&mut self, gone: Problem) -> Result<LogPage, Problem> {
        self.turn(|_, _| true).await?.ok_or(gone)
    }

    /// Turns from an init container that has nothing more to say to the container that runs after it.
    async fn leave_init_container(&mut self, empty: LogPage) -> Result<LogPage, Problem> {
        if !matches!(&self.source, Source::Container(log, _) if log.is_init) {
            return Ok(empty);
        }
        let is_next = |old: &ContainerLog, new: &ContainerLog| {
            new.container.pod == old.container.pod && !new.has_completed
        };
        Ok(self.turn(is_next).await?.unwrap_or(empty))
    }

    /// Turns to the container that the request means by now, if it is another one and `accepts` the change. Returns a page that names it.
    async fn turn(
        &mut self,
        accepts: impl Fn(&ContainerLog, &ContainerLog) -> bool,
    ) -> Result<Option<LogPage>, Problem> {
        let Source::Container(log, request) = &mut self.source else {
            return Ok(None);
        };
        let chosen = self.parts.application.choose_log(request).await.ok();
        let is_other = |new: &ContainerLog| new.container != log.container || new.node != log.node;
        let Some(new) = chosen.filter(|new| is_other(new) && accepts(log, new)) else {
            return Ok(None);
        };
        let container = Some(new.container.clone());
        *log = new;
        self.cursor.clear();
        self.audit(true).await?;
        Ok(Some(LogPage {
            container,
            ..LogPage::default()
        }))
    }

    async fn page(&mut self) -> Result<LogPage, Problem> {
        let tail = self.tail.min(LOG_LINES);
        let page = match &self.source {
            Source::Component(request) => {
                let query = LogQuery {
                    component: request.component,
                    tail,
                    previous: request.previous,
                    cursor: self.cursor.clone(),
                    ..LogQuery::default()
                };
                page(&self.parts, &request.node, query).await?
            }
            Source::Container(log, _) => {
                let application = &self.parts.application;
                application.log_page(log, tail, &self.cursor).await?
            }
        };
        self.cursor.clone_from(&page.cursor);
        Ok(page)
    }
}

pub async fn page(parts: &Components, node: &str, query: LogQuery) -> Result<LogPage, Problem> {
    let reply = ask(&*parts.engine.shared.agents, node, query, REPLY_TIMEOUT).await?;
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
    Ok(())
}

fn validate_cursor(cursor: &str) -> Result<(), Problem> {
    if cursor.len() > MAX_CURSOR_BYTES || !cursor.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Problem::new(Code::InvalidLogs, "the cursor is not valid"));
    }
    Ok(())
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
