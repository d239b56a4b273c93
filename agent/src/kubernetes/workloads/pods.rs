//! Describes a pod and its containers (pure).

use super::unix_ms;
use crate::kubernetes::health::pod::{
    PodHealth, START_SECONDS, State, current_exit, has_crashed, is_running, previous_exit, relapse,
};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, ContainerStatus, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_proto::v1::{
    ClaimUsage, ContainerExit, ContainerInfo, PodInfo, Resources, RunState, WorkloadState,
};
use quorate_proto::volumes::bytes;
use std::collections::BTreeMap;

const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

pub fn describe(pod: &Pod, now: Timestamp) -> PodInfo {
    let init = items(&pod.spec().init_containers).iter();
    let all = (init.map(|it| (it, true))).chain(pod.spec().containers.iter().map(|it| (it, false)));
    let containers = Vec::from_iter(all.map(|(spec, init)| {
        let status = pod.container_statuses().find(|it| it.name == spec.name);
        let mut info = container(spec, &status.cloned().unwrap_or_default(), now);
        info.init = init;
        info.crashing &= !pod.has_finished() && !pod.is_terminating();
        info
    }));
    let health = PodHealth::read(pod, now);
    let (reason, message) = match health.as_ref().map(|it| &it.state) {
        Some(State::Unschedulable(message)) => ("Unschedulable", message.as_str()),
        _ if pod.is_terminating() => ("Terminating", ""),
        _ => (text(&pod.status().reason), text(&pod.status().message)),
    };
    let first = pod.first_container().map(|it| it.name.as_str());
    let default_container = pod.annotation(DEFAULT_CONTAINER).or(first);
    PodInfo {
        name: pod.name().to_owned(),
        node: pod.node_name().to_owned(),
        state: state(pod, health.as_ref(), &containers).to_string(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        created_unix_ms: unix_ms(&pod.metadata.creation_timestamp),
        volumes: Vec::from_iter(pod.claims().map(|claim| ClaimUsage {
            claim: claim.to_owned(),
            ..ClaimUsage::default()
        })),
        default_container: default_container.unwrap_or_default().to_owned(),
        containers,
    }
}

fn state(pod: &Pod, health: Option<&PodHealth>, containers: &[ContainerInfo]) -> WorkloadState {
    let Some(health) = health else {
        return match text(&pod.status().phase) {
            "Succeeded" => WorkloadState::Completed,
            "Failed" => WorkloadState::Failed,
            _ => WorkloadState::Stopped,
        };
    };
    let will_end = matches!(text(&pod.spec().restart_policy), "Never" | "OnFailure");
    match health.state {
        _ if containers.iter().any(|it| it.crashing) => WorkloadState::Degraded,
        State::Failing(_) => WorkloadState::Degraded,
        State::Ready | State::Running { .. } if will_end => WorkloadState::Running,
        State::Ready | State::Running { ready: true } => WorkloadState::Ready,
        _ if health.age < START_SECONDS => WorkloadState::Starting,
        State::Unschedulable(_) | State::Creating | State::Running { .. } => {
            WorkloadState::Degraded
        }
    }
}

fn container(spec: &Container, status: &ContainerStatus, now: Timestamp) -> ContainerInfo {
    let state = status.state.clone().unwrap_or_default();
    let waiting = state.waiting.unwrap_or_default();
    let exit = current_exit(status).or(previous_exit(status));
    let run = match current_exit(status) {
        Some(_) => RunState::Exited,
        None if is_running(status) => RunState::Running,
        None => RunState::Waiting,
    };
    let is_down = run != RunState::Running && exit.is_some_and(has_crashed);
    let resources = spec.resources.clone().unwrap_or_default();
    ContainerInfo {
        name: spec.name.clone(),
        image: text(&spec.image).to_owned(),
        state: run.to_string(),
        crashing: is_down
            || text(&waiting.reason) == "CrashLoopBackOff"
            || relapse(status, now).is_some(),
        reason: waiting.reason.unwrap_or_default(),
        message: waiting.message.unwrap_or_default(),
        ready: status.ready,
        restarts: status.restart_count.unsigned_abs(),
        started_unix_ms: unix_ms(&state.running.unwrap_or_default().started_at),
        last_exit: exit.map(|exit| ContainerExit {
            code: exit.exit_code,
            reason: text(&exit.reason).to_owned(),
            message: text(&exit.message).to_owned(),
            started_unix_ms: unix_ms(&exit.started_at),
            finished_unix_ms: unix_ms(&exit.finished_at),
        }),
        requests: resources.requests.as_ref().map(amounts),
        limits: resources.limits.as_ref().map(amounts),
        ..ContainerInfo::default()
    }
}

fn amounts(quantities: &BTreeMap<String, Quantity>) -> Resources {
    // The API server writes a fraction of a core with the suffix `m`.
    let millis = |cores: &Quantity| match cores.0.strip_suffix('m') {
        Some(millis) => bytes(millis),
        None => bytes(&cores.0).saturating_mul(1_000),
    };
    Resources {
        cpu_millis: quantities.get("cpu").map(millis),
        memory_bytes: quantities.get("memory").map(|it| bytes(&it.0)),
    }
}
