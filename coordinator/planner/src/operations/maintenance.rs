//! Reboots, drains or uncordons nodes, or upgrades their agents, one batch after the other.
//!
//! ```text
//!   out of the load balancers ─> drain ─> transfer etcd leadership ─> reboot ─> healthy ─> back in the load balancers ─> uncordon
//! ```

use super::{Operation, Planned};
use crate::health::{self, serves};
use crate::model::MaintenanceStage::{AgentInstalled, Drained, Pending, Rebooting, Uncordoned};
use crate::model::{
    Advance, Decision, DesiredNode, DesiredState, Distribution, Facts, Inputs, MaintainedNode,
    Maintenance, MaintenanceStage, NodeMaintenance, NodeName, Outcome, Step, VirtualIpState,
    WaitReason,
};
use crate::progress::Progress;
use crate::rollout::{self, Backend, Batch, NodeState, Rollout, attempt};
use crate::safety::{self, quorum};
use std::collections::BTreeMap;

impl Operation for NodeMaintenance {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let mut decision = match self.action {
            Maintenance::Reboot => return reboot(self, cx),
            Maintenance::UpgradeAgent => upgrade_agents(self, cx),
            Maintenance::Drain => each(self, cx, Drained, |node, via| Step::Drain { node, via }),
            Maintenance::Uncordon => each(self, cx, Uncordoned, |node, via| Step::Uncordon {
                node,
                via,
            }),
        };
        decision.steps.retain(|step| cx.can_start(step));
        decision
    }

    fn is_exclusive(&self) -> bool {
        false
    }

    fn report(
        &self,
        _: Inputs<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        planned.report_as_update(progress);
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        Some(planned.certificate_outcome(cx))
    }
}

/// Runs one step for each node of the batch that has not reached `stage`.
fn each(
    maintenance: &NodeMaintenance,
    cx: Inputs<'_>,
    stage: MaintenanceStage,
    step: fn(NodeName, NodeName) -> Step,
) -> Decision {
    let mut decision = Decision::default();
    for node in maintenance.current().iter().filter(|it| it.stage < stage) {
        let run = match health::api_control_plane(cx.facts, cx.desired) {
            Some(via) => Decision::run([step(node.name.clone(), via)]),
            None => Decision::wait([WaitReason::NoHealthyMember]),
        };
        let checks = stage == Drained && !maintenance.without_storage;
        let check = checks.then(|| safety::storage::check(cx, &node.name));
        decision.merge(check.flatten().unwrap_or(run));
    }
    decision.advance_if_idle(Advance::Complete)
}

/// An agent is back once it reports the new version and the result of its order.
fn upgrade_agents(maintenance: &NodeMaintenance, cx: Inputs<'_>) -> Decision {
    let mut decision = Decision::default();
    for node in maintenance.current() {
        let (name, known) = (node.name.clone(), cx.facts.node(&node.name));
        if node.stage == AgentInstalled {
            let is_back = known.agent_package.is(&node.agent_package);
            decision
                .waits
                .extend((!is_back).then_some(WaitReason::AgentRestarting(name)));
        } else if known.markers.known().is_none() || cx.facts.busy(&name) {
            decision.waits.push(WaitReason::AgentRestarting(name));
        } else {
            decision.steps.push(Step::UpgradeAgent { node: name });
        }
    }
    decision.advance_if_idle(Advance::Complete)
}

fn reboot(maintenance: &NodeMaintenance, cx: Inputs<'_>) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    let mut decision = rollout::next(maintenance, cx);
    // A node's state is unknown for a moment after each step there, which must not put the rebooting one back in the load balancers.
    let is_down = |it: &DesiredNode| {
        !facts.node(&it.name).connected || serves(facts, desired, it) == Some(false)
    };
    for node in maintenance
        .current()
        .iter()
        .filter(|it| !has_rebooted(facts, it))
    {
        let mut others = desired.control_planes().filter(|it| it.name != node.name);
        if others.any(|it| !is_down(it)) {
            decision.out_of_balancers.insert(node.name.clone());
        }
    }
    decision
}

/// A report from the new boot is the proof. An uncordon has followed one.
fn has_rebooted(facts: &Facts, node: &MaintainedNode) -> bool {
    let boot_id = facts.node(&node.name).boot_id.known();
    node.stage == Uncordoned || boot_id.is_some_and(|it| *it != node.boot_id)
}

/// Whether the node has pods to move, and a control plane besides itself to move them.
pub fn is_drained_for_reboot(desired: &DesiredState, node: &DesiredNode) -> bool {
    desired.distribution == Distribution::Kubeadm
        && node.runs_workloads()
        && desired.control_planes().any(|it| it.name != node.name)
}

