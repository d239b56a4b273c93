//! Waits until every reachable node of an adopted cluster has recorded that it belongs to the cluster. Unlike an apply, it does not wait
//! for the cluster to be healthy.
//!
//! The node controller sends the orders, because a node may be enrolled or return long after this operation has ended.

use super::{Operation, Planned};
use crate::model::{Adoption, Advance, Decision, DesiredNode, Inputs, Outcome};

impl Operation for Adoption {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let is_awaited = |node: &DesiredNode| {
            let known = cx.facts.node(&node.name);
            let is_left =
                known.markers.known().is_none() || cx.facts.unadopted.contains(&node.name);
            is_left && (known.connected || known.may_reconnect(cx.now))
        };
        Decision {
            advance: (!cx.desired.nodes.iter().any(is_awaited)).then_some(Advance::Complete),
            ..Decision::default()
        }
    }

    fn outcome(&self, _: Inputs<'_>, _: Planned<'_>) -> Option<Outcome> {
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::model::*;
    use crate::round;
    use crate::testing::*;

    /// One control plane that has been adopted, and a worker that has not.
    fn being_adopted() -> (Facts, DesiredState, NodeName) {
        let mut facts = healthy(1);
        let mut desired = kubeadm(1);
        desired.nodes.push(worker(2));
        let node = desired.nodes[1].name.clone();
        facts.unadopted.insert(node.clone());
        (facts, desired, node)
    }

    #[test]
    fn a_node_of_an_adopted_cluster_is_never_installed_or_joined() {
        let (mut facts, desired, node) = being_adopted();
        facts.nodes.insert(node.clone(), fresh_node());
        let steps = round::next(&facts, &desired, NOW).steps;
        assert_eq!(steps, [Step::Adopt { node }]);
    }

    #[test]
    fn only_an_adopted_cluster_settles_without_an_agent() {
        let (mut facts, desired, _) = being_adopted();
        assert_eq!(outcome(&facts, &desired), Outcome::Settled);
        facts.unadopted.clear();
        assert_eq!(outcome(&facts, &desired), Outcome::Working);
    }

    #[test]
    fn the_operation_waits_only_for_nodes_that_may_answer() {
        let (mut facts, mut desired, node) = being_adopted();
        desired.operation = Some(ActiveOperation::Adoption(Adoption {}));
        let is_complete =
            |facts: &Facts, now| round::next(facts, &desired, now).operation.is_complete();
        assert!(is_complete(&facts, NOW), "it has no agent");
        facts.nodes.insert(node.clone(), fresh_node());
        assert!(!is_complete(&facts, NOW));
        let known = node_mut(&mut facts, &node.0);
        (known.connected, known.last_seen) = (false, NOW);
        assert!(!is_complete(&facts, NOW), "it may reconnect");
        assert!(is_complete(&facts, NOW.plus(RECONNECT_WITHIN_MS)));
    }
}
