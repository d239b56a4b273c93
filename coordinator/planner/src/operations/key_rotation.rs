//! Rotates a cluster's keys. Each part reaches all of its nodes before the next begins, so nothing meets a key that it does not accept.
//!
//! ```text
//!   trust:   create ─> servers ─> objects ─> kubelets ─> pods
//!   sign:              servers ─> objects ─> kubelets ─> pods ─> tokens
//!   retire, undo:      servers ─> objects ─> kubelets
//! ```

use super::{Operation, Planned, update};
use crate::health::{self, reachable};
use crate::model::{
    Advance, ChangeKind, ClusterKey, Decision, DesiredNode, DesiredState, Inputs, KeyPart,
    KeyRotation, KeyStage, NodeName, Step, StepKind, Time, WaitReason,
};
use crate::progress::Progress;
use crate::rollout::{self, Batch, NodeState, Rollout};
use crate::safety::outage::{self, Outage};
use std::collections::{BTreeMap, BTreeSet};

/// A kubelet that has restarted writes new tokens for its pods, and client-go reads the file once a minute.
const TOKENS_SPREAD_MS: u64 = 90_000;

/// The rotation at the beginning of this part of its stage, or after the stage.
pub fn enter(
    rotation: &KeyRotation,
    part: Option<KeyPart>,
    desired: &DesiredState,
    now: Time,
) -> KeyRotation {
    let nodes = rotation.nodes.iter().filter_map(|it| desired.node(it));
    let concerns = |node: &&DesiredNode| match part {
        Some(KeyPart::Create | KeyPart::Objects) => node.control_plane,
        Some(KeyPart::Servers) => {
            node.control_plane || (node.holds_etcd() && rotation.has(ClusterKey::EtcdCa))
        }
        Some(KeyPart::Kubelets | KeyPart::Pods) => desired.has_kubelet(node),
        Some(KeyPart::Tokens) | None => false,
    };
    let count = match part {
        Some(KeyPart::Create | KeyPart::Objects) => 1,
        _ => usize::MAX,
    };
    KeyRotation {
        part,
        drained: None,
        todo: nodes
            .filter(concerns)
            .take(count)
            .map(|it| it.name.clone())
            .collect(),
        pods_since: rotation
            .pods_since
            .or((part == Some(KeyPart::Pods)).then_some(now)),
        ..rotation.clone()
    }
}

/// The rotation at the beginning of a stage.
pub fn begin(
    rotation: &KeyRotation,
    stage: KeyStage,
    desired: &DesiredState,
    now: Time,
) -> KeyRotation {
    let rotation = KeyRotation {
        stage,
        pods_since: None,
        ..rotation.clone()
    };
    enter(&rotation, rotation.parts().next(), desired, now)
}

/// The rotation once its current part is done. It has no part if nothing follows without a request.
pub fn following(rotation: &KeyRotation, desired: &DesiredState, now: Time) -> KeyRotation {
    let part = rotation.parts().find(|it| Some(*it) > rotation.part);
    match rotation.next_stage().filter(|_| part.is_none()) {
        Some(stage) => begin(rotation, stage, desired, now),
        None => enter(rotation, part, desired, now),
    }
}

/// Whether the node has yet to be drained before its DaemonSets restart. Its pods restart in place if they have nowhere to go, or if it
/// catches up: they may not be able to stop until its network and storage plugins have the new keys.
pub fn needs_drain(rotation: &KeyRotation, cx: Inputs<'_>, node: &NodeName) -> bool {
    // The reports may still show the cordon of the last drain. It was the rotation's own, because a cordoned node is not drained.
    let last = rotation
        .drained
        .as_ref()
        .and_then(|last| cx.desired.node(last));
    let mut workers =
        outage::schedulable_workers(cx).chain(last.filter(|last| outage::is_live_worker(cx, last)));
    let has_begun = cx.facts.failure(StepKind::Drain, node).is_some();
    rotation.part == Some(KeyPart::Pods)
        && rotation.stage != KeyStage::CatchUp
        && rotation.drained.as_ref() != Some(node)
        && (has_begun || !cx.facts.cordoned.contains(node))
        && workers.any(|other| other.name != *node && rotation.nodes.contains(&other.name))
}

