//! Updates the reachable control planes, one at a time and only while the others serve.

use crate::health::{reachable, sans};
use crate::model::{Decision, DesiredNode, DesiredState, Facts, Inputs, NodeName, Step};
use crate::rollout::{self, Batch, NodeState, Rollout};

pub struct Update {
    /// Whether the node is up to date, or `None` if that is unknown.
    pub is_current: fn(&Facts, &DesiredState, &DesiredNode) -> Option<bool>,
    pub step: fn(NodeName) -> Step,
}

impl Rollout for Update {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        rollout::one_at_a_time(reachable::control_planes(cx.facts, cx.desired))
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        NodeState::of(node, (self.is_current)(cx.facts, cx.desired, node))
    }

    fn act(&self, _: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        Some(Decision::run([(self.step)(node.name.clone())]))
    }
}

/// Updates the SANs of the serving certificates, as agents observe them in TLS handshakes.
pub fn update_sans(cx: Inputs<'_>) -> Decision {
    let update = Update {
        is_current: sans::is_current,
        step: |node| Step::SetSans { node },
    };
    rollout::next(&update, cx)
}
