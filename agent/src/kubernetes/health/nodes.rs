//! Finds the nodes that cannot start pods, from the objects that exist. Each reading also returns how many objects it took.

use super::causes::{explain, read_pods};
use super::pod::FailureKind;
use crate::findings::fatal;
use crate::kubernetes::objects::cloud;
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, NodeCondition, NodeSpec, Pod};
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, Reason, Severity};
use serde::Deserialize;
use std::collections::BTreeMap;

/// The pods that have a node, and no sandbox yet.
const WAITING: &str = "status.phase=Pending,spec.nodeName!=,status.podIP=";
/// Sandboxes fail for a moment while a node's pod network starts, and a new Node waits a moment for its cloud.
const STUCK_SECONDS: i64 = 30;
/// If more nodes than this fail, they share a cause.
const MAX_NODES: usize = 50;

type SlimNode = Slim<Node, NodeSpec, Conditions>;

#[derive(Clone, Debug, Default, Deserialize)]
struct Conditions {
    conditions: Option<Vec<NodeCondition>>,
}

pub async fn pressures(client: &Client) -> Result<(Vec<Finding>, usize), Problem> {
    let nodes = Api::<SlimNode>::all(client.clone())
        .list_cached(&everything())
        .await?;
    let findings = nodes
        .iter()
        .flat_map(|node| [pressure(node), uninitialized(node)]);
    Ok((findings.flatten().collect(), nodes.len()))
}

fn uninitialized(node: &SlimNode) -> Option<Finding> {
    let name = node.name();
    let age = Timestamp::now().duration_since(node.metadata.creation_timestamp.timestamp()?);
    let mut taints = items(&node.spec.taints).iter();
    (taints.any(|it| it.key == cloud::UNINITIALIZED) && age.as_secs() >= STUCK_SECONDS).then(|| {
        fatal(
            CheckName::CloudProvider,
            cloud::uninitialized(name).at(name),
        )
    })
}

/// `None` if the kubelet does not report, which the node's readiness shows.
fn pressure(node: &SlimNode) -> Option<Finding> {
    let name = node.name();
    let of_kind = |kind| {
        items(&node.status.conditions)
            .iter()
            .find(|it| it.type_ == kind)
    };
    let kinds = ["DiskPressure", "MemoryPressure", "PIDPressure"];
    let mut conditions = kinds.into_iter().filter_map(of_kind);
    let Some(condition) = conditions.find(|it| it.status != "False") else {
        return Some(Finding::new(
            CheckName::NodePressure,
            Severity::Ok,
            Some(Problem::new(Code::Ok, "none").at(name)),
        ));
    };
    let problem = Problem::new(Code::NodePressure, format!("{name} has {}, so its kubelet evicts and refuses pods", condition.type_))
        .at(name)
        .because(format!("{}: {}", text(&condition.reason), text(&condition.message)))
        .next("free that resource or enlarge the machine; by default, the kubelet takes pods again five minutes later");
    let reason = (condition.type_ == "DiskPressure").then_some(Reason::DiskPressure);
    let finding = fatal(CheckName::NodePressure, problem).with_reason(reason);
    (condition.status == "True").then_some(finding)
}

/// The nodes on which a pod gets no sandbox, and no later pod has got one.
pub async fn stuck_pods(client: &Client) -> Result<(Vec<Finding>, usize), Problem> {
    let created = |pod: &Pod| {
        pod.metadata
            .creation_timestamp
            .timestamp()
            .map_or(0, Timestamp::as_second)
    };
    let all_pods = Api::<Pod>::all(client.clone());
    let mut waiting = all_pods.list_cached(&everything().fields(WAITING)).await?;
    let mut findings = Vec::new();
    let mut objects = waiting.len();
    waiting.retain(|pod| {
        is_ordinary(pod) && Timestamp::now().as_second() - created(pod) >= STUCK_SECONDS
    });
    waiting.sort_by_key(created);
    let mut by_node = BTreeMap::<String, Vec<Pod>>::new();
    for pod in waiting.into_iter().rev() {
        by_node
            .entry(pod.node_name().to_owned())
            .or_default()
            .push(pod);
    }
    for (node, waiting) in by_node.into_iter().take(MAX_NODES) {
        let pods = read_pods(client, &waiting).await?;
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
        let others = all_pods.list_cached(&on_node(&node)).await?;
        objects += others.len();
        if !others.iter().any(|pod| {
            pod.spec().host_network != Some(true)
                && !text(&pod.status().pod_ip).is_empty()
                && created(pod) > since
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
    pod.spec().runtime_class_name.is_none()
        && !pod.is_terminating()
        && pod.annotation("k8s.v1.cni.cncf.io/networks").is_none()
        && pod.label("quorate.dev/check").is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::health::fixtures::{ago, pod, waiting};
    use crate::kubernetes::testing::{FakeApi, object};
    use serde_json::json;

    #[test]
    fn unknown_pressure_does_not_pass() {
        for (status, expected) in [
            ("True", Some(Severity::Fatal)),
            ("False", Some(Severity::Ok)),
            ("Unknown", None),
        ] {
            let node = json!({"metadata": {}, "status": {"conditions": [{"type": "PIDPressure", "status": status}]}});
            assert_eq!(
                pressure(&object(node)).map(|finding| finding.severity()),
                expected
            );
        }
    }

    #[tokio::test]
    async fn a_failed_sandbox_counts_against_its_node_until_a_later_pod_starts() {
        let fake = FakeApi::start().await;
        let client = fake.kube();
        fake.put(
            &format!("/api/v1/pods?fieldSelector={WAITING}"),
            json!({"items": [pod("a", waiting("ContainerCreating"))]}),
        );
        let event =
            json!({"reason": "FailedCreatePodSandBox", "message": "cni0", "lastTimestamp": ago(1)});
        fake.put(
            "/api/v1/namespaces/kube-system/events?fieldSelector=involvedObject.uid%3Da",
            json!({"items": [event]}),
        );
        let problem = stuck_pods(&client)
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
        fake.put(
            "/api/v1/pods?fieldSelector=spec.nodeName=n1",
            json!({"items": [later]}),
        );
        assert_eq!(stuck_pods(&client).await.unwrap().0, []);
    }
}
