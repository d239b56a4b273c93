//! Evaluates label selectors, node affinity and tolerations as Kubernetes does. Pure.

use super::prelude::*;
use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::{Selector, SelectorExt};
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// Whether a budget covers a pod of its namespace. An empty selector matches every pod, and a missing or invalid one matches none.
pub fn covers(budget: &PodDisruptionBudget, labels: &Labels) -> bool {
    let selector = budget.spec().selector.clone().map(Selector::try_from);
    matches!(selector, Some(Ok(it)) if it.matches(labels))
}

/// Whether the node selector and the required node affinity of a pod allow this node. Terms that match fields count as unmet.
pub fn selects_node(pod: &PodSpec, node: &Node) -> bool {
    let labels = node.labels();
    let is_met = |term: &NodeSelectorTerm| {
        let mut expressions = items(&term.match_expressions).iter();
        items(&term.match_fields).is_empty() && expressions.all(|it| holds(it, labels))
    };
    let required = pod.affinity.as_ref().and_then(|it| {
        it.node_affinity
            .as_ref()?
            .required_during_scheduling_ignored_during_execution
            .as_ref()
    });
    let mut wanted = pod.node_selector.iter().flatten();
    wanted.all(|(key, value)| labels.get(key) == Some(value))
        && required.is_none_or(|it| it.node_selector_terms.iter().any(is_met))
}

/// `tolerationSeconds` is left to Kubernetes to enforce.
pub fn tolerates(pod: &PodSpec, taint: &Taint) -> bool {
    items(&pod.tolerations).iter().any(|it| {
        let exists = text(&it.operator) == "Exists";
        let key = text(&it.key);
        (key == taint.key || (exists && key.is_empty()))
            && [taint.effect.as_str(), ""].contains(&text(&it.effect))
            && (exists || text(&it.value) == text(&taint.value))
    })
}

fn holds(requirement: &NodeSelectorRequirement, labels: &Labels) -> bool {
    let value = labels.get(&requirement.key);
    let listed = value.is_some_and(|it| items(&requirement.values).contains(it));
    match requirement.operator.as_str() {
        "In" => listed,
        "NotIn" => !listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        _ => false,
    }
}
