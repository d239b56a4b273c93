//! Reboots, patches, drains or uncordons nodes, one batch after the other.
//!
//! ```text
//!   out of the load balancers ─> drain ─> connections end ─> transfer etcd leadership ─> reboot ─> healthy
//!     ─> back in the load balancers ─> uncordon
//! ```
//!
//! A patch first downloads the updates, and leaves a node in service that needs none. It installs them before the reboot, which follows
//! only if they need one.

use super::{Operation, Planned};
use crate::health::{self, serves};
use crate::model::MaintenanceStage::{Drained, Patched, Pending, Rebooting, Uncordoned};
use crate::model::{
    Advance, Decision, DesiredNode, DesiredState, Facts, Inputs, LeftCordons, MaintainedNode,
    Maintenance, MaintenanceStage, NodeMaintenance, NodeName, PendingPatch, Step, StepKind,
    StoragePurpose, WaitReason,
};
use crate::progress::Progress;
use crate::rollout::{self, Backend, Batch, NodeState, Rollout, attempt};
use crate::safety::{self, outage::Outage};
use std::collections::{BTreeMap, BTreeSet};

impl Operation for NodeMaintenance {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let mut decision = match self.action {
            Maintenance::Reboot | Maintenance::Patch => return rollout::next(self, cx),
            Maintenance::UpgradeAgent => await_agents(self, cx),
            Maintenance::Drain => each(self, cx, Drained, |node, via| Step::Drain { node, via }),
            Maintenance::Uncordon => each(self, cx, Uncordoned, |node, via| Step::Uncordon {
                node,
                via,
            }),
        };
        decision.steps.retain(|step| cx.can_start(step));
        decision
    }

    fn report(
        &self,
        _: Inputs<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        planned.report_as_update(progress);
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
        let via = health::api_control_plane(cx.facts, cx.desired);
        let run = Decision::through(via, |via| Decision::run([step(node.name.clone(), via)]));
        let checks = stage == Drained && !maintenance.without_storage;
        let check = checks.then(|| safety::storage::check(cx, &node.name, StoragePurpose::Stop));
        decision.merge(check.flatten().unwrap_or(run));
    }
    decision.advance_if_idle(Advance::Complete)
}

/// The controller of agents upgrades the nodes of this stored maintenance. A node reports once its agent has the leader's protocol.
fn await_agents(maintenance: &NodeMaintenance, cx: Inputs<'_>) -> Decision {
    let mut decision = Decision::default();
    let nodes = maintenance.current().iter().map(|node| &node.name);
    let unreported = nodes.filter(|node| cx.facts.node(node).markers.known().is_none());
    let waits = unreported.cloned().map(WaitReason::OtherVersion);
    decision.waits.extend(waits);
    decision.advance_if_idle(Advance::Complete)
}

/// What a node of a reboot or a patch needs next. `None` if it is done.
fn next_step(maintenance: &NodeMaintenance, cx: Inputs<'_>, node: &MaintainedNode) -> Option<Step> {
    let name = node.name.clone();
    let known = cx.facts.node(&node.name);
    if maintenance.action == Maintenance::Patch && node.stage < Rebooting {
        let is_up = node.stage < Drained && !is_going_down(cx.facts, &name);
        match known.markers.known().map(|it| it.patch) {
            _ if is_up && maintenance.is_window_over(cx.now) => return None,
            _ if node.stage == Pending => return Some(Step::DownloadPatches { node: name }),
            Some(PendingPatch::Nothing)
                if !cx.facts.is_running(StepKind::InstallPatches, &name) =>
            {
                return None;
            }
            _ if node.stage < Patched => return Some(Step::InstallPatches { node: name }),
            Some(_) | None => {}
        }
    }
    // A report from the new boot is the proof. An uncordon has followed one.
    let has_rebooted =
        node.stage == Uncordoned || known.boot_id.known().is_some_and(|it| *it != node.boot_id);
    (!has_rebooted).then_some(Step::Reboot { node: name })
}

fn is_going_down(facts: &Facts, node: &NodeName) -> bool {
    [StepKind::Drain, StepKind::InstallPatches]
        .iter()
        .any(|it| facts.is_running(*it, node) || facts.failure(*it, node).is_some())
}

/// Whether the node stays in service for now, because it is not known to need a patch.
fn is_downloading(maintenance: &NodeMaintenance, node: &DesiredNode) -> bool {
    maintenance.action == Maintenance::Patch
        && maintenance
            .node(&node.name)
            .is_some_and(|it| it.stage == Pending)
}

/// The drained node that the storage check has held up for too long, and the check's reason. The maintenance then gives up.
pub fn refused_after_drain<'a>(
    maintenance: &NodeMaintenance,
    facts: &'a Facts,
) -> Option<(&'a NodeName, &'a str)> {
    let (node, reason) = safety::storage::lasting_refusal(facts)?;
    let waits = !maintenance.without_storage
        && maintenance.is_away(node)
        && maintenance.node(node)?.stage < Rebooting;
    waits.then_some((node, reason))
}

/// Whether Kubernetes finds the node ready, and its agent does not contradict that. A report may be awaited after a step.
pub fn can_take_pods(facts: &Facts, node: &NodeName) -> bool {
    let known = facts.node(node);
    known.connected && known.node_ready.is(&true) && !known.kubelet_healthy.is(&false)
}

