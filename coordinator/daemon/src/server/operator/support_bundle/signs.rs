//! Finds the likely causes of an application's trouble in its workloads and their logs (pure).

use super::report::{Log, Report};
use quorate_proto::v1::{
    ClaimUsage, ContainerInfo, PodInfo, Problem, RunState, WorkloadInfo, WorkloadState,
};
use quorate_text::units::{bytes, relative};
use quorate_text::workloads::{last_exit, memory, run_state};

/// From this share of its size or limit on, a volume or a container's memory is nearly full.
const FULL_PERCENT: u64 = 90;
/// What has ended longer ago is no sign of the present trouble.
const RECENT_MS: i64 = 24 * 3_600_000;
const MAX_SIGNS: usize = 20;
const QUOTES: usize = 3;

/// In the order in which they are listed, because an earlier one often causes the later ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    OutOfMemory,
    FullVolume,
    NotStarted,
    Crash,
    FailedChange,
    FailedPod,
    NotReady,
    Link,
    NearLimit,
    Errors,
}

struct Sign {
    kind: Kind,
    what: String,
    cause: String,
}

fn sign(kind: Kind, what: String, cause: impl Into<String>) -> Option<Sign> {
    let cause = cause.into();
    Some(Sign { kind, what, cause })
}

/// The most likely cause comes first. The replicas of a workload count once for each kind.
pub fn of(report: &Report, now_ms: i64) -> Vec<Problem> {
    let mut found = Vec::<(Kind, Problem)>::new();
    for workload in &report.list.workloads {
        let place = format!("{} {}/{}", workload.kind, workload.namespace, workload.name);
        let mut signs = Vec::from_iter(of_controller(workload));
        for pod in &workload.pods {
            let mut of_pod = Pod {
                report,
                workload,
                pod,
                now_ms,
            }
            .signs();
            of_pod.retain(|new| signs.iter().all(|old| old.kind != new.kind));
            signs.extend(of_pod);
        }
        for Sign { kind, what, cause } in signs {
            let problem = Problem {
                what,
                cause,
                ..Problem::default()
            };
            found.push((kind, problem.at(&place)));
        }
    }
    let status = &report.status;
    if let Some(failure) = &status.failure {
        let what = format!("the last change has failed: {}", failure.what);
        let problem = Problem {
            what,
            next: String::new(),
            ..failure.clone()
        };
        found.push((Kind::FailedChange, problem.at(&status.name)));
    }
    found.extend(status.link_problem.clone().map(|it| (Kind::Link, it)));
    found.sort_by_key(|it| it.0);
    found.into_iter().take(MAX_SIGNS).map(|it| it.1).collect()
}

fn of_controller(workload: &WorkloadInfo) -> Option<Sign> {
    let is_failing = matches!(
        workload.state(),
        WorkloadState::Degraded | WorkloadState::Failed
    );
    if is_failing && workload.pods.is_empty() {
        sign(
            Kind::NotStarted,
            "it has no pod".to_owned(),
            &workload.message,
        )
    } else if workload.state() == WorkloadState::Stopped && workload.pods.is_empty() {
        sign(
            Kind::NotReady,
            "it is scaled to zero or suspended".to_owned(),
            "",
        )
    } else {
        None
    }
}

fn is_nearly_full(used: Option<u64>, size: Option<u64>) -> bool {
    let both = used.zip(size.filter(|size| *size > 0));
    both.is_some_and(|(used, size)| used >= size / 100 * FULL_PERCENT)
}

struct Pod<'a> {
    report: &'a Report,
    workload: &'a WorkloadInfo,
    pod: &'a PodInfo,
    now_ms: i64,
}

