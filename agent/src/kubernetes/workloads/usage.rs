//! What pods use, from the Summary API of their kubelets. The API server forwards the calls, so no metrics server is needed.

use crate::kubernetes::calls::read_path;
use crate::kubernetes::prelude::*;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::v1::{PodInfo, Resources, RunState, WorkloadList};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// The kubelets are asked at the same time, so a machine that is down delays the list by this much at most.
const KUBELET_TIMEOUT: Duration = Duration::from_secs(2);
/// The usage on further nodes stays unknown, because each answer takes memory.
const MAX_NODES: usize = 32;
const NANOS_PER_MILLI: u64 = 1_000_000;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Summary {
    pods: Option<Vec<PodStats>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodStats {
    pod_ref: Reference,
    containers: Option<Vec<ContainerStats>>,
    volume: Option<Vec<VolumeStats>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reference {
    namespace: String,
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContainerStats {
    name: String,
    cpu: Figures,
    memory: Figures,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Figures {
    usage_nano_cores: Option<u64>,
    working_set_bytes: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct VolumeStats {
    pvc_ref: Reference,
    used_bytes: Option<u64>,
    capacity_bytes: Option<u64>,
}

enum Answer {
    Measured(Summary),
    Silent,
    /// Kubernetes has stopped hearing from the kubelet.
    Lost,
}

pub async fn measure(client: &Client, list: &mut WorkloadList) {
    let pods = list.workloads.iter().flat_map(|workload| &workload.pods);
    let placed = pods.filter(|pod| !pod.node.is_empty() && !pod.has_finished());
    let nodes = Vec::from_iter(BTreeSet::from_iter(placed.map(|pod| pod.node.clone())));
    let mut asked = Vec::new();
    for node in nodes.iter().take(MAX_NODES) {
        asked.push(timeout(KUBELET_TIMEOUT, ask(client, node)));
    }
    let answers = join_all(asked).await;
    for (node, answer) in nodes.iter().zip(answers) {
        match answer.unwrap_or(Answer::Silent) {
            Answer::Measured(summary) => add(list, node, &summary),
            Answer::Silent => list.unmeasured_nodes.push(node.clone()),
            Answer::Lost => {
                list.unmeasured_nodes.push(node.clone());
                list.doubt_nodes(|it| it == node);
            }
        }
    }
    (list.unmeasured_nodes).extend(nodes.into_iter().skip(MAX_NODES));
}

async fn ask(client: &Client, node: &str) -> Answer {
    let object = Api::<Node>::all(client.clone()).find_cached(node).await;
    let is_lost = |it: &Node| {
        it.condition("Ready")
            .is_some_and(|it| it.status == "Unknown")
    };
    if object.is_ok_and(|object| object.as_ref().is_some_and(is_lost)) {
        return Answer::Lost;
    }
    let path = format!("/api/v1/nodes/{node}/proxy/stats/summary");
    match read_path(client, &path).await {
        Ok(Some(summary)) => Answer::Measured(summary),
        Ok(None) | Err(_) => Answer::Silent,
    }
}

fn add(list: &mut WorkloadList, node: &str, summary: &Summary) {
    for workload in &mut list.workloads {
        for pod in workload.pods.iter_mut().filter(|pod| pod.node == node) {
            let stats = items(&summary.pods).iter().find(|it| {
                it.pod_ref.namespace == workload.namespace && it.pod_ref.name == pod.name
            });
            if let Some(stats) = stats {
                add_to_pod(pod, stats);
            }
        }
    }
}

fn add_to_pod(pod: &mut PodInfo, stats: &PodStats) {
    // A kubelet keeps the last figures of a container that has exited.
    let containers = pod.containers.iter_mut();
    for container in containers.filter(|it| it.state() == RunState::Running) {
        let mut all = items(&stats.containers).iter();
        container.usage = all
            .find(|it| it.name == container.name)
            .map(|it| Resources {
                cpu_millis: (it.cpu.usage_nano_cores).map(|nanos| nanos.div_ceil(NANOS_PER_MILLI)),
                // No process runs in no memory, so 0 means that it was not measured yet.
                memory_bytes: it.memory.working_set_bytes.filter(|bytes| *bytes > 0),
            });
    }
    for volume in &mut pod.volumes {
        let mut all = items(&stats.volume).iter();
        if let Some(measured) = all.find(|it| it.pvc_ref.name == volume.claim) {
            volume.used_bytes = measured.used_bytes;
            volume.size_bytes = measured.capacity_bytes;
        }
    }
}