/// Why clients would lose access to the cluster while the node reboots.
pub fn downtime(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<WaitReason> {
    if let Some(member) = facts.member(&node.peer_url)
        && !safety::can_stop(facts.members(), member)
    {
        return Some(WaitReason::DownCostsQuorum {
            node: node.name.clone(),
            voters: facts.voters(),
            healthy: safety::other_live_voters(facts.members(), member.id),
            needed: quorum::quorum(facts.voters()),
        });
    }
    let host = &desired.endpoint.address.host;
    let is_only_server = node.control_plane && desired.control_planes().count() == 1;
    if is_only_server || [&node.name.0, &node.address].contains(&host) {
        return Some(WaitReason::NodeIsEndpoint(node.name.clone()));
    }
    let takes_over = |other: &DesiredNode| {
        let balancer = facts.node(&other.name).balancer.known();
        let stands_by = balancer.is_some_and(|it| it.virtual_ip != VirtualIpState::Off);
        other.name != node.name && health::forwards(facts, other) && stands_by
    };
    let is_last = match desired.virtual_ip.as_ref() == Some(host) {
        true => !desired.balancers().any(takes_over),
        // The endpoint is a name or an address that leads to the load balancers, unless it is another node's.
        false => {
            let is_endpoint = |it: &DesiredNode| [&it.name.0, &it.address].contains(&host);
            desired.balancers().count() == 1 && !desired.nodes.iter().any(is_endpoint)
        }
    };
    (node.balancer && is_last).then(|| WaitReason::LastBalancer(node.name.clone()))
}

impl Rollout for NodeMaintenance {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        let nodes = self.current().iter();
        vec![nodes.filter_map(|it| cx.desired.node(&it.name)).collect()]
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let name = node.name.clone();
        match self.node(&name) {
            None => NodeState::Done,
            Some(it) if has_rebooted(cx.facts, it) => NodeState::Done,
            Some(it) if it.stage == Rebooting => NodeState::Blocked(WaitReason::Rebooting(name)),
            Some(_) if cx.facts.node(&name).boot_id.known().is_none() => {
                NodeState::Blocked(WaitReason::StateUnknown(name))
            }
            Some(_) => NodeState::Pending,
        }
    }

    fn admission_blocker(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
        let Inputs { facts, desired, .. } = cx;
        let unknown = node
            .holds_etcd()
            .then(|| facts.member_list().err())
            .flatten();
        let unhealthy = || rollout::unhealthy_peer(cx, node).filter(|_| node.is_server());
        let downtime = || downtime(facts, desired, node).filter(|_| !self.accept_downtime);
        unknown.or_else(unhealthy).or_else(downtime)
    }

    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        node.control_plane && cx.desired.control_planes().count() > 1
    }

    fn needs_drain(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        is_drained_for_reboot(cx.desired, node)
            && self.node(&node.name).is_some_and(|it| it.stage == Pending)
    }

    fn checks_storage(&self, _: &DesiredNode) -> bool {
        !self.without_storage
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let reboot = || {
            attempt(
                cx,
                vec![Step::Reboot {
                    node: node.name.clone(),
                }],
            )
        };
        let restarts = self.batches.iter().flatten().map(|it| it.name.clone());
        let decision = rollout::transfer_leadership(cx, node, &restarts.collect());
        Some(rollout::after_storage_check(
            self,
            cx,
            node,
            decision.unwrap_or_else(reboot),
        ))
    }

    fn health_blockers(&self, cx: Inputs<'_>, batch: &[&DesiredNode]) -> Vec<WaitReason> {
        let Inputs { facts, desired, .. } = cx;
        let blocker = |node: &&DesiredNode| {
            let (name, known) = (node.name.clone(), facts.node(&node.name));
            let has_kubelet =
                desired.distribution == Distribution::Kubeadm && node.runs_workloads();
            if node.holds_etcd()
                && !facts
                    .member(&node.peer_url)
                    .is_some_and(|it| it.is_healthy())
            {
                Some(WaitReason::MemberNotServing { name: name.0 })
            } else if node.control_plane && serves(facts, desired, node) != Some(true) {
                Some(WaitReason::ApiNotReady(name))
            } else if has_kubelet
                && !(known.kubelet_healthy.is(&true) && known.node_ready.is(&true))
            {
                Some(WaitReason::NodeNotReady(name))
            } else {
                let runs = known
                    .balancer
                    .known()
                    .is_some_and(|it| it.running && it.current);
                (node.balancer && !runs).then_some(WaitReason::BalancerOutdated(name))
            }
        };
        batch.iter().filter_map(blocker).collect()
    }

    fn put_back(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let listed = || {
            rollout::wait_for_balancers(cx, node, Backend::Listed).filter(|_| node.control_plane)
        };
        let stage = self.node(&node.name)?.stage;
        let is_cordoned =
            is_drained_for_reboot(cx.desired, node) && (Drained..Uncordoned).contains(&stage);
        listed().or_else(|| {
            let uncordon = |via| {
                attempt(
                    cx,
                    vec![Step::Uncordon {
                        node: node.name.clone(),
                        via,
                    }],
                )
            };
            is_cordoned.then(|| rollout::via_peer(cx, node, uncordon))
        })
    }
}
