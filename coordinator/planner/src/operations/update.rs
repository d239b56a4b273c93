//! Rolls a changed cluster file out to the running nodes. It is a part of an apply.
//!
//! ```text
//!   prepare all nodes ─> storage check ─> snapshot ─> etcd's patch release ─> servers ─> the cluster's objects ─> kubelets
//! ```
//!
//! The engine records what each node still lacks, so each round simply continues with the first stage that has work left.

mod kubelets;
mod servers;
#[cfg(test)]
mod tests;
mod work;

use super::{Operation, Planned};
use crate::controllers::nodes::{Gate, preflight_gate};
use crate::controllers::{images, limits};
use crate::health::{self, balancers};
use crate::model::{
    Decision, Inputs, NodeName, Outcome, Step, StepKind, StoragePurpose, WaitReason,
};
use crate::progress::Progress;
use crate::rollout::attempt;
use crate::safety::{outage, storage};
use std::collections::{BTreeMap, BTreeSet};
use work::Work;
pub use work::{has_returned, is_left_behind};

/// The steps that leave a node or the cluster between two states until they end.
const CHANGES: [StepKind; 5] = [
    StepKind::UpdateEtcd,
    StepKind::UpdateControlPlane,
    StepKind::UpdateCluster,
    StepKind::UpdateNode,
    StepKind::Drain,
];

/// The steps with which a node joins, besides its membership change.
pub(crate) const JOINS: [StepKind; 3] = [
    StepKind::Prepare,
    StepKind::JoinWorker,
    StepKind::UploadConfig,
];

/// Its state is [`DesiredUpdate`](crate::model::DesiredUpdate), which outlives the operation: the next apply starts from what is left.
pub(crate) struct Update;

/// Whether there is a change to roll out, or a node to uncordon.
pub(crate) fn is_due(cx: Inputs<'_>) -> bool {
    !cx.desired.update.cordoned.is_empty() || !Work::of(cx).is_empty()
}

impl Operation for Update {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let work = Work::of(cx);
        let mut decision = Decision::default();
        if !work.is_empty() && !is_halted(cx) {
            decision.merge(stages(cx, &work));
        }
        decision.merge(kubelets::uncordon(cx, &work));
        // A control plane stays out of the load balancers until its step ends, even if the update has stopped meanwhile.
        let restarts = |node: &NodeName| cx.facts.is_running_any(&work::RESTARTS, node);
        let servers = cx.desired.control_planes().map(|it| it.name.clone());
        let out = servers.filter(|it| restarts(it) && balancers::has_left(cx, it));
        decision.out_of_balancers.extend(out);
        decision.steps = limits::apply(cx.facts, decision.steps);
        decision
    }

    /// The checks go first. They import the same images once they have passed.
    fn allows_step(&self, cx: Inputs<'_>, step: &Step) -> bool {
        !cx.desired.update.active || cx.desired.update.begun || !images::is_import(step)
    }

    fn report(
        &self,
        _: Inputs<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        planned.report_as_update(progress);
    }

    fn outcome(&self, cx: Inputs<'_>, _: Planned<'_>) -> Option<Outcome> {
        if !is_halted(cx) || cx.facts.running.iter().any(|it| CHANGES.contains(&it.kind)) {
            return Some(Outcome::Working);
        }
        let failed = BTreeSet::from_iter(cx.facts.failed_nodes().cloned());
        let is_stuck = !failed.is_empty() && cx.facts.membership_lock.is_none();
        is_stuck.then(|| Outcome::Stuck(failed.into_iter().collect()))
    }
}

/// New nodes join with the file's version and settings, so the control planes must have them first. That also holds for the operations that
/// follow a failed apply.
pub(crate) fn holds_joins(cx: Inputs<'_>) -> bool {
    match cx.desired.operation {
        Some(_) => cx.desired.update.is_halted(),
        None => Work::of(cx).has_control_plane(),
    }
}

fn stages(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let away = work.control_planes.iter();
    let away = away.filter(|it| !cx.facts.node(&it.name).connected);
    let waits = away.map(|it| WaitReason::Offline(it.name.clone()));
    let joiner = cx.facts.membership_lock.iter();
    let waits = waits.chain(joiner.map(|it| WaitReason::StepRunning(it.node.clone())));
    Decision::wait(waits).then(|| {
        let mut changes = match (work.servers.is_empty(), work.cluster) {
            (false, _) if cx.desired.update.kubelets_first && !work.nodes.is_empty() => {
                kubelets::next(cx, work)
            }
            (false, _) => servers::next(cx, work),
            (true, true) => cluster(cx, work),
            (true, false) => kubelets::next(cx, work),
        };
        let mut first = checks(cx, work).then(|| snapshot(cx, work));
        if first.is_idle() {
            return changes;
        }
        // Taking the first node out of the load balancers leaves their own nodes unknown, and so unchecked, for a moment. That must not
        // put it back.
        let out = &mut changes.out_of_balancers;
        out.retain(|it| balancers::has_left(cx, it));
        first.out_of_balancers.append(out);
        first
    })
}

/// One failure stops the whole rollout, because the next node would fail in the same way.
fn is_halted(cx: Inputs<'_>) -> bool {
    cx.facts.failed_nodes().next().is_some()
        || preflight_gate(cx.facts, cx.desired, cx.now) == Gate::Closed
}

/// Everything that can refuse the update does so before the first change.
fn checks(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let update = &cx.desired.update;
    if update.begun {
        return Decision::default();
    }
    let only_kubelet = work
        .nodes
        .iter()
        .filter(|it| !update.servers.contains(&it.name));
    let nodes = || work.servers.iter().chain(only_kubelet.clone());
    let mut decision = Decision::default();
    for node in nodes().filter(|it| !cx.facts.node(&it.name).is_marked(|it| it.update_prepared)) {
        decision.merge(work::prepare(cx, node));
    }
    // A control plane that an earlier update left broken may be the only one that could run the storage check.
    let first = nodes().next().filter(|_| update.uncertain.is_empty());
    decision.then(|| {
        first
            .and_then(|it| storage::check(cx, &it.name, StoragePurpose::Stop))
            .unwrap_or_default()
    })
}

fn snapshot(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    if !cx.desired.update.snapshot || work.servers.is_empty() {
        return Decision::default();
    }
    once(cx, StepKind::TakeSnapshot, || {
        health::snapshot_source(cx.facts, cx.desired).map(|node| Step::TakeSnapshot { node })
    })
}

fn cluster(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    Decision::wait(outage::not_in_service(cx, &work.control_planes, |_, _| {
        false
    }))
    .then(|| {
        once(cx, StepKind::UpdateCluster, || {
            let via = health::api_control_plane(cx.facts, cx.desired);
            via.map(|via| Step::UpdateCluster { via })
        })
    })
}

/// Starts a step that any healthy member can run, unless one of them is running it.
fn once(cx: Inputs<'_>, kind: StepKind, step: impl FnOnce() -> Option<Step>) -> Decision {
    if let Some(run) = cx.facts.running_step(kind) {
        return Decision::wait([WaitReason::StepRunning(run.on.clone())]);
    }
    match step() {
        Some(step) => attempt(cx, vec![step]),
        None => Decision::wait([WaitReason::NoHealthyMember]),
    }
}
