//! The application's workloads, their containers and their logs. Each is a part that its page fetches, so a slow node delays nothing else.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::Query;
use quorate_proto::v1::*;
use quorate_text::workloads as words;
use serde::{Deserialize, Serialize};

const LOG_LINES: u32 = 500;

/// The query of these pages. Its fields are those of [`ReadApplicationLogsRequest`].
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Choice {
    workload: String,
    container: String,
    previous: bool,
    follow: bool,
}

impl Choice {
    fn of_workload(workload: &WorkloadInfo) -> Self {
        Choice {
            workload: workload.full_name(),
            ..Choice::default()
        }
    }

    fn of_container(namespace: &str, pod: &str, container: &str) -> Self {
        Choice {
            workload: format!("{namespace}/pod/{pod}"),
            container: container.to_owned(),
            ..Choice::default()
        }
    }

    fn query(&self) -> String {
        serde_urlencoded::to_string(self).unwrap_or_default()
    }

    /// The query of the same container's log, as another tab shows it.
    fn with(&self, previous: bool, follow: bool) -> String {
        let other = Choice {
            previous,
            follow,
            ..self.clone()
        };
        other.query()
    }

    /// The name without its namespace and kind.
    fn title(&self) -> &str {
        self.workload.rsplit('/').next().unwrap_or_default()
    }
}

/// A workload as one row.
struct Row {
    workload: WorkloadInfo,
    query: String,
    ready: String,
    cpu: String,
    memory: String,
    volumes: Vec<String>,
}

impl Row {
    fn of(workload: WorkloadInfo) -> Self {
        Row {
            query: Choice::of_workload(&workload).query(),
            ready: words::ready(&workload),
            cpu: words::cpu(workload.containers()),
            memory: words::memory(workload.containers()),
            volumes: words::volumes(&workload.pods),
            workload,
        }
    }
}

#[derive(Template)]
#[template(path = "application/workloads.html")]
struct Summary {
    rows: Vec<Row>,
    crashes: Vec<Crash>,
    notes: Vec<String>,
    may_read_logs: bool,
}

impl Summary {
    fn headline(&self, crash: &Crash) -> String {
        words::crash(crash)
    }

    fn log_of(&self, crash: &Crash) -> String {
        let it = crash.container.clone().unwrap_or_default();
        Choice::of_container(&it.namespace, &it.pod, &it.name).with(true, false)
    }
}

pub async fn summary(session: Session) -> Shown {
    let list = answer(session.api().list_workloads(ListWorkloadsRequest {})).await?;
    let page = Summary {
        notes: words::gaps(&list),
        rows: Vec::from_iter(list.workloads.into_iter().map(Row::of)),
        crashes: list.crashes,
        may_read_logs: session.may("ReadApplicationLogs"),
    };
    Page::new("Workloads", &page)
}

#[derive(Template)]
#[template(path = "application/workload.html")]
struct WorkloadPage {
    choice: Choice,
}

pub async fn show(Query(choice): Query<Choice>) -> Shown {
    Page::new("Workload", &WorkloadPage { choice })
}

#[derive(Template)]
#[template(path = "application/pods.html")]
struct Pods {
    workload: WorkloadInfo,
    may_read_logs: bool,
}

impl Pods {
    fn log_of(&self, pod: &PodInfo, container: &ContainerInfo, previous: bool) -> String {
        let choice = Choice::of_container(&self.workload.namespace, &pod.name, &container.name);
        choice.with(previous, false)
    }

    fn run_state(&self, container: &ContainerInfo) -> State {
        let tone = match container.state() {
            _ if container.crashing => "bad",
            RunState::Running if container.ready => "good",
            RunState::Exited if container.has_completed() => "good",
            RunState::Exited => "bad",
            RunState::Running | RunState::Waiting | RunState::Unknown => "warn",
        };
        State::new(tone, words::run_state(container))
    }

    fn last_exit(&self, container: &ContainerInfo) -> String {
        words::last_exit(container)
    }

    fn cpu(&self, container: &ContainerInfo) -> String {
        words::cpu([container])
    }

    fn memory(&self, container: &ContainerInfo) -> String {
        words::memory([container])
    }

    fn volumes(&self, pod: &PodInfo) -> Vec<String> {
        words::volumes([pod])
    }
}

pub async fn pods(session: Session, Query(choice): Query<Choice>) -> Shown {
    let list = answer(session.api().list_workloads(ListWorkloadsRequest {})).await?;
    let mut all = list.workloads.into_iter();
    let Some(workload) = all.find(|it| it.full_name() == choice.workload) else {
        let problem = Problem::new(Code::MissingPage, "the application has no such workload");
        return Err(problem.next("choose one on the application's page").into());
    };
    let page = Pods {
        workload,
        may_read_logs: session.may("ReadApplicationLogs"),
    };
    Page::new("Pods", &page)
}

#[derive(Template)]
#[template(path = "application/log.html")]
struct LogFrame {
    choice: Choice,
}

pub async fn log(Query(choice): Query<Choice>) -> Shown {
    Page::new("Log", &LogFrame { choice })
}

#[derive(Template)]
#[template(path = "application/log_lines.html")]
struct Lines {
    container: String,
    lines: Vec<LogLine>,
}

/// A page follows a log by asking for its end again, so only the stream's first page is used.
pub async fn lines(session: Session, Query(choice): Query<Choice>) -> Shown {
    let request = ReadApplicationLogsRequest {
        workload: choice.workload,
        container: choice.container,
        tail: LOG_LINES,
        follow: choice.follow,
        previous: choice.previous,
        cursor: String::new(),
    };
    let mut pages = answer(session.api().read_application_logs(request)).await?;
    let first = pages.message().await?.unwrap_or_default();
    let page = Lines {
        container: first.container.unwrap_or_default().to_string(),
        lines: first.lines,
    };
    Page::new("Log", &page)
}
