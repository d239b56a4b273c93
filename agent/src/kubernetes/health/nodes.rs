//! Finds the nodes that cannot start pods, from the objects that exist. Each reading also returns how many objects it took.

use super::pod::FailureKind;
use super::workload::{explain, read_pods};
use crate::findings::fatal;
use crate::kubernetes::api::{Api, cached};
use crate::kubernetes::objects::cloud;
use crate::kubernetes::objects::nodes::{NODES, pods_path};
use crate::kubernetes::types::{ConditionStatus, ConditionType, Node, Pod};
use jiff::Timestamp;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, Reason, Severity};
use std::collections::BTreeMap;

/// The pods that have a node, and no sandbox yet.
const WAITING: &str =
    "/api/v1/pods?fieldSelector=status.phase%3DPending,spec.nodeName%21%3D,status.podIP%3D";
/// Sandboxes fail for a moment while a node's pod network starts, and a new Node waits a moment for its cloud.
const STUCK_SECONDS: i64 = 30;
/// If more nodes than this fail, they share a cause.
const MAX_NODES: usize = 50;

pub async fn pressures(api: &mut Api) -> Result<(Vec<Finding>, usize), Problem> {
    let nodes: Vec<Node> = api.list(&cached(NODES)).await?;
    let findings = nodes
        .iter()
        .flat_map(|node| [pressure(node), uninitialized(node)]);
    Ok((findings.flatten().collect(), nodes.len()))
}

fn uninitialized(node: &Node) -> Option<Finding> {
    let name = &node.metadata.name;
    let age = Timestamp::now().duration_since(node.metadata.creation_timestamp?);
    (cloud::is_uninitialized(node) && age.as_secs() >= STUCK_SECONDS).then(|| {
        fatal(
            CheckName::CloudProvider,
            cloud::uninitialized(name).at(name),
        )
    })
}

/// `None` if the kubelet does not report, which the node's readiness shows.
fn pressure(node: &Node) -> Option<Finding> {
    let name = &node.metadata.name;
    let kinds = [
        ConditionType::DiskPressure,
        ConditionType::MemoryPressure,
        ConditionType::PIDPressure,
    ];
    let all = Vec::from_iter(
        kinds
            .into_iter()
            .filter_map(|kind| node.status.conditions.get(kind)),
    );
    let Some(condition) = all
        .iter()
        .find(|condition| condition.status != ConditionStatus::False)
    else {
        return Some(Finding::new(
            CheckName::NodePressure,
            Severity::Ok,
            Some(Problem::new(Code::Ok, "none").at(name)),
        ));
    };
    let problem = Problem::new(Code::NodePressure, format!("{name} has {:?}, so its kubelet evicts and refuses pods", condition.r#type))
        .at(name)
        .because(format!("{}: {}", condition.reason, condition.message))
        .next("free that resource or enlarge the machine; by default, the kubelet takes pods again five minutes later");
    let reason = (condition.r#type == ConditionType::DiskPressure).then_some(Reason::DiskPressure);
    let finding = fatal(CheckName::NodePressure, problem).with_reason(reason);
    (condition.status == ConditionStatus::True).then_some(finding)
}

/// The nodes on which a pod gets no sandbox, and no later pod has got one.
pub async fn stuck_pods(api: &mut Api) -> Result<(Vec<Finding>, usize), Problem> {
    let created = |pod: &Pod| {
        pod.metadata
            .creation_timestamp
            .map_or(0, Timestamp::as_second)
    };
    let mut waiting: Vec<Pod> = api.list(&cached(WAITING)).await?;
    let mut findings = Vec::new();
    let mut objects = waiting.len();
    waiting.retain(|pod| {
        is_ordinary(pod) && Timestamp::now().as_second() - created(pod) >= STUCK_SECONDS
    });
    waiting.sort_by_key(created);
    let mut by_node = BTreeMap::<String, Vec<Pod>>::new();
    for pod in waiting.into_iter().rev() {
        by_node
            .entry(pod.spec.node_name.clone())
            .or_default()
            .push(pod);
    }
    for (node, waiting) in by_node.into_iter().take(MAX_NODES) {
        let pods = read_pods(api, &waiting).await?;
        let failed = pods.iter().zip(&waiting).find_map(|(pod, object)| {
            let failure = pod
                .failure()
                .filter(|failure| failure.kind == FailureKind::Sandbox)?;
            Some((
                explain(pod, failure, &[], &Secrets::default()),
                created(object),
            ))
        });
        let Some((problem, since)) = failed else {
            continue;
        };
        let others: Vec<Pod> = api.list(&cached(&pods_path(&node))).await?;
        objects += others.len();
        if !others.iter().any(|pod| {
            !pod.spec.host_network && !pod.status.pod_ip.is_empty() && created(pod) > since
        }) {
            findings.push(fatal(
                CheckName::PodStart,
                problem.next("quorate check tries a pod of its own on the node"),
            ));
        }
    }
    Ok((findings, objects))
}

/// A pod with its own runtime or networks can fail on a healthy node, and a check judges its own pods.
fn is_ordinary(pod: &Pod) -> bool {
    pod.spec.runtime_class_name.is_none()
        && !pod.metadata.is_terminating()
        && pod
            .metadata
            .annotations
            .get("k8s.v1.cni.cncf.io/networks")
            .is_none()
        && pod.metadata.labels.get("quorate.dev/check").is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::health::fixtures::{ago, pod, waiting};
    use crate::kubernetes::testing::FakeApi;
    use serde_json::json;

    #[test]
    fn unknown_pressure_does_not_pass() {
        for (status, expected) in [
            ("True", Some(Severity::Fatal)),
            ("False", Some(Severity::Ok)),
            ("Unknown", None),
        ] {
            let node =
                json!({"status": {"conditions": [{"type": "PIDPressure", "status": status}]}});
            assert_eq!(
                pressure(&node.into()).map(|finding| finding.severity()),
                expected
            );
        }
    }

    #[tokio::test]
    async fn a_failed_sandbox_counts_against_its_node_until_a_later_pod_starts() {
        let fake = FakeApi::start().await;
        let mut api = fake.client();
        fake.put(
            WAITING,
            json!({"items": [pod("a", waiting("ContainerCreating"))]}),
        );
        let event =
            json!({"reason": "FailedCreatePodSandBox", "message": "cni0", "lastTimestamp": ago(1)});
        fake.put(
            "/api/v1/namespaces/kube-system/events?fieldSelector=involvedObject.uid%3Da",
            json!({"items": [event]}),
        );
        let problem = stuck_pods(&mut api)
            .await
            .unwrap()
            .0
            .remove(0)
            .problem
            .unwrap();
        assert_eq!(
            [problem.r#where, problem.cause],
            ["n1", "FailedCreatePodSandBox: cni0"]
        );

        let later =
            json!({"metadata": {"creationTimestamp": ago(5)}, "status": {"podIP": "10.0.0.1"}});
        fake.put(&pods_path("n1"), json!({"items": [later]}));
        assert_eq!(stuck_pods(&mut api).await.unwrap().0, []);
    }
}
