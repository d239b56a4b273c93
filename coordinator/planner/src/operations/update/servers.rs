//! Updates the control planes, or the members of a standalone etcd, one at a time.
//!
//! The members that need a patch release of etcd take the same way once before, so that none is left when the first server is updated.

use super::work::{self, Work};
use crate::etcd_servers;
use crate::model::{Decision, DesiredNode, Distribution, Inputs, NodeName, Step, WaitReason};
use crate::rollout::{self, Batch, NodeState, Rollout};
use crate::safety::outage::Outage;
use std::collections::BTreeSet;

/// The API servers first follow their external etcd, unless an update may bring one of them back.
pub fn next(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let may_wait = !work.servers.iter().any(|it| is_down(cx, it));
    match etcd_servers::due(cx).first().filter(|_| may_wait) {
        Some(other) => Decision::wait([WaitReason::EtcdServersOutdated(other.name.clone())]),
        None => rollout::next(&Servers, cx),
    }
}

struct Servers;

impl Rollout for Servers {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        let mut servers = Work::of(cx).servers;
        if servers.iter().any(|it| needs_patch(cx, it)) {
            servers.retain(|it| needs_patch(cx, it));
        }
        servers.sort_by_key(|it| (!is_uncertain(cx, it), !is_down(cx, it)));
        rollout::one_at_a_time(servers)
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        work::changing(cx, &node.name).map_or(NodeState::Pending, NodeState::Blocked)
    }

    fn outage(&self, _: Inputs<'_>, _: &DesiredNode) -> Option<Outage> {
        Some(Outage::Update)
    }

    fn is_broken(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        is_uncertain(cx, node) && is_down(cx, node)
    }

    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        !self.is_broken(cx, node) && work::has_peers(cx)
    }

    /// The check has passed before the first change, and no pod moves.
    fn checks_storage(&self, _: Inputs<'_>, _: &DesiredNode) -> bool {
        false
    }

    fn etcd_restarts(&self, cx: Inputs<'_>, node: &DesiredNode) -> BTreeSet<NodeName> {
        match needs_patch(cx, node) {
            true => cx.desired.update.etcd_patch.clone(),
            false => cx.desired.update.restarts_etcd.clone(),
        }
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let step = match (needs_patch(cx, node), node.name.clone()) {
            (true, node) => Step::UpdateEtcd { node },
            (false, node) => Step::UpdateControlPlane { node },
        };
        Some(work::start(cx, step))
    }
}

fn needs_patch(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    cx.desired.update.etcd_patch.contains(&node.name)
}

fn is_uncertain(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    cx.desired.update.uncertain.contains(&node.name)
}

fn is_down(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let known = cx.facts.node(&node.name);
    match cx.desired.distribution {
        Distribution::Kubeadm => known.api_ready.is(&false),
        Distribution::Etcd => known.etcd_running.is(&false),
    }
}
