//! Evaluates label selectors, node affinity and tolerations as Kubernetes does. Pure.

use super::types::{Budget, Node, Operator, PodSpec, Requirement, Selector, Taint};
use crate::json::StringMap;

/// Whether a budget covers a pod of its namespace. An empty selector matches every pod, and a missing one matches none.
pub fn covers(budget: &Budget, labels: &StringMap) -> bool {
    let selector = budget.spec.selector.as_ref();
    selector.is_some_and(|it| selects(it, labels))
}

/// Whether the node selector and the required node affinity of a pod allow this node. Terms that match fields count as unmet.
pub fn selects_node(pod: &PodSpec, node: &Node) -> bool {
    let labels = &node.metadata.labels;
    let affinity = &pod.affinity.node_affinity;
    let required = affinity
        .required_during_scheduling_ignored_during_execution
        .as_ref();
    let is_met = |term: &Selector| term.match_fields.is_empty() && selects(term, labels);
    has_labels(&pod.node_selector, labels)
        && required.is_none_or(|it| it.node_selector_terms.iter().any(is_met))
}

/// `tolerationSeconds` is left to Kubernetes to enforce.
pub fn tolerates(pod: &PodSpec, taint: &Taint) -> bool {
    pod.tolerations.iter().any(|it| {
        let exists = it.operator == Operator::Exists;
        (it.key == taint.key || (exists && it.key.is_empty()))
            && (it.effect == taint.effect || it.effect.is_empty())
            && (exists || it.value == taint.value)
    })
}

fn selects(selector: &Selector, labels: &StringMap) -> bool {
    let mut expressions = selector.match_expressions.iter();
    has_labels(&selector.match_labels, labels) && expressions.all(|it| holds(it, labels))
}

fn has_labels(wanted: &StringMap, labels: &StringMap) -> bool {
    wanted
        .0
        .iter()
        .all(|(key, value)| labels.get(key) == Some(value))
}

fn holds(requirement: &Requirement, labels: &StringMap) -> bool {
    let value = labels.0.get(&requirement.key);
    let listed = value.is_some_and(|it| requirement.values.contains(it));
    match requirement.operator {
        Operator::In => listed,
        Operator::NotIn => !listed,
        Operator::Exists => value.is_some(),
        Operator::DoesNotExist => value.is_none(),
        Operator::Other => false,
    }
}
