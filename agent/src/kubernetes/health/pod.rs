//! The state of one pod, from its object and its events.

use crate::kubernetes::fields::describe_exit;
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Event, Pod};
use kube::api::Preconditions;
use quorate_proto::v1::Problem;

/// A container that has exited after this many restarts is in a crash loop. A normal start on a busy machine may need one or two.
pub const LOOP_RESTARTS: u64 = 2;
/// A restarted container counts as recovered once it has run for this many seconds.
const RECOVERED_AFTER: i64 = 15;
/// A container without a readiness probe is ready as soon as it runs, even if it exits a moment later.
const STABLE_AFTER: i64 = 3;
/// A pod that is not ready this many seconds after its start counts as down.
pub const START_SECONDS: i64 = 120;
/// A crash after a longer run is no part of a loop. The kubelet also resets its back-off after this many seconds.
const LOOP_RUN_SECONDS: i64 = 600;
/// A run has to last twice as long as the one that crashed before it, but at most this many seconds longer.
const MARGIN_SECONDS: i64 = 120;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodHealth {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// Empty until the pod is scheduled.
    pub node: String,
    /// The hash of the template that the pod was created from.
    pub revision: String,
    /// Seconds since the pod was created or one of its containers was last started.
    pub age: i64,
    pub state: State,
    /// The names of its volume claims.
    pub claims: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Ready,
    /// Holds the scheduler's message.
    Unschedulable(String),
    /// Volumes, the sandbox or images are being prepared. Only the pod's events show whether that fails.
    Creating,
    /// The pod has started, and is not ready yet or has only just become ready.
    Running {
        ready: bool,
    },
    Failing(PodFailure),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFailure {
    pub kind: FailureKind,
    /// Grows with each failed attempt, where Kubernetes counts them.
    pub attempt: u64,
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// If `restarted` is set, the container is running again, so the crash is in the previous log.
    Crash {
        container: String,
        restarted: bool,
    },
    Image,
    /// The container cannot be created, for example because a Secret is missing.
    Create,
    Mount,
    Sandbox,
}

impl FailureKind {
    /// Whether this failure never occurs in a normal start. Mounts and sandboxes fail briefly on a node that has just joined.
    pub fn is_definite(&self) -> bool {
        matches!(self, FailureKind::Crash { .. } | FailureKind::Image)
    }
}

impl PodHealth {
    /// `None` for a pod that has finished or is being deleted.
    pub fn read(pod: &Pod, now: Timestamp) -> Option<PodHealth> {
        if pod.has_finished() || pod.is_terminating() {
            return None;
        }
        let created = pod.metadata.creation_timestamp.timestamp();
        let times = pod.container_statuses().map(started).chain([created]);
        Some(PodHealth {
            namespace: pod.namespace_name().to_owned(),
            name: pod.name().to_owned(),
            uid: pod.uid().unwrap_or_default(),
            node: pod.node_name().to_owned(),
            revision: ["pod-template-hash", "controller-revision-hash"]
                .map(|it| pod.label(it).unwrap_or_default())
                .concat(),
            age: times.filter_map(|it| age(it, now)).min().unwrap_or(0),
            state: state(pod, now),
            claims: pod.claims().map(str::to_owned).collect(),
        })
    }

    /// Spares another pod of this name. This one may be from a cached list, and a StatefulSet's replacement has the same name.
    pub async fn delete(&self, client: &Client) -> Result<(), Problem> {
        let if_same = DeleteParams::default().preconditions(Preconditions {
            uid: Some(self.uid.clone()),
            resource_version: None,
        });
        let pods = Api::<Slim<Pod>>::namespaced(client.clone(), &self.namespace);
        pods.delete_if_present(&self.name, &if_same).await.map(drop)
    }

    pub fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready | State::Running { ready: true })
    }

    /// Whether it fails, and the failing container does not run now. One that has just been restarted may have begun a migration.
    pub fn is_between_attempts(&self) -> bool {
        let runs = |failure: &PodFailure| {
            matches!(
                failure.kind,
                FailureKind::Crash {
                    restarted: true,
                    ..
                }
            )
        };
        self.failure().is_some_and(|failure| !runs(failure))
    }

    pub fn failure(&self) -> Option<&PodFailure> {
        match &self.state {
            State::Failing(failure) => Some(failure),
            State::Ready | State::Unschedulable(_) | State::Creating | State::Running { .. } => {
                None
            }
        }
    }
}

