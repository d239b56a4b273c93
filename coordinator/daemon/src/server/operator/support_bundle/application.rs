//! Gathers the application's part of a support bundle. Its settings, logs, events and commands are only for an admin.

use super::archive::Files;
use super::report::{Log, Report};
use super::{describe, errors};
use crate::application::commands::Reader;
use crate::application::logs::ContainerLog;
use crate::application::{Application, is_admin};
use crate::server::Components;
use quorate_proto::limits::LOG_READERS;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{
    ApplicationCommand, ApplicationStatus, Code, ListWorkloadsRequest, LogLine, LogPage, Problem,
    WorkloadInfo, WorkloadState,
};
use quorate_system::clock;
use quorate_text::{clean_lines, clean_output, json};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

const MAX_LOGS: usize = 100;
/// All of them may be on one node, whose agent must have readers left for others.
const LOGS_AT_ONCE: usize = LOG_READERS / 2;
const LOG_LINES: u32 = 2_000;
/// Each log is cut to this at once, so that all of them fit into memory.
const LOG_BYTES: usize = 512 * 1024;
/// So many lines of a crashed container are quoted if none looks like an error.
const LAST_LINES: usize = 3;
/// One slow command must leave time for the others.
const COMMAND_SECONDS: u32 = 60;

/// `None` unless the bundle covers the cluster of an application.
pub async fn gather(
    parts: &Components,
    who: &str,
    cluster: &str,
    deadline: Instant,
) -> Result<Option<(Report, Files)>, Problem> {
    let application = &parts.application;
    let status = application.show(who)?;
    if status.name.is_empty() || !(cluster.is_empty() || cluster == status.name) {
        return Ok(None);
    }
    let mut gathering = Gathering {
        application,
        who,
        report: Report {
            status,
            ..Report::default()
        },
        files: Files::default(),
    };
    if timeout_at(deadline, gathering.ask()).await.is_err() {
        let late = Problem::new(Code::TimeoutNode, "they have taken too long");
        gathering.lacks("further logs and commands", late);
    }
    gathering.write().map(Some)
}

struct Gathering<'a> {
    application: &'a Arc<Application>,
    who: &'a str,
    report: Report,
    files: Files,
}

impl Gathering<'_> {
    fn lacks(&mut self, part: &str, problem: Problem) {
        self.report.gaps.push(problem.at(part));
    }

    async fn ask(&mut self) {
        let is_admin = is_admin(self.who);
        let listed = match is_admin {
            true => self.application.workloads_with_events().await,
            false => {
                let request = ListWorkloadsRequest {};
                self.application.list_workloads(self.who, request).await
            }
        };
        match listed {
            Ok(list) => self.report.list = list,
            Err(problem) => self.lacks("workloads, events, logs and commands", problem),
        }
        if !is_admin {
            let problem = Problem::new(Code::DeniedRole, "only an admin's bundle has them");
            self.lacks(
                "settings, events, logs, commands and the causes of failed changes",
                problem,
            );
            return;
        }
        match self.application.applied_forms() {
            Ok(forms) => self.report.forms = forms,
            Err(problem) => self.lacks("settings", problem),
        }
        if !self.report.list.workloads.is_empty() {
            self.read_logs().await;
            self.run_commands().await;
        }
    }

    async fn read_logs(&mut self) {
        let mut wanted = wanted_logs(&self.report.list.workloads);
        if wanted.len() > MAX_LOGS {
            let part = format!("{} further logs", wanted.len() - MAX_LOGS);
            let what = format!("a bundle has at most {MAX_LOGS}");
            self.lacks(&part, Problem::new(Code::ExhaustedLogs, what));
            wanted.truncate(MAX_LOGS);
        }
        let secrets = match self.application.secrets() {
            Ok(secrets) => Arc::new(secrets),
            Err(problem) => {
                self.lacks("logs", problem);
                return;
            }
        };
        let mut waiting = VecDeque::from(wanted);
        let mut reading = VecDeque::new();
        loop {
            while reading.len() < LOGS_AT_ONCE
                && let Some((file, log)) = waiting.pop_front()
            {
                let read = start_reading(self.application, &log, &secrets);
                reading.push_back((file, log, read));
            }
            // The answers are taken in the order of the list, which has the most telling logs first.
            let Some((file, log, read)) = reading.pop_front() else {
                return;
            };
            match read.await.unwrap_or_else(|it| Err(Problem::internal(it))) {
                Ok(page) => self.add_log(file, log, page.lines),
                Err(problem) if problem.code == Code::AgentAway => {
                    self.lacks(&format!("the logs on {}", log.node), problem);
                    waiting.retain(|it| it.1.node != log.node);
                    reading.retain(|it| it.1.node != log.node);
                }
                Err(problem) => self.lacks(&file, problem),
            }
        }
    }

    fn add_log(&mut self, file: String, log: ContainerLog, mut lines: Vec<LogLine>) {
        for line in &mut lines {
            line.text = errors::without_colours(&line.text);
        }
        let mut bytes = 0;
        let newest = lines.iter().rev().take_while(|line| {
            bytes += line.text.len();
            bytes <= LOG_BYTES
        });
        let kept = &lines[lines.len() - newest.count()..];
        let timed = |it: &LogLine| format!("{} {}", clock::rfc3339(it.unix_ms), it.text);
        self.files.add(&file, clean_lines(kept.iter().map(timed)));
        let last = &lines[lines.len().saturating_sub(LAST_LINES)..];
        self.report.logs.push(Log {
            container: log.container,
            file,
            errors: errors::recent(&lines),
            last_lines: last.iter().map(|it| errors::shortened(&it.text)).collect(),
        });
    }

    async fn run_commands(&mut self) {
        let mut marked = self.report.status.commands.clone();
        marked.retain(|it| it.support_bundle);
        let defaults = BTreeMap::new();
        for command in marked {
            let command = ApplicationCommand {
                timeout_seconds: command.timeout_seconds.min(COMMAND_SECONDS),
                ..command
            };
            let file = format!("commands/{}.txt", command.name);
            let ran = (self.application).execute(self.who, &command, &defaults, Reader::Vendor);
            match ran.await {
                Ok(ran) => {
                    let output = ran.output.unwrap_or_default();
                    let ending = format!("exit code {} in pod {}", output.exit_code, ran.pod);
                    let [stdout, stderr] =
                        [&output.stdout, &output.stderr].map(|it| clean_output(it));
                    let text = format!(
                        "{ending}\n\nStandard output:\n{stdout}\nStandard error:\n{stderr}"
                    );
                    self.files.add(&file, text);
                    (self.report.commands).push(format!("application/{file}: {ending}"));
                }
                Err(problem) => self.lacks(&file, problem),
            }
        }
    }

    fn write(mut self) -> Result<(Report, Files), Problem> {
        let report = &self.report;
        // A form has its chart's whole schema and defaults, which the vendor knows.
        let status = ApplicationStatus {
            icon: String::new(),
            forms: Vec::new(),
            ..report.status.clone()
        };
        let now_ms = clock::unix_ms();
        let files = &mut self.files;
        files.add("status.json", json::pretty(&json::document(&status)?));
        files.add(
            "workloads.json",
            json::pretty(&json::document(&report.list)?),
        );
        for (name, lines) in [
            ("history.txt", describe::history(&status, usize::MAX)),
            ("settings.txt", describe::settings(report)),
            ("workloads.txt", describe::workloads(&report.list, now_ms)),
            ("events.log", describe::events(&report.list)),
        ] {
            if !lines.is_empty() {
                files.add(name, clean_lines(lines));
            }
        }
        Ok((self.report, self.files))
    }
}