/// What becomes of the cordons if the maintenance ends now. A reboot or a patch returns its healthy nodes to service.
pub fn left_cordons(maintenance: &NodeMaintenance, cx: Inputs<'_>) -> LeftCordons {
    let Inputs { facts, desired, .. } = cx;
    let mut cordons = LeftCordons::default();
    for node in maintenance.current() {
        let name = &node.name;
        let may_reboot = maintenance.action.may_reboot();
        let is_drained = |it: &DesiredNode| !may_reboot || is_drained_for_reboot(desired, it);
        // A drain that fails by itself undoes its cordon, but a cancelled one does not.
        let is_cancelled = (facts.failure(StepKind::Drain, name)).is_some_and(|it| it.permanent);
        let is_cordoned = is_cancelled || (Drained..Uncordoned).contains(&node.stage);
        if !is_cordoned || !desired.node(name).is_some_and(is_drained) {
            continue;
        }
        let is_on_old_boot = facts
            .node(name)
            .boot_id
            .known()
            .is_none_or(|it| *it == node.boot_id);
        let may_go_down = (node.stage == Rebooting && is_on_old_boot)
            || facts.is_running_any(&[StepKind::InstallPatches, StepKind::Reboot], name);
        match may_reboot && !may_go_down && can_take_pods(facts, name) {
            true => cordons.lifted.push(name.clone()),
            false => cordons.kept.push(name.clone()),
        }
    }
    cordons
}

/// Whether the node has pods to move, and a control plane besides itself to move them.
pub fn is_drained_for_reboot(desired: &DesiredState, node: &DesiredNode) -> bool {
    desired.has_kubelet(node) && desired.control_planes().any(|it| it.name != node.name)
}

impl Rollout for NodeMaintenance {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        let nodes = self.current().iter();
        vec![nodes.filter_map(|it| cx.desired.node(&it.name)).collect()]
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let name = node.name.clone();
        let known = cx.facts.node(&node.name);
        match self.node(&name) {
            None => NodeState::Done,
            Some(it) if next_step(self, cx, it).is_none() => NodeState::Done,
            // Also after the reboot, a node is unknown between each step and its next report.
            Some(_) if known.connected && known.boot_id.known().is_none() => {
                NodeState::Blocked(WaitReason::StateUnknown(name))
            }
            Some(it) if it.stage == Rebooting || cx.facts.is_running(StepKind::Reboot, &name) => {
                NodeState::Blocked(WaitReason::Rebooting(name))
            }
            Some(_) if known.boot_id.known().is_none() => {
                NodeState::Blocked(WaitReason::StateUnknown(name))
            }
            Some(_) if cx.facts.is_running(StepKind::InstallPatches, &name) => {
                NodeState::Blocked(WaitReason::StepRunning(name))
            }
            Some(_) => NodeState::Pending,
        }
    }

    fn outage(&self, _: Inputs<'_>, node: &DesiredNode) -> Option<Outage> {
        let accept_downtime = self.accept_downtime;
        (!is_downloading(self, node)).then_some(Outage::Reboot { accept_downtime })
    }

    /// A node leaves the frontends of applications once it [is away](NodeMaintenance::is_away), because its pods serve until the drain.
    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        match node.control_plane {
            true => cx.desired.control_planes().count() > 1 && !is_downloading(self, node),
            false => self.is_away(&node.name),
        }
    }

    fn needs_drain(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        // The taint has removed its pods, except those that a drain would wait for in vain.
        is_drained_for_reboot(cx.desired, node)
            && !cx.facts.out_of_service.contains_key(&node.name)
            && self.node(&node.name).is_some_and(|it| it.stage < Drained)
            && !is_downloading(self, node)
    }

    /// The storage pods of a node that is out of service are down, and return only after its reboot.
    fn checks_storage(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        !self.without_storage && !cx.facts.out_of_service.contains_key(&node.name)
    }

    fn etcd_restarts(&self, _: Inputs<'_>, _: &DesiredNode) -> BTreeSet<NodeName> {
        let nodes = self.batches.iter().flatten();
        nodes.map(|it| it.name.clone()).collect()
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let step = attempt(cx, vec![next_step(self, cx, self.node(&node.name)?)?]);
        Some(match is_downloading(self, node) {
            true => step,
            false => rollout::after_storage_check(self, cx, node, step),
        })
    }

    fn health_blockers(&self, cx: Inputs<'_>, batch: &[&DesiredNode]) -> Vec<WaitReason> {
        let Inputs { facts, desired, .. } = cx;
        let blocker = |node: &&DesiredNode| {
            let name = node.name.clone();
            let known = facts.node(&node.name);
            if node.holds_etcd()
                && !facts
                    .member(&node.peer_url)
                    .is_some_and(|it| it.is_healthy())
            {
                Some(WaitReason::MemberNotServing { name: name.0 })
            } else if node.control_plane && serves(facts, desired, node) != Some(true) {
                Some(WaitReason::ApiNotReady(name))
            } else if desired.has_kubelet(node)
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
        // A node that has crashed may report its new boot while it is still being drained.
        if cx.facts.is_running(StepKind::Drain, &node.name) {
            return Some(Decision::wait([WaitReason::StepRunning(node.name.clone())]));
        }
        let stage = self.node(&node.name)?.stage;
        // A drain that has failed may have left its cordon, and no other is lifted.
        let is_cordoned = is_drained_for_reboot(cx.desired, node)
            && stage < Uncordoned
            && (self.action == Maintenance::Reboot
                || stage >= Drained
                || is_going_down(cx.facts, &node.name));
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