fn state(pod: &Pod, now: Timestamp) -> State {
    if let Some(failure) = pod.container_statuses().find_map(|it| failure(it, now)) {
        return State::Failing(failure);
    }
    let scheduled = pod.condition("PodScheduled");
    if let Some(refusal) = scheduled.filter(|it| it.status == "False") {
        return State::Unschedulable(text(&refusal.message).to_owned());
    }
    let ready = pod.is_ready();
    let is_new = |container: &ContainerStatus| {
        let limit = match container.restart_count {
            0 => STABLE_AFTER,
            _ => RECOVERED_AFTER,
        };
        age(started(container), now).is_some_and(|age| age < limit)
    };
    let has_run = |it: &ContainerStatus| {
        it.state
            .as_ref()
            .is_none_or(|state| state.waiting.is_none())
            || previous_exit(it).is_some()
    };
    if ready && !pod.container_statuses().any(is_new) {
        State::Ready
    } else if ready || pod.container_statuses().any(is_running) {
        State::Running { ready }
    } else if pod.container_statuses().next().is_none() || !pod.container_statuses().all(has_run) {
        State::Creating
    } else {
        State::Running { ready }
    }
}

fn failure(container: &ContainerStatus, now: Timestamp) -> Option<PodFailure> {
    let previous = &previous_exit(container).cloned().unwrap_or_default();
    let waiting = container
        .state
        .as_ref()
        .and_then(|it| it.waiting.clone())
        .unwrap_or_default();
    let reason = text(&waiting.reason);
    let restarts = u64::from(container.restart_count.unsigned_abs());
    let blocked = |kind| PodFailure {
        kind,
        attempt: 0,
        message: format!("{reason}: {}", text(&waiting.message)),
    };
    let (exit, attempt, restarted) = match reason {
        "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName" => {
            return Some(blocked(FailureKind::Image));
        }
        "CreateContainerConfigError" | "CreateContainerError" => {
            return Some(blocked(FailureKind::Create));
        }
        "CrashLoopBackOff" | "RunContainerError" => (previous, restarts, false),
        // A completed init container is ready. "Unknown" is an exit that a reboot caused.
        _ if current_exit(container).is_some() && !container.ready => {
            (current_exit(container)?, restarts, false)
        }
        _ if age(started(container), now)? < RECOVERED_AFTER => {
            let ran = age(previous.started_at.timestamp(), now)?
                - age(previous.finished_at.timestamp(), now)?;
            (ran < RECOVERED_AFTER).then_some((previous, restarts.saturating_sub(1), true))?
        }
        _ => return None,
    };
    if attempt < LOOP_RESTARTS || text(&exit.reason) == "Unknown" {
        return None;
    }
    Some(PodFailure {
        kind: FailureKind::Crash {
            container: container.name.clone(),
            restarted,
        },
        attempt,
        message: describe_exit(exit),
    })
}

/// The crash loop of a container that runs again, until it has clearly outlasted its last run. No rollout waits for that.
pub fn relapse(container: &ContainerStatus, now: Timestamp) -> Option<PodFailure> {
    let exit = previous_exit(container).filter(|it| has_crashed(it))?;
    let ran = age(exit.started_at.timestamp(), now)? - age(exit.finished_at.timestamp(), now)?;
    let trusted_after = (ran + ran.min(MARGIN_SECONDS)).max(RECOVERED_AFTER);
    let attempt = u64::from(container.restart_count.unsigned_abs()).saturating_sub(1);
    let is_loop = attempt >= LOOP_RESTARTS && ran < LOOP_RUN_SECONDS;
    (is_loop && age(started(container), now)? < trusted_after).then(|| PodFailure {
        kind: FailureKind::Crash {
            container: container.name.clone(),
            restarted: true,
        },
        attempt,
        message: describe_exit(exit),
    })
}

/// Some workers exit with 0 to be restarted, and a reboot ends a container for the reason "Unknown".
pub fn has_crashed(exit: &ContainerStateTerminated) -> bool {
    match text(&exit.reason) {
        "OOMKilled" => true,
        "Unknown" | "ContainerStatusUnknown" => false,
        _ => exit.exit_code != 0,
    }
}

/// The failure that the newest event of a pod reports. Older warnings no longer apply.
pub fn failure_in_events(events: &[Event]) -> Option<PodFailure> {
    // While the kubelet cannot remove a failed sandbox, it repeats only this. The event with the cause expires after an hour.
    const REPLACING: &str = "SandboxChanged";
    let newest = events
        .iter()
        .filter(|it| !matches!(text(&it.reason), "Scheduled" | "DNSConfigForming"))
        .max_by_key(|event| (text(&event.reason) != REPLACING, recency(event)))?;
    let reason = text(&newest.reason);
    let kind = match reason {
        "FailedMount" => FailureKind::Mount,
        "FailedCreatePodSandBox" | REPLACING => FailureKind::Sandbox,
        _ => return None,
    };
    // Each sandbox has a new ID, so its events are not always merged into one with a count.
    let time = newest.last_timestamp.timestamp()?;
    Some(PodFailure {
        kind,
        attempt: time.as_second().unsigned_abs(),
        message: format!("{reason}: {}", text(&newest.message)),
    })
}

