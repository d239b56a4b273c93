//! Finds the pods and disruption budgets that would hold up the drain of a node that returns to service.

use super::objects::pods::has_controller;
use crate::findings::{fatal, ok, warning};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use std::collections::BTreeSet;

/// Bounds the pods that a message names.
const NAMED: usize = 20;

pub async fn check(client: &Client, nodes: &[String]) -> Result<Vec<Finding>, Problem> {
    let mut unmanaged = Vec::new();
    let mut namespaces = BTreeSet::new();
    // The list of all pods may be too large for one answer.
    for node in nodes {
        let pods = Api::<Pod>::all(client.clone())
            .list_cached(&on_node(node))
            .await?;
        unmanaged.extend(without_controller(&pods));
        namespaces.extend(pods.iter().map(|it| it.namespace_name().to_owned()));
    }
    let all = all_of::<PodDisruptionBudget>(client).await?;
    let concerned = all
        .iter()
        .filter(|it| namespaces.contains(it.namespace_name()));
    let pods = match unmanaged_pods(&unmanaged) {
        Some(problem) => fatal(CheckName::UnmanagedPods, problem),
        None => ok(CheckName::UnmanagedPods, "every pod has a controller"),
    };
    Ok(vec![budgets(concerned), pods])
}

/// The names of the budgets that allow no eviction although all of their pods are healthy.
pub fn blocking<'a>(all: impl Iterator<Item = &'a PodDisruptionBudget>) -> Vec<String> {
    let blocks = |it: &&PodDisruptionBudget| {
        it.status().expected_pods > 0 && it.status().desired_healthy >= it.status().expected_pods
    };
    all.filter(blocks).map(|it| it.qualified_name()).collect()
}

/// A blocking budget is only a warning: storage and database operators keep such budgets, and relax them when they see the cordon.
fn budgets<'a>(all: impl Iterator<Item = &'a PodDisruptionBudget>) -> Finding {
    let names = blocking(all);
    if names.is_empty() {
        return ok(
            CheckName::DisruptionBudgets,
            "every disruption budget can be met",
        );
    }
    let what = format!(
        "these PodDisruptionBudgets allow no eviction now: {}",
        names.join(", ")
    );
    let next = "a drain waits up to rollout.drainTimeout for them; unless an operator relaxes them once the node is cordoned, add replicas or relax them yourself";
    warning(
        CheckName::DisruptionBudgets,
        Problem::new(Code::DrainBlocked, what).next(next),
    )
}

/// The controller that would replace a running pod. One that runs to completion would lose its work, and a static pod belongs to its Node.
pub fn restarter(pod: &Pod) -> Option<&OwnerReference> {
    let mut owners = pod.owner_references().iter();
    let owner = owners.find(|owner| owner.controller == Some(true) && owner.kind != "Node");
    let runs_to_completion = matches!(text(&pod.spec().restart_policy), "OnFailure" | "Never");
    owner.filter(|_| !pod.has_finished() && !runs_to_completion)
}

pub fn is_daemon(pod: &Pod) -> bool {
    restarter(pod).is_some_and(|owner| owner.kind == "DaemonSet")
}

pub fn serves(pod: &Pod) -> bool {
    pod.is_ready() && !pod.is_terminating()
}

/// The pods that a drain would lose for good, because nothing recreates them.
pub fn without_controller(pods: &[Pod]) -> impl Iterator<Item = String> {
    let lost = pods
        .iter()
        .filter(|it| !it.has_finished() && !has_controller(it));
    lost.map(|it| it.qualified_name())
}

pub fn unmanaged_pods(names: &[String]) -> Option<Problem> {
    let (namespace, name) = names.first()?.split_once('/')?;
    let what = format!(
        "a drain stops at pods that no controller would recreate: {}",
        names[..names.len().min(NAMED)].join(", ")
    );
    let next = format!(
        "delete them (kubectl delete pod -n {namespace} {name}), or set rollout.forceDrain to have them deleted"
    );
    Some(Problem::new(Code::DrainBlocked, what).next(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use quorate_proto::v1::Severity;

    #[test]
    fn a_budget_that_needs_all_of_its_pods_is_a_warning_that_advises_no_force() {
        for (expected, desired, severity) in [
            (1, 1, Severity::Warning),
            (2, 1, Severity::Ok),
            (0, 1, Severity::Ok),
        ] {
            let budget = serde_json::json!({"status": {"expectedPods": expected, "desiredHealthy": desired}});
            let found = budgets([&testing::object(budget)].into_iter());
            assert_eq!(found.severity(), severity);
            assert!(!format!("{found:?}").contains("forceDrain"));
        }
    }

    #[test]
    fn only_running_pods_without_a_controller_are_lost_in_a_drain() {
        let pod = |name: &str, phase: &str, controller: bool| {
            let owners = [serde_json::json!({"controller": controller})];
            serde_json::json!({"metadata": {"namespace": "a", "name": name, "ownerReferences": owners}, "status": {"phase": phase}})
        };
        let pods = [
            pod("bare", "Running", false),
            pod("ended", "Succeeded", false),
            pod("owned", "Running", true),
        ];
        let list = pods.map(testing::object::<Pod>);
        assert_eq!(Vec::from_iter(without_controller(&list)), ["a/bare"]);
        let advice = unmanaged_pods(&["a/bare".to_owned()]).unwrap().next;
        assert!(advice.contains("kubectl delete pod -n a bare"));
    }
}
