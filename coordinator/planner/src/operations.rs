//! Operations: procedures that the operator starts, and that have a beginning and an end.
//!
//! To add one, add its state as a variant of [`ActiveOperation`], implement `Operation` for that state in a new module here, and add the
//! arm to `active`. An operation that works node by node implements [`Rollout`](crate::rollout::Rollout) too.

mod adoption;
pub mod drill;
pub mod endpoint_rotation;
pub mod key_rotation;
pub mod maintenance;
mod node_local;
pub mod orphan_removal;
mod recovery;
pub mod removal;
pub mod renewal;
pub mod repair;
pub mod shutdown;
pub mod update;
pub mod volumes;

use crate::model::{
    ActiveOperation, ChangeKind, Decision, Inputs, MembershipDecision, NodeName, Outcome, Phase,
    Step, WaitReason,
};
use crate::progress::{self, Progress};
use std::collections::{BTreeMap, BTreeSet};

/// The logic of an operation, implemented on its stored state.
pub(crate) trait Operation {
    /// What the operation does in this round.
    fn next(&self, cx: Inputs<'_>) -> Decision;

    /// Whether nothing else may run meanwhile: no controller, and no membership change except the operation's own.
    fn is_exclusive(&self) -> bool {
        false
    }

    /// Whether a controller may start this step meanwhile.
    fn allows_step(&self, _cx: Inputs<'_>, _step: &Step) -> bool {
        true
    }

    /// Why a membership change of this kind may not begin meanwhile. A change that has begun is always completed.
    fn change_blocker(&self, _kind: ChangeKind) -> Option<WaitReason> {
        None
    }

    /// Adds what the operation knows to the progress of the nodes.
    fn report(
        &self,
        _cx: Inputs<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        planned.report_waits(progress);
    }

    /// Whether the operation can go on. With `None`, the outcome depends on whether the cluster has reached its desired state.
    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        Some(planned.certificate_outcome(cx))
    }
}

/// What a round has decided.
#[derive(Clone, Copy)]
pub(crate) struct Planned<'a> {
    /// The operation's own decision.
    pub decision: &'a Decision,
    pub membership: &'a MembershipDecision,
    /// The steps of the operation and of the controllers.
    pub steps: &'a [Step],
}

/// The only place that dispatches on the kind of operation.
pub(crate) fn active(cx: Inputs<'_>) -> &dyn Operation {
    let desired = cx.desired;
    match &desired.operation {
        None if update::is_due(cx) => &update::Update,
        None if desired.switching_nodes => &node_local::Switch,
        None => &NoOperation,
        Some(ActiveOperation::Recovery(it)) => it,
        Some(ActiveOperation::Shutdown(it)) => it,
        Some(ActiveOperation::Drill(it)) => it,
        Some(ActiveOperation::Adoption(it)) => it,
        Some(ActiveOperation::Maintenance(it)) => it,
        Some(ActiveOperation::EndpointRotation(it)) => it,
        Some(ActiveOperation::Renewal(it)) => it,
        Some(ActiveOperation::Removal(it)) => it,
        Some(ActiveOperation::Repair(it)) => it,
        Some(ActiveOperation::KeyRotation(it)) => it,
        Some(ActiveOperation::OrphanRemoval(it)) => it,
        Some(ActiveOperation::VolumeCopy(it)) => it,
        Some(ActiveOperation::VolumeSwitch(it)) => it,
    }
}

/// Leaves the cluster to the controllers.
struct NoOperation;

impl Operation for NoOperation {
    fn next(&self, _: Inputs<'_>) -> Decision {
        Decision::default()
    }

    fn outcome(&self, _: Inputs<'_>, _: Planned<'_>) -> Option<Outcome> {
        None
    }
}

impl Planned<'_> {
    /// Stuck on the `failed` nodes if there are any, no step starts or runs, and the operation is not otherwise `progressing`.
    fn outcome<'a>(
        self,
        cx: Inputs<'_>,
        progressing: bool,
        failed: impl IntoIterator<Item = &'a NodeName>,
    ) -> Outcome {
        let failed: Vec<NodeName> = failed.into_iter().cloned().collect();
        if progressing
            || !self.steps.is_empty()
            || !cx.facts.running.is_empty()
            || failed.is_empty()
        {
            Outcome::Working
        } else {
            Outcome::Stuck(failed)
        }
    }

    /// Like `outcome`, where every node with a step that will not be retried counts as failed.
    fn outcome_of_failures(self, cx: Inputs<'_>, progressing: bool) -> Outcome {
        let failed = BTreeSet::from_iter(cx.facts.failed_nodes());
        self.outcome(cx, progressing, failed)
    }

    /// The outcome of an operation that removes an etcd member.
    fn removal_outcome(self, cx: Inputs<'_>) -> Outcome {
        let locked = cx.facts.membership_lock.is_some()
            || matches!(self.membership, MembershipDecision::Begin(..));
        self.outcome_of_failures(cx, locked)
    }

    /// The outcome of an operation that replaces certificates.
    fn certificate_outcome(self, cx: Inputs<'_>) -> Outcome {
        let reconnecting = |wait: &WaitReason| matches!(wait, WaitReason::Reconnecting(_));
        let progressing =
            self.decision.advance.is_some() || self.decision.waits.iter().any(reconnecting);
        self.outcome_of_failures(cx, progressing)
    }

    /// Like [`Self::report_waits`], for nodes that stay: their drains and leadership transfers are no part of a removal.
    fn report_as_update(self, progress: &mut BTreeMap<NodeName, Progress>) {
        for node in progress
            .values_mut()
            .filter(|it| it.phase == Phase::Removal)
        {
            node.phase = Phase::Update;
        }
        self.report_waits(progress);
    }

    /// Shows what the operation waits for on the nodes that have nothing else to report.
    fn report_waits(self, progress: &mut BTreeMap<NodeName, Progress>) {
        let waits = progress::join(&self.decision.waits);
        for node in progress.values_mut() {
            if node.phase == Phase::Ready && node.detail.is_empty() {
                node.detail.clone_from(&waits);
            }
        }
    }
}
