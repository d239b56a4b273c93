//! Reads the logs of the application's containers and Traefik's, from the agent of the pod's node. They are only for admins.

pub(super) mod choice;

use super::Application;
use quorate_engine::agents::query::ask;
use quorate_proto::limits::LOG_LINES;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{
    Code, ContainerInfo, ContainerRef, Crash, LogPage, LogQuery, PodInfo, Problem, RunState,
    WorkloadInfo,
};
use quorate_text::clean;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Longer than the agent waits for journalctl, and shorter than the command line waits for the coordinator.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(25);
/// The list of workloads waits this long for the last lines of all its crashes.
const CRASH_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CRASHES: usize = 4;
const CRASH_LINES: u32 = 20;

/// Where the log of one run of a container is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerLog {
    pub node: String,
    pub container: ContainerRef,
    pub is_init: bool,
    pub has_completed: bool,
    /// Whether it is the file before the newest.
    is_older_file: bool,
}

impl ContainerLog {
    /// The newest run, or with `previous` the last one that has ended. The two are the same while a container waits for its restart.
    /// Fails with `log-absent` if there is no such run.
    pub fn of(
        workload: &WorkloadInfo,
        pod: &PodInfo,
        container: &ContainerInfo,
        previous: bool,
    ) -> Result<Self, Problem> {
        let named = reference(workload, pod, container);
        if !container.has_started() {
            let reasons = [&container.reason, &pod.reason];
            let reason = reasons.into_iter().find(|it| !it.is_empty());
            return Err(
                Problem::new(Code::LogAbsent, format!("{named} has not started yet"))
                    .because(reason.cloned().unwrap_or_default())
                    .next("the list of workloads says what it waits for"),
            );
        }
        if previous && !container.has_previous_run() {
            return Err(
                Problem::new(Code::LogAbsent, format!("{named} has no previous log"))
                    .because("it has not restarted")
                    .next("read its current log"),
            );
        }
        Ok(ContainerLog {
            node: pod.node.clone(),
            container: named,
            is_init: container.init,
            has_completed: container.has_completed(),
            is_older_file: previous && container.state() == RunState::Running,
        })
    }
}

fn reference(workload: &WorkloadInfo, pod: &PodInfo, container: &ContainerInfo) -> ContainerRef {
    ContainerRef {
        namespace: workload.namespace.clone(),
        pod: pod.name.clone(),
        name: container.name.clone(),
    }
}

impl Application {
    /// The first few containers that crash, each with the last lines of the run that has ended.
    pub(super) async fn crashes(
        &self,
        workloads: &[WorkloadInfo],
        secrets: &Secrets,
    ) -> Vec<Crash> {
        let mut crashes = Vec::new();
        let deadline = Instant::now() + CRASH_TIMEOUT;
        for (workload, pod, container) in choice::crashing(workloads, MAX_CRASHES) {
            let read = async {
                let log = ContainerLog::of(workload, pod, container, true)?;
                self.last_lines(&log, CRASH_LINES, secrets).await
            };
            let (lines, unread) = match timeout_at(deadline, read).await {
                Ok(Ok(page)) => (page.lines, String::new()),
                Ok(Err(problem)) => (Vec::new(), problem.what),
                Err(_) => (Vec::new(), format!("{} did not answer in time", pod.node)),
            };
            crashes.push(Crash {
                container: Some(reference(workload, pod, container)),
                node: pod.node.clone(),
                state: Some(container.clone()),
                lines: Vec::from_iter(lines.into_iter().map(|line| line.text)),
                unread,
            });
        }
        crashes
    }

    /// The last `lines` of the log, with the `secrets` masked. The caller checks the role, and writes the audit entry.
    pub async fn last_lines(
        &self,
        log: &ContainerLog,
        lines: u32,
        secrets: &Secrets,
    ) -> Result<LogPage, Problem> {
        let page = self.unmasked_page(log, lines, "").await?;
        Ok(masked(page, secrets))
    }

    /// Like [`Self::last_lines`], with the secret settings of this moment. If `cursor` is not empty, it returns the lines after that instead.
    pub async fn log_page(
        &self,
        log: &ContainerLog,
        lines: u32,
        cursor: &str,
    ) -> Result<LogPage, Problem> {
        let page = self.unmasked_page(log, lines, cursor).await?;
        if page.lines.is_empty() {
            return Ok(page);
        }
        Ok(masked(page, &self.secrets()?))
    }

    async fn unmasked_page(
        &self,
        log: &ContainerLog,
        lines: u32,
        cursor: &str,
    ) -> Result<LogPage, Problem> {
        let query = LogQuery {
            container: Some(Box::new(log.container.clone())),
            tail: lines.min(LOG_LINES),
            previous: log.is_older_file,
            cursor: cursor.to_owned(),
            ..LogQuery::default()
        };
        let agents = &*self.engine.shared.agents;
        let reply = ask(agents, &log.node, query, REPLY_TIMEOUT).await?;
        let mut page = reply.page.unwrap_or_default();
        page.container = None;
        Ok(page)
    }
}

fn masked(mut page: LogPage, secrets: &Secrets) -> LogPage {
    for line in &mut page.lines {
        line.text = clean(&secrets.mask_output(&line.text)).into_owned();
    }
    page
}
