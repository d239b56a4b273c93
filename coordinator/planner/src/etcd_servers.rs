//! Makes API servers follow the members of an external etcd, one control plane at a time.

#[cfg(test)]
mod tests;

use crate::controllers::external_etcd::{is_outdated, is_settled, leaving, servers};
use crate::health;
use crate::model::{Decision, DesiredNode, Formation, Inputs, Step, StepKind, WaitReason};
use crate::rollout::{self, Batch, NodeState, Rollout};
use crate::safety::outage::Outage;

pub fn next(cx: Inputs<'_>) -> Decision {
    // A rotation and a renewal restart control planes themselves.
    if !cx.desired.has_external_etcd()
        || cx.desired.endpoint_rotation().is_some()
        || cx.desired.renewal().is_some()
    {
        return Decision::default();
    }
    rollout::next(&Follow, cx)
}

/// Like [`next`], but an API server that serves keeps running while the operation has taken another control plane out of the load balancers.
pub fn next_beside(cx: Inputs<'_>, operation: &Decision) -> Decision {
    let is_out = |it: &&DesiredNode| operation.out_of_balancers.contains(&it.name);
    let yields = |node: &&DesiredNode| {
        let mut out = cx.desired.control_planes().filter(is_out);
        !Follow.is_broken(cx, node) && out.any(|it| it.name != node.name)
    };
    match due(cx).first().is_some_and(yields) {
        true => Decision::default(),
        false => next(cx),
    }
}

/// The control planes that are to be restarted now. Those that are restarting or down come first.
pub fn due(cx: Inputs<'_>) -> Vec<&DesiredNode> {
    let Inputs { facts, desired, .. } = cx;
    if !desired.has_external_etcd() {
        return Vec::new();
    }
    let wanted = servers(cx);
    let may_disrupt = match desired.removal() {
        Some(_) => leaving(cx).is_some_and(|it| {
            facts.node(&it.name).connected && facts.member(&it.peer_url).is_some()
        }),
        None => is_settled(facts, desired),
    };
    let runs = |node: &DesiredNode| facts.is_running(StepKind::SetEtcdServers, &node.name);
    let mut nodes: Vec<_> = desired
        .control_planes()
        .filter(|it| is_outdated(facts, it, &wanted) && !desired.is_being_removed(&it.name))
        .filter(|it| may_disrupt || runs(it) || is_down(cx, it))
        .collect();
    nodes.sort_by_key(|it| (!runs(it), !is_down(cx, it)));
    nodes
}

/// Adds the restarts to the round's other steps. A node first finishes those, such as taking itself out of its own load balancer.
pub fn add_steps(cx: Inputs<'_>, following: Decision, steps: &mut Vec<Step>) {
    // A control plane's state is unknown for a moment after each of its steps. If backends changed then, the node that is about to
    // restart would return to the load balancers, and leave them again, without end.
    let is_unknown = |node: &DesiredNode| cx.facts.node(&node.name).is_unreported();
    // An update puts one node back and takes the next one out with a single change, once the first has reported.
    let restarts = cx.facts.formation == Formation::ApiFormed || cx.desired.update.begun;
    if restarts && cx.desired.control_planes().any(is_unknown) {
        steps.retain(|it| {
            !matches!(
                it,
                Step::ConfigureBalancer { .. } | Step::ConfigureLocalProxy { .. }
            )
        });
    }
    for restart in following.steps {
        let occupies =
            |it: &Step| it.kind().properties().occupies_node && it.subject() == restart.subject();
        if !steps.iter().any(occupies) {
            steps.push(restart);
        }
    }
}

fn is_down(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    health::serves(cx.facts, cx.desired, node) == Some(false)
}

struct Follow;

impl Rollout for Follow {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        rollout::one_at_a_time(due(cx))
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        match cx.facts.failed(&node.name) {
            Some(_) => NodeState::Skipped(WaitReason::EtcdServersOutdated(node.name.clone())),
            None => NodeState::Pending,
        }
    }

    fn outage(&self, _: Inputs<'_>, _: &DesiredNode) -> Option<Outage> {
        Some(Outage::ApiRestart)
    }

    fn is_broken(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        cx.facts.is_running(StepKind::SetEtcdServers, &node.name) || is_down(cx, node)
    }

    fn checks_storage(&self, _: Inputs<'_>, _: &DesiredNode) -> bool {
        false
    }

    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        health::api_member_where(cx.facts, cx.desired, |it| *it != node.name).is_some()
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let node = node.name.clone();
        Some(match cx.facts.busy(&node) {
            true => Decision::wait([WaitReason::StepRunning(node)]),
            false => rollout::attempt(cx, vec![Step::SetEtcdServers { node }]),
        })
    }
}