/// Orders events by their time. Within one second, a success counts as later than a warning.
pub fn recency(event: &Event) -> (Option<Timestamp>, bool) {
    (
        event.last_timestamp.timestamp(),
        text(&event.type_) == "Normal",
    )
}

pub fn is_running(container: &ContainerStatus) -> bool {
    container
        .state
        .as_ref()
        .is_some_and(|it| it.running.is_some())
}

pub fn current_exit(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    container.state.as_ref()?.terminated.as_ref()
}

pub fn previous_exit(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    container.last_state.as_ref()?.terminated.as_ref()
}

fn started(container: &ContainerStatus) -> Option<Timestamp> {
    container
        .state
        .as_ref()?
        .running
        .as_ref()?
        .started_at
        .timestamp()
}

fn age(time: Option<Timestamp>, now: Timestamp) -> Option<i64> {
    Some(now.as_second() - time?.as_second())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::health::fixtures::{ago, crashing, pod, running, waiting};
    use crate::kubernetes::testing::object;
    use serde_json::Value;
    use serde_json::json;

    fn state_of(container: Value) -> State {
        PodHealth::read(&object(pod("a", container)), Timestamp::now())
            .unwrap()
            .state
    }

    #[test]
    fn two_exits_are_a_slow_start_and_three_are_a_loop() {
        assert_eq!(state_of(crashing(1)), State::Running { ready: false });
        let State::Failing(failure) = state_of(crashing(2)) else {
            panic!("not failing");
        };
        assert_eq!(failure.message, "exit code 1, Error");
    }

    #[test]
    fn a_container_between_two_crashes_is_not_ready() {
        assert_eq!(state_of(running(0)), State::Running { ready: true });
        assert_eq!(state_of(running(60)), State::Ready);
        let restarted = |running_for, ran_since| {
            let mut container = running(running_for);
            container["restartCount"] = json!(5);
            container["lastState"] =
                json!({"terminated": {"startedAt": ago(ran_since), "finishedAt": ago(80)}});
            state_of(container)
        };
        assert!(matches!(restarted(1, 81), State::Failing(_)));
        assert_eq!(restarted(60, 81), State::Ready);
        assert_eq!(restarted(1, 9_000), State::Running { ready: true });
    }

    #[test]
    fn a_loop_ends_once_a_run_has_outlasted_the_last_one() {
        use crate::kubernetes::health::fixtures::restarted;
        let ended = |reason: &str, code: i32| {
            let mut container = restarted(5, 40, 20);
            container["lastState"]["terminated"]["reason"] = json!(reason);
            container["lastState"]["terminated"]["exitCode"] = json!(code);
            container
        };
        for (case, container, is_loop) in [
            ("between crashes", restarted(3, 40, 39), true),
            ("a little past the last run", restarted(3, 40, 70), true),
            ("out of memory", ended("OOMKilled", 137), true),
            ("mended", restarted(3, 40, 85), false),
            ("mended after long runs", restarted(3, 500, 630), false),
            ("waited for its database", restarted(6, 2, 16), false),
            ("a reboot and one crash", restarted(2, 40, 5), false),
            ("a reboot", ended("Unknown", 255), false),
            ("exits on purpose", ended("Completed", 0), false),
            ("one crash after days", restarted(9, 200_000, 5), false),
        ] {
            let found = relapse(&object(container), Timestamp::now());
            assert_eq!(found.is_some(), is_loop, "{case}");
        }
    }

    #[test]
    fn a_pull_error_is_a_failure_and_a_slow_pull_is_not() {
        assert_eq!(state_of(waiting("ContainerCreating")), State::Creating);
        let state = state_of(waiting("ImagePullBackOff"));
        assert!(matches!(state, State::Failing(it) if it.kind == FailureKind::Image));
    }

    #[test]
    fn a_failed_sandbox_that_cannot_be_removed_stays_a_failure() {
        let events =
            [("FailedCreatePodSandBox", 200), ("SandboxChanged", 1)].map(|(reason, age)| {
                object::<Event>(json!({"reason": reason, "lastTimestamp": ago(age)}))
            });
        for left in [&events[..], &events[1..]] {
            assert!(
                failure_in_events(left)
                    .unwrap()
                    .message
                    .starts_with(text(&left[0].reason))
            );
        }
    }

    #[test]
    fn only_the_newest_event_counts() {
        let mount = json!({"type": "Warning", "reason": "FailedMount", "message": "no secret", "lastTimestamp": ago(9)});
        let pulling = json!({"type": "Normal", "reason": "Pulling", "lastTimestamp": ago(2)});
        let scheduled = json!({"type": "Normal", "reason": "Scheduled", "lastTimestamp": ago(1)});
        let found = failure_in_events(&[object(mount.clone()), object(scheduled)]).unwrap();
        assert_eq!(found.message, "FailedMount: no secret");
        assert_eq!(failure_in_events(&[object(pulling), object(mount)]), None);
    }
}