impl Pod<'_> {
    fn signs(&self) -> Vec<Sign> {
        let pod = self.pod;
        let is_history = match pod.state() {
            WorkloadState::Completed | WorkloadState::Stopped => true,
            // A Job may have succeeded in a later attempt.
            WorkloadState::Failed => self.workload.state() == WorkloadState::Completed,
            WorkloadState::Ready
            | WorkloadState::Starting
            | WorkloadState::Degraded
            | WorkloadState::Running
            | WorkloadState::Scheduled
            | WorkloadState::Unknown => false,
        };
        if is_history {
            return Vec::new();
        }
        let mut signs = Vec::from_iter(pod.volumes.iter().filter_map(|it| self.of_volume(it)));
        if !pod.reason.is_empty() {
            let kind = match pod.has_finished() {
                true => Kind::FailedPod,
                false => Kind::NotStarted,
            };
            let what = format!("pod {} is {}", pod.name, pod.reason);
            signs.extend(sign(kind, what, &pod.message));
        }
        signs.extend(pod.containers.iter().filter_map(|it| self.of_container(it)));
        if signs.is_empty() && pod.state() == WorkloadState::Degraded {
            let what = format!("pod {} does not start", pod.name);
            signs.extend(sign(Kind::NotStarted, what, self.warning()));
        }
        signs
    }

    fn of_volume(&self, volume: &ClaimUsage) -> Option<Sign> {
        if !is_nearly_full(volume.used_bytes, volume.size_bytes) {
            return None;
        }
        let [used, size] = [volume.used_bytes?, volume.size_bytes?].map(bytes);
        let what = format!("the volume {} holds {used} of {size}", volume.claim);
        sign(Kind::FullVolume, what, "")
    }

    fn of_container(&self, container: &ContainerInfo) -> Option<Sign> {
        let name = format!("container {} of pod {}", container.name, self.pod.name);
        let exit = container.last_exit.as_ref().filter(|it| it.code != 0);
        let is_down = container.crashing || self.pod.has_finished();
        let recent = exit.filter(|it| container.crashing || self.is_recent(it.finished_unix_ms));
        let ended = recent.map(|exit| {
            let when = relative(self.now_ms, exit.finished_unix_ms);
            let restarts = container.restarts;
            format!(
                "{when} with {} (restarts: {restarts})",
                last_exit(container)
            )
        });
        let is_out_of_memory = recent.is_some_and(|it| it.is_out_of_memory());
        let is_running = container.state() == RunState::Running;
        let is_degraded = self.pod.state() == WorkloadState::Degraded;
        match ended {
            Some(ended) if is_out_of_memory => {
                let what = format!("{name} has too little memory, and was killed {ended}");
                sign(Kind::OutOfMemory, what, "")
            }
            Some(ended) if is_down => {
                let kind = if self.pod.has_finished() {
                    Kind::FailedPod
                } else {
                    Kind::Crash
                };
                let said = self.last_words(container, exit.map_or("", |it| it.message.as_str()));
                sign(kind, format!("{name} has failed {ended}"), said)
            }
            _ if container.state() == RunState::Waiting && !container.message.is_empty() => {
                let what = format!("{name} is {}", run_state(container));
                sign(Kind::NotStarted, what, &container.message)
            }
            _ if !is_running => None,
            _ if is_degraded && !container.ready => {
                let cause = [self.warning(), self.errors(container)].join("\n");
                sign(
                    Kind::NotReady,
                    format!("{name} runs, but is not ready"),
                    cause,
                )
            }
            _ if is_nearly_full(
                container.used().memory_bytes,
                container.limit().memory_bytes,
            ) =>
            {
                let what = format!(
                    "{name} is near its memory limit, with {}",
                    memory([container])
                );
                sign(Kind::NearLimit, what, self.errors(container))
            }
            _ => {
                // Traefik logs the mistakes of every visitor.
                let errors = Some(self.errors(container))
                    .filter(|it| !it.is_empty() && !self.workload.ingress)?;
                sign(
                    Kind::Errors,
                    format!("{name} runs, but logs errors"),
                    errors,
                )
            }
        }
    }

    fn is_recent(&self, unix_ms: i64) -> bool {
        self.now_ms.saturating_sub(unix_ms) < RECENT_MS
    }

    /// The newest run comes first.
    fn logs(&self, container: &ContainerInfo) -> Vec<&Log> {
        let wanted = (&self.workload.namespace, &self.pod.name, &container.name);
        let is_own = |log: &&Log| {
            (
                &log.container.namespace,
                &log.container.pod,
                &log.container.name,
            ) == wanted
        };
        self.report.logs.iter().filter(is_own).collect()
    }

    /// The last errors of the newest run, each with its age.
    fn errors(&self, container: &ContainerInfo) -> String {
        let newest = self.logs(container).into_iter().take(1);
        let quotes = newest.flat_map(|log| log.errors.iter().rev().take(QUOTES).rev());
        let recent = quotes.filter(|it| self.is_recent(it.last_ms));
        let lines = recent.map(|it| format!("[{}] {}", relative(self.now_ms, it.last_ms), it.text));
        Vec::from_iter(lines).join("\n")
    }

    /// The last errors of the run that has failed, or else its last lines.
    fn last_words(&self, container: &ContainerInfo, message: &str) -> String {
        let log = self.logs(container).pop();
        let errors = log
            .iter()
            .flat_map(|log| log.errors.iter().rev().take(QUOTES).rev());
        let mut lines = Vec::from_iter(errors.map(|it| it.text.as_str()));
        if lines.is_empty() {
            lines.extend(
                log.iter()
                    .flat_map(|log| &log.last_lines)
                    .map(String::as_str),
            );
        }
        lines.extend((!message.is_empty()).then_some(message));
        lines.join("\n")
    }

    /// The pod's newest warning, such as a failed probe or mount.
    fn warning(&self) -> String {
        let object = format!("Pod/{}", self.pod.name);
        let mut events = self.report.list.events.iter();
        let found = events.rfind(|it| {
            it.warning
                && it.namespace == self.workload.namespace
                && it.object.eq_ignore_ascii_case(&object)
        });
        found.map(|it| it.message.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::errors;
    use super::*;
    use quorate_proto::v1::{ContainerRef, LogLine};
    use serde_json::{Value, json};

    const NOW_MS: i64 = 10 * RECENT_MS;

    /// The signs of two equal replicas, whose container has logged this line.
    fn signs(mut pod: Value, line: &str) -> Vec<String> {
        pod["name"] = json!("p");
        pod["containers"][0]["name"] = json!("c");
        let workload =
            json!({"kind": "Deployment", "namespace": "a", "name": "web", "pods": [pod, pod]});
        let event = json!({"namespace": "a", "object": "Pod/p", "warning": true, "message": "probe failed"});
        let lines = [LogLine {
            unix_ms: NOW_MS - 60_000,
            text: line.to_owned(),
        }];
        let log = Log {
            container: ContainerRef {
                namespace: "a".into(),
                pod: "p".into(),
                name: "c".into(),
            },
            file: String::new(),
            errors: errors::recent(&lines),
            last_lines: vec![line.to_owned()],
        };
        let report = Report {
            list: serde_json::from_value(json!({"workloads": [workload], "events": [event]}))
                .unwrap(),
            logs: vec![log],
            ..Report::default()
        };
        let signs = of(&report, NOW_MS).into_iter();
        signs
            .map(|it| format!("{}: {}", it.what, it.cause))
            .collect()
    }

    fn exit(reason: &str, age_ms: i64) -> Value {
        json!({"code": 137, "reason": reason, "finished_unix_ms": NOW_MS - age_ms})
    }

    #[test]
    fn a_ready_pod_is_a_cause_only_if_it_logs_errors() {
        let old_kill = json!({"state": "running", "ready": true, "last_exit": exit("OOMKilled", 2 * RECENT_MS)});
        let pod = json!({"state": "ready", "containers": [old_kill]});
        assert_eq!(signs(pod.clone(), "listening"), [""; 0]);
        assert_eq!(
            signs(pod, "[E] mail: connection refused"),
            ["container c of pod p runs, but logs errors: [1m ago] [E] mail: connection refused"]
        );
    }

    #[test]
    fn a_full_volume_comes_before_the_crash_that_it_causes() {
        let container = json!({"state": "waiting", "crashing": true, "restarts": 4, "last_exit": exit("Error", 5_000)});
        let volume = json!({"claim": "data", "used_bytes": 1 << 30, "size_bytes": 1 << 30});
        let pod = json!({"state": "degraded", "containers": [container], "volumes": [volume]});
        let expected = [
            "the volume data holds 1 GiB of 1 GiB: ",
            "container c of pod p has failed 5s ago with exit code 137 (restarts: 4): goodbye",
        ];
        assert_eq!(signs(pod, "goodbye"), expected);
    }

    #[test]
    fn each_way_to_fail_is_named() {
        let limit = json!({"memory_bytes": 64 << 20});
        for (state, container, expected) in [
            (
                "ready",
                json!({"state": "running", "limits": limit, "last_exit": exit("OOMKilled", 1)}),
                "memory limit of 64 MiB",
            ),
            (
                "ready",
                json!({"state": "running", "limits": limit, "usage": limit}),
                "near its memory limit",
            ),
            (
                "degraded",
                json!({"state": "running"}),
                "is not ready: probe failed",
            ),
            (
                "degraded",
                json!({"state": "waiting", "reason": "ErrImagePull", "message": "not found"}),
                "(ErrImagePull): not found",
            ),
            (
                "degraded",
                json!({"state": "waiting"}),
                "does not start: probe failed",
            ),
            (
                "failed",
                json!({"state": "exited", "last_exit": exit("Error", 1)}),
                "(restarts: 0): column is missing",
            ),
        ] {
            let found = signs(
                json!({"state": state, "containers": [container]}),
                "column is missing",
            );
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }
}
