//! Words for what an application's workloads use and how they fail. What was not measured is unknown, and never 0.

use super::names::named;
use super::units::bytes;
use quorate_proto::v1::{ContainerInfo, Crash, PodInfo, RunState, WorkloadInfo, WorkloadList};

const UNKNOWN: &str = "unknown";

/// `0.25` for a quarter of a core. It is empty if no container runs.
pub fn cpu<'a>(containers: impl IntoIterator<Item = &'a ContainerInfo>) -> String {
    let running = running(containers);
    match total(&running, |it| it.used().cpu_millis) {
        _ if running.is_empty() => String::new(),
        Some(1..10) => "<0.01".to_owned(),
        Some(millis) => format!("{:.2}", millis as f64 / 1_000.0),
        None => UNKNOWN.to_owned(),
    }
}

/// `12 MiB of 64 MiB`, or `12 MiB` unless each container has a limit. It is empty if no container runs.
pub fn memory<'a>(containers: impl IntoIterator<Item = &'a ContainerInfo>) -> String {
    let running = running(containers);
    if running.is_empty() {
        return String::new();
    }
    let used = total(&running, |it| it.used().memory_bytes);
    used_of(used, total(&running, |it| it.limit().memory_bytes))
}

/// `data: 1 GiB of 8 GiB` for each claim, once.
pub fn volumes<'a>(pods: impl IntoIterator<Item = &'a PodInfo>) -> Vec<String> {
    let unfinished = pods.into_iter().filter(|pod| !pod.has_finished());
    let mut all = Vec::from_iter(unfinished.flat_map(|pod| &pod.volumes));
    all.sort_by_key(|it| (it.claim.clone(), it.used_bytes.is_none()));
    all.dedup_by(|a, b| a.claim == b.claim);
    let all = all.into_iter();
    Vec::from_iter(all.map(|it| format!("{}: {}", it.claim, used_of(it.used_bytes, it.size_bytes))))
}

/// `2 of 3`. It is empty for a workload that needs no pod now.
pub fn ready(workload: &WorkloadInfo) -> String {
    match workload.desired {
        0 => String::new(),
        desired => format!("{} of {desired}", workload.ready),
    }
}

/// What the container does, with the reason why it waits.
pub fn run_state(container: &ContainerInfo) -> String {
    match container.state() {
        RunState::Waiting if !container.reason.is_empty() => {
            format!("waiting ({})", container.reason)
        }
        RunState::Running if !container.ready && !container.init => "running, not ready".to_owned(),
        RunState::Waiting | RunState::Running | RunState::Exited | RunState::Unknown => {
            container.state().to_string()
        }
    }
}

/// How the container has last ended. It is empty if it never has.
pub fn last_exit(container: &ContainerInfo) -> String {
    let Some(exit) = &container.last_exit else {
        return String::new();
    };
    match container.limit().memory_bytes {
        Some(limit) if exit.is_out_of_memory() => {
            format!("{exit}, with a memory limit of {}", bytes(limit))
        }
        Some(_) | None => exit.to_string(),
    }
}

/// One line that names the container, its machine and its last exit.
pub fn crash(crash: &Crash) -> String {
    let container = crash.container.clone().unwrap_or_default();
    let state = crash.state.clone().unwrap_or_default();
    let restarts = match state.restarts {
        0 => String::new(),
        1 => "restarted once, and last ".to_owned(),
        many => format!("restarted {many} times, and last "),
    };
    format!(
        "{container} on {} has {restarts}ended with {}",
        crash.node,
        last_exit(&state)
    )
}

/// A sentence for each thing that the list lacks.
pub fn gaps(list: &WorkloadList) -> Vec<String> {
    let mut gaps = Vec::new();
    if !list.unmeasured_nodes.is_empty() {
        let nodes = named(&list.unmeasured_nodes);
        gaps.push(format!(
            "CPU and memory are unknown on {nodes}, where the kubelet has not answered."
        ));
    }
    if list.truncated {
        gaps.push("Some workloads or pods are left out, because there are too many.".to_owned());
    }
    gaps
}

/// A container on a lost machine may be running.
fn running<'a>(containers: impl IntoIterator<Item = &'a ContainerInfo>) -> Vec<&'a ContainerInfo> {
    let may_run = |it: &&ContainerInfo| matches!(it.state(), RunState::Running | RunState::Unknown);
    Vec::from_iter(containers.into_iter().filter(may_run))
}

fn total(all: &[&ContainerInfo], amount: impl Fn(&ContainerInfo) -> Option<u64>) -> Option<u64> {
    (all.iter()).try_fold(0_u64, |sum, it| Some(sum.saturating_add(amount(it)?)))
}

fn used_of(used: Option<u64>, size: Option<u64>) -> String {
    let used = used.map_or(UNKNOWN.to_owned(), bytes);
    match size {
        Some(size) => format!("{used} of {}", bytes(size)),
        None => used,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Resources;

    fn container(state: RunState, used: Option<u64>, limit: Option<u64>) -> ContainerInfo {
        let amounts = |mib: u64| Resources {
            cpu_millis: Some(mib * 10),
            memory_bytes: Some(mib << 20),
        };
        ContainerInfo {
            state: state.to_string(),
            usage: used.map(amounts),
            limits: limit.map(amounts),
            ..ContainerInfo::default()
        }
    }

    #[test]
    fn a_total_needs_a_figure_of_each_running_container() {
        let limited = container(RunState::Running, Some(12), Some(64));
        for (other, expected) in [
            (
                container(RunState::Exited, None, None),
                ["0.12", "12 MiB of 64 MiB"],
            ),
            (
                container(RunState::Running, Some(3), None),
                ["0.15", "15 MiB"],
            ),
            (
                container(RunState::Unknown, None, Some(1)),
                ["unknown", "unknown of 65 MiB"],
            ),
        ] {
            assert_eq!(
                [cpu([&limited, &other]), memory([&limited, &other])],
                expected
            );
        }
        assert_eq!(memory([&container(RunState::Waiting, None, Some(1))]), "");
    }
}
