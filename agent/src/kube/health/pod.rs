//! The state of one pod, from its object and its events. Pure.

use crate::kube::objects::condition;
use jiff::Timestamp;
use serde_json::Value;

/// A container that has exited after this many restarts is in a crash loop. A normal start on a busy machine may need one or two.
pub const LOOP_RESTARTS: u64 = 2;
/// A restarted container counts as recovered once it has run for this many seconds.
const RECOVERED_AFTER: i64 = 15;
/// A container without a readiness probe is ready as soon as it runs, even if it exits a moment later.
const STABLE_AFTER: i64 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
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

impl Pod {
    /// `None` for a pod that has finished or is being deleted.
    pub fn read(object: &Value, now: Timestamp) -> Option<Pod> {
        let (metadata, status) = (&object["metadata"], &object["status"]);
        let finished = status["phase"] == "Succeeded" || status["phase"] == "Failed";
        if finished || !metadata["deletionTimestamp"].is_null() {
            return None;
        }
        let starts = containers(status).map(|it| &it["state"]["running"]["startedAt"]);
        let times = starts.chain([&metadata["creationTimestamp"]]);
        let labels = &metadata["labels"];
        Some(Pod {
            namespace: text(&metadata["namespace"]),
            name: text(&metadata["name"]),
            uid: text(&metadata["uid"]),
            node: text(&object["spec"]["nodeName"]),
            revision: text(&labels["pod-template-hash"])
                + &text(&labels["controller-revision-hash"]),
            age: times.filter_map(|it| age(it, now)).min().unwrap_or(0),
            state: state(status, now),
        })
    }

    pub fn path(&self) -> String {
        format!("/api/v1/namespaces/{}/pods/{}", self.namespace, self.name)
    }

    pub fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready | State::Running { ready: true })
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

fn state(status: &Value, now: Timestamp) -> State {
    if let Some(failure) = containers(status).find_map(|it| failure(it, now)) {
        return State::Failing(failure);
    }
    let scheduled = condition(status, "PodScheduled");
    if scheduled["status"] == "False" {
        return State::Unschedulable(text(&scheduled["message"]));
    }
    let ready = condition(status, "Ready")["status"] == "True";
    let is_new = |container: &Value| {
        let limit = match container["restartCount"].as_u64() {
            Some(1..) => RECOVERED_AFTER,
            Some(0) | None => STABLE_AFTER,
        };
        age(&container["state"]["running"]["startedAt"], now).is_some_and(|age| age < limit)
    };
    let has_run =
        |it: &Value| it["state"]["waiting"].is_null() || !it["lastState"]["terminated"].is_null();
    let is_running = |it: &Value| !it["state"]["running"].is_null();
    if ready && !containers(status).any(is_new) {
        State::Ready
    } else if ready || containers(status).any(is_running) {
        State::Running { ready }
    } else if containers(status).next().is_none() || !containers(status).all(has_run) {
        State::Creating
    } else {
        State::Running { ready }
    }
}

fn failure(container: &Value, now: Timestamp) -> Option<PodFailure> {
    let (state, previous) = (&container["state"], &container["lastState"]["terminated"]);
    let restarts = container["restartCount"].as_u64().unwrap_or(0);
    let waiting = &state["waiting"];
    let reason = waiting["reason"].as_str().unwrap_or_default();
    let blocked = |kind| PodFailure {
        kind,
        attempt: 0,
        message: format!("{reason}: {}", text(&waiting["message"])),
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
        _ if state["terminated"].is_object() && container["ready"] != true => {
            (&state["terminated"], restarts, false)
        }
        _ if age(&state["running"]["startedAt"], now)? < RECOVERED_AFTER => {
            let ran = age(&previous["startedAt"], now)? - age(&previous["finishedAt"], now)?;
            (ran < RECOVERED_AFTER).then_some((previous, restarts.saturating_sub(1), true))?
        }
        _ => return None,
    };
    if attempt < LOOP_RESTARTS || exit["reason"] == "Unknown" {
        return None;
    }
    let details = [text(&exit["reason"]), text(&exit["message"])];
    Some(PodFailure {
        kind: FailureKind::Crash {
            container: text(&container["name"]),
            restarted,
        },
        attempt,
        message: format!(
            "exit code {}, {}",
            exit["exitCode"],
            details.join(" ").trim()
        ),
    })
}

/// The failure that the newest event of a pod reports. Older warnings no longer apply.
pub fn failure_in_events(events: &Value) -> Option<PodFailure> {
    let events = events["items"].as_array()?.iter();
    let newest = events
        .filter(|event| event["reason"] != "Scheduled" && event["reason"] != "DNSConfigForming")
        .max_by_key(|event| (event["lastTimestamp"].as_str(), event["type"] == "Normal"))?;
    let reason = newest["reason"].as_str()?;
    let kind = match reason {
        "FailedMount" => FailureKind::Mount,
        "FailedCreatePodSandBox" => FailureKind::Sandbox,
        _ => return None,
    };
    // Each sandbox has a new ID, so its events are not always merged into one with a count.
    let time = newest["lastTimestamp"]
        .as_str()?
        .parse::<Timestamp>()
        .ok()?;
    Some(PodFailure {
        kind,
        attempt: time.as_second().unsigned_abs(),
        message: format!("{reason}: {}", text(&newest["message"])),
    })
}

fn containers(status: &Value) -> impl Iterator<Item = &Value> {
    let lists = [
        &status["initContainerStatuses"],
        &status["containerStatuses"],
    ];
    lists.into_iter().filter_map(Value::as_array).flatten()
}

fn age(time: &Value, now: Timestamp) -> Option<i64> {
    Some(now.as_second() - time.as_str()?.parse::<Timestamp>().ok()?.as_second())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::health::fixtures::{ago, crashing, pod, running, waiting};
    use serde_json::json;

    fn state_of(container: Value) -> State {
        Pod::read(&pod("a", container), Timestamp::now())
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
    fn a_pull_error_is_a_failure_and_a_slow_pull_is_not() {
        assert_eq!(state_of(waiting("ContainerCreating")), State::Creating);
        let state = state_of(waiting("ImagePullBackOff"));
        assert!(matches!(state, State::Failing(it) if it.kind == FailureKind::Image));
    }

    #[test]
    fn only_the_newest_event_counts() {
        let mount = json!({"type": "Warning", "reason": "FailedMount", "message": "no secret", "lastTimestamp": ago(9)});
        let pulling = json!({"type": "Normal", "reason": "Pulling", "lastTimestamp": ago(2)});
        let scheduled = json!({"type": "Normal", "reason": "Scheduled", "lastTimestamp": ago(1)});
        let found = failure_in_events(&json!({"items": [mount, scheduled]})).unwrap();
        assert_eq!(found.message, "FailedMount: no secret");
        assert_eq!(failure_in_events(&json!({"items": [pulling, mount]})), None);
    }
}
