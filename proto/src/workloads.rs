//! Reads the states and totals of an application's workloads. A state from another release is unknown.

use crate::v1::{
    ContainerExit, ContainerInfo, ContainerRef, PodInfo, Resources, RunState, WorkloadInfo,
    WorkloadList, WorkloadState,
};
use std::fmt;

impl WorkloadList {
    /// Marks the pods on these nodes as unknown, because Kubernetes keeps showing what a lost kubelet has last reported.
    pub fn doubt_nodes(&mut self, is_lost: impl Fn(&str) -> bool) {
        for workload in &mut self.workloads {
            let lost = workload.pods.iter_mut();
            for pod in lost.filter(|pod| is_lost(&pod.node) && !pod.has_finished()) {
                if pod.state() == WorkloadState::Ready {
                    workload.ready = workload.ready.saturating_sub(1);
                }
                // A pod that is being deleted has been replaced, so its workload does not depend on it.
                let was_needed = pod.state() != WorkloadState::Stopped;
                if was_needed && workload.state != WorkloadState::Degraded.to_string() {
                    workload.state = WorkloadState::Unknown.to_string();
                }
                pod.state = WorkloadState::Unknown.to_string();
                let containers = pod.containers.iter_mut();
                for container in containers.filter(|it| !it.has_completed()) {
                    container.crashing = false;
                    container.state = RunState::Unknown.to_string();
                    container.ready = false;
                }
            }
        }
    }

    /// The texts that may quote a program's output or a setting.
    pub fn messages_mut(&mut self) -> Vec<&mut String> {
        let mut messages = Vec::from_iter(self.events.iter_mut().map(|it| &mut it.message));
        for workload in &mut self.workloads {
            messages.push(&mut workload.message);
            for pod in &mut workload.pods {
                messages.push(&mut pod.message);
                for container in &mut pod.containers {
                    messages.push(&mut container.message);
                    messages.extend(container.last_exit.as_mut().map(|it| &mut it.message));
                }
            }
        }
        messages
    }
}

impl WorkloadInfo {
    pub fn state(&self) -> WorkloadState {
        self.state.parse().unwrap_or(WorkloadState::Unknown)
    }

    /// `NAMESPACE/KIND/NAME`, which no other workload has.
    pub fn full_name(&self) -> String {
        let kind = self.kind.to_lowercase();
        format!("{}/{kind}/{}", self.namespace, self.name)
    }

    pub fn containers(&self) -> impl Iterator<Item = &ContainerInfo> {
        self.pods.iter().flat_map(|pod| &pod.containers)
    }

    pub fn restarts(&self) -> u64 {
        self.containers().map(|it| u64::from(it.restarts)).sum()
    }
}

impl PodInfo {
    pub fn state(&self) -> WorkloadState {
        self.state.parse().unwrap_or(WorkloadState::Unknown)
    }

    pub fn has_finished(&self) -> bool {
        matches!(
            self.state(),
            WorkloadState::Completed | WorkloadState::Failed
        )
    }
}

impl ContainerInfo {
    pub fn state(&self) -> RunState {
        self.state.parse().unwrap_or(RunState::Unknown)
    }

    pub fn has_started(&self) -> bool {
        self.started_unix_ms != 0 || self.last_exit.is_some() || self.restarts > 0
    }

    pub fn has_completed(&self) -> bool {
        let has_succeeded = self.last_exit.as_ref().is_some_and(|it| it.code == 0);
        self.state() == RunState::Exited && has_succeeded
    }

    /// Whether it has run before the run that is in progress or awaited.
    pub fn has_previous_run(&self) -> bool {
        let has_failed = self.last_exit.as_ref().is_some_and(|it| it.code != 0);
        self.restarts > 0 || has_failed
    }

    pub fn used(&self) -> Resources {
        self.usage.unwrap_or_default()
    }

    pub fn limit(&self) -> Resources {
        self.limits.unwrap_or_default()
    }
}

impl ContainerExit {
    pub fn is_out_of_memory(&self) -> bool {
        self.reason == "OOMKilled"
    }
}

impl fmt::Display for ContainerExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "exit code {}", self.code)?;
        match self.reason.as_str() {
            "" | "Error" | "Completed" => Ok(()),
            reason => write!(f, " ({reason})"),
        }
    }
}

impl fmt::Display for ContainerRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ContainerRef {
            namespace,
            pod,
            name,
        } = self;
        write!(f, "container {name} of pod {namespace}/{pod}")
    }
}
