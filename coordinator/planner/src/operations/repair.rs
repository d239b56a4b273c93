//! Runs the repairs of one operation, one after the other. A repair that interrupts a server treats it as an update does.

use super::{Operation, Planned};
use crate::health::{self, reachable};
use crate::model::{
    Advance, ChangeKind, Decision, DesiredNode, Inputs, NodeName, NodeRepair, Repair, RepairPart,
    Step, StepKind, WaitReason,
};
use crate::progress::Progress;
use crate::rollout::{self, Backend, Batch, NodeState, Rollout};
use crate::safety::{self, outage::Outage};
use quorate_proto::v1::RepairKind;
use std::collections::{BTreeMap, BTreeSet};

impl Operation for Repair {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        if let Some(put_back) = self.due_put_back() {
            let node = put_back.via.clone();
            return if cx.facts.is_running(StepKind::Repair, &node) {
                Decision::wait([WaitReason::StepRunning(node)])
            } else if !cx.facts.node(&node).connected {
                Decision::wait([WaitReason::Offline(node)])
            } else {
                rollout::attempt(cx, vec![Step::Repair { node, signer: None }])
            };
        }
        match self.parts.first() {
            Some(part) => rollout::next(part, cx),
            None => Decision::default().advance_if_idle(Advance::Complete),
        }
    }

    /// The rest of an apply may need the objects.
    fn allows_step(&self, cx: Inputs<'_>, step: &Step) -> bool {
        !self.before_apply || step.is_allowed_at_rest(cx.desired.distribution)
    }

    fn change_blocker(&self, kind: ChangeKind) -> Option<WaitReason> {
        (self.before_apply && kind == ChangeKind::Join).then_some(WaitReason::UpdateInProgress)
    }

    fn report(
        &self,
        cx: Inputs<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        planned.report_as_update(progress);
        let is_repaired = |name: &NodeName| cx.facts.is_running(StepKind::Repair, name);
        for (name, line) in progress.iter_mut().filter(|(name, _)| is_repaired(name)) {
            let checks = self.parts.first().and_then(|part| part.nodes.get(name));
            if self.due_put_back().is_some() {
                line.detail = "putting back deleted objects".to_owned();
            } else if let Some(checks) = checks.filter(|checks| !checks.is_empty()) {
                line.detail = format!("repairing {}", checks.join(", "));
            }
        }
    }
}

impl Rollout for RepairPart {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        let nodes = self.nodes.keys().filter_map(|it| cx.desired.node(it));
        let (single, mut workers): (Vec<_>, Vec<_>) =
            nodes.partition(|it| it.is_server() || it.balancer);
        // A worker that has reconnected must not take the place of one whose repair runs.
        workers.sort_by_key(|it| !cx.facts.is_running(StepKind::Repair, &it.name));
        [rollout::one_at_a_time(single), vec![workers]].concat()
    }

    fn max_unavailable(&self, cx: Inputs<'_>) -> usize {
        cx.desired.update.max_unavailable
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let name = node.name.clone();
        if self.repaired.contains(&name) {
            NodeState::Done
        } else if cx.facts.is_running(StepKind::Repair, &name) {
            NodeState::Blocked(WaitReason::StepRunning(name))
        } else if let Some(wait) = cx
            .facts
            .failed(&name)
            .and_then(|it| cx.facts.backoff(it.kind, &name, cx.now))
        {
            NodeState::Skipped(wait)
        } else if !cx.facts.node(&name).connected {
            NodeState::Skipped(WaitReason::Offline(name))
        } else {
            NodeState::Pending
        }
    }

    fn outage(&self, cx: Inputs<'_>, _: &DesiredNode) -> Option<Outage> {
        has_clients(cx, self.repair).then_some(Outage::Update)
    }

    fn is_broken(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        self.repair.kind() == RepairKind::RestoreStaticPods
            && health::serves(cx.facts, cx.desired, node) == Some(false)
    }

    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        has_clients(cx, self.repair)
            && node.control_plane
            && cx.desired.control_planes().count() > 1
    }

    /// No pod of a workload stops.
    fn checks_storage(&self, _: Inputs<'_>, _: &DesiredNode) -> bool {
        false
    }

    fn etcd_restarts(&self, _: Inputs<'_>, node: &DesiredNode) -> BTreeSet<NodeName> {
        BTreeSet::from_iter(
            self.repair
                .kind()
                .interrupts_etcd()
                .then(|| node.name.clone()),
        )
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let needs_signer = self.repair.kind() == RepairKind::RenewKubeletCertificates;
        let signer = signer(cx, node).filter(|_| needs_signer);
        if needs_signer && signer.is_none() {
            return Some(Decision::wait([WaitReason::NoCaSource]));
        }
        let node = node.name.clone();
        Some(rollout::attempt(cx, vec![Step::Repair { node, signer }]))
    }

    fn health_blockers(&self, cx: Inputs<'_>, batch: &[&DesiredNode]) -> Vec<WaitReason> {
        let blocker = |node: &&DesiredNode| {
            if node.holds_etcd()
                && !cx
                    .facts
                    .member(&node.peer_url)
                    .is_some_and(safety::can_vote)
            {
                return Some(WaitReason::MemberNotServing {
                    name: node.name.0.clone(),
                });
            }
            let is_down = has_clients(cx, self.repair)
                && cx.desired.runs_static_pods(node)
                && health::serves(cx.facts, cx.desired, node) != Some(true);
            is_down.then(|| WaitReason::ApiNotReady(node.name.clone()))
        };
        batch
            .iter()
            .filter(|_| self.repair.kind().interrupts_server())
            .filter_map(blocker)
            .collect()
    }

    fn put_back(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        rollout::wait_for_balancers(cx, node, Backend::Listed)
            .filter(|_| self.leaves_balancers(cx, node))
    }
}

/// Whether clients have to be sent elsewhere first. No member serves them while etcd is full, which it may become during the repair.
fn has_clients(cx: Inputs<'_>, repair: NodeRepair) -> bool {
    if let NodeRepair::Defragment { full } = repair {
        return !full && !cx.facts.is_etcd_full();
    }
    repair.kind().interrupts_server()
}

/// A control plane that can sign the node's certificate. It needs only its CA, and may not serve until the kubelets run again.
pub fn signer(cx: Inputs<'_>, node: &DesiredNode) -> Option<NodeName> {
    let all = reachable::control_planes(cx.facts, cx.desired);
    let own = all.iter().find(|it| it.name == node.name);
    own.or(all.first()).map(|it| it.name.clone())
}