impl Operation for KeyRotation {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let Some(part) = self.part else {
            return Decision::default().advance_if_idle(Advance::Complete);
        };
        let decision = rollout::next(
            &Part {
                rotation: self,
                part,
            },
            cx,
        );
        if !decision.is_complete() {
            return decision;
        }
        let wait = match part {
            KeyPart::Servers => outage::not_in_service(
                cx,
                &reachable::joined_control_planes(cx.facts, cx.desired),
                |_, _| false,
            ),
            KeyPart::Tokens => {
                let remaining_ms = self
                    .pods_since
                    .map_or(0, |it| it.plus(TOKENS_SPREAD_MS).since(cx.now));
                (remaining_ms > 0).then_some(WaitReason::TokensSpreading { remaining_ms })
            }
            KeyPart::Create | KeyPart::Objects | KeyPart::Kubelets | KeyPart::Pods => None,
        };
        Decision::blocked_by(wait).unwrap_or(decision)
    }

    /// A node that joined now would copy the keys of some stage, and miss the next.
    fn allows_step(&self, _: Inputs<'_>, step: &Step) -> bool {
        !update::JOINS.contains(&step.kind())
    }

    fn change_blocker(&self, kind: ChangeKind) -> Option<WaitReason> {
        (kind == ChangeKind::Join).then_some(WaitReason::KeyRotationInProgress)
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

struct Part<'a> {
    rotation: &'a KeyRotation,
    part: KeyPart,
}

impl Rollout for Part<'_> {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        let mut nodes = Vec::from_iter(
            self.rotation
                .todo
                .iter()
                .filter_map(|it| cx.desired.node(it)),
        );
        nodes.sort_by_key(|it| !cx.facts.is_running(self.part.step(), &it.name));
        // The pods of one controller are evicted one at a time, which only a single order can ensure.
        let (single, workers): (Vec<_>, Vec<_>) = nodes
            .into_iter()
            .partition(|it| it.is_server() || self.part == KeyPart::Pods);
        [rollout::one_at_a_time(single), vec![workers]].concat()
    }

    fn max_unavailable(&self, cx: Inputs<'_>) -> usize {
        cx.desired.update.max_unavailable
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let name = node.name.clone();
        let kinds = [self.part.step(), StepKind::Drain];
        if cx.facts.is_running_any(&kinds, &name) {
            NodeState::Blocked(WaitReason::StepRunning(name))
        } else if !cx.facts.node(&name).connected {
            NodeState::Blocked(WaitReason::Offline(name))
        } else if let Some(wait) = cx.facts.backoff(self.part.step(), &name, cx.now) {
            NodeState::Blocked(wait)
        } else {
            NodeState::Pending
        }
    }

    fn outage(&self, _: Inputs<'_>, _: &DesiredNode) -> Option<Outage> {
        match self.part {
            KeyPart::Servers => Some(Outage::Update),
            KeyPart::Kubelets => Some(Outage::Kubelet),
            KeyPart::Create | KeyPart::Objects | KeyPart::Pods | KeyPart::Tokens => None,
        }
    }

    /// An interrupted order may have left it down, and with another server down each would wait for the other.
    fn is_broken(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        self.part == KeyPart::Servers && health::serves(cx.facts, cx.desired, node) == Some(false)
    }

    /// A control plane leaves the load balancers even if it does not restart, because its certificate and key do not match for a moment.
    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        self.part == KeyPart::Servers
            && node.control_plane
            && reachable::joined_control_planes(cx.facts, cx.desired).len() > 1
    }

    fn needs_drain(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        needs_drain(self.rotation, cx, &node.name)
    }

    /// No node goes down, disruption budgets protect the storage's pods, and a leaked key cannot wait for storage to heal.
    fn checks_storage(&self, _: Inputs<'_>, _: &DesiredNode) -> bool {
        false
    }

    fn etcd_restarts(&self, _: Inputs<'_>, _: &DesiredNode) -> BTreeSet<NodeName> {
        match self.part == KeyPart::Servers && self.rotation.restarts_etcd() {
            true => self.rotation.todo.clone(),
            false => BTreeSet::new(),
        }
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let via = match self.part {
            KeyPart::Objects | KeyPart::Pods => health::api_control_plane(cx.facts, cx.desired),
            KeyPart::Create | KeyPart::Servers | KeyPart::Kubelets | KeyPart::Tokens => {
                Some(node.name.clone())
            }
        };
        let part = self.part;
        let node = node.name.clone();
        Some(Decision::through(via, |via| {
            rollout::attempt(cx, vec![Step::RotateKeys { part, node, via }])
        }))
    }
}