fn start_reading(
    application: &Arc<Application>,
    log: &ContainerLog,
    secrets: &Arc<Secrets>,
) -> AbortOnDropHandle<Result<LogPage, Problem>> {
    let application = Arc::clone(application);
    let log = log.clone();
    let secrets = Arc::clone(secrets);
    let read = async move { application.last_lines(&log, LOG_LINES, &secrets).await };
    AbortOnDropHandle::new(tokio::spawn(read))
}

/// Each log with its file. The first pod of every workload comes before any second one, and among those the pods in trouble come first.
fn wanted_logs(workloads: &[WorkloadInfo]) -> Vec<(String, ContainerLog)> {
    let mut pods = Vec::new();
    for workload in workloads {
        let numbered = workload.pods.iter().enumerate();
        pods.extend(numbered.map(|(at, pod)| (at, workload, pod)));
    }
    pods.sort_by_key(|(at, _, pod)| {
        let is_well = matches!(pod.state(), WorkloadState::Ready | WorkloadState::Completed);
        (*at, is_well)
    });
    let mut logs = Vec::<(String, ContainerLog)>::new();
    for (_, workload, pod) in pods {
        for container in &pod.containers {
            for (previous, suffix) in [(false, "log"), (true, "previous.log")] {
                let log = ContainerLog::of(workload, pod, container, previous).ok();
                // The two runs are the same while a container waits for its restart.
                let log = log.filter(|log| logs.last().is_none_or(|last| last.1 != *log));
                let file = format!(
                    "logs/{}/{}/{}.{suffix}",
                    workload.namespace, pod.name, container.name
                );
                logs.extend(log.map(|log| (file, log)));
            }
        }
    }
    logs
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_run_that_has_a_log_is_read_once_and_failed_pods_first() {
        let exit = json!({"code": 1});
        let workloads = json!([
            {"namespace": "a", "pods": [{"name": "web", "state": "ready", "containers": [
                {"name": "init", "init": true, "state": "exited", "last_exit": {"code": 0}},
                {"name": "main", "state": "running", "restarts": 1, "last_exit": exit},
                {"name": "unstarted", "state": "waiting"},
            ]}]},
            {"namespace": "a", "pods": [{"name": "job", "state": "failed", "containers": [
                {"name": "migrate", "state": "exited", "last_exit": exit},
            ]}]},
        ]);
        let workloads: Vec<WorkloadInfo> = serde_json::from_value(workloads).unwrap();
        let files = wanted_logs(&workloads).into_iter().map(|it| it.0);
        let expected = [
            "logs/a/job/migrate.log",
            "logs/a/web/init.log",
            "logs/a/web/main.log",
            "logs/a/web/main.previous.log",
        ];
        assert_eq!(Vec::from_iter(files), expected);
    }
}
