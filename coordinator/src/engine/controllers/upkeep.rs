//! Runs the cures that risk nothing, and patches the nodes in the maintenance window.

use crate::engine::execute::LoopState;
use crate::engine::observe::{Observation, View};
use crate::engine::operations::repair::admit::{self, Cures};
use crate::engine::operations::{Admission, maintenance};
use crate::engine::state::{ClusterRecord, OperationKind};
use quorate_planner::model::{ActiveOperation, Capability, DesiredNode, Inputs, Time};
use quorate_planner::operations::repair::signer;
use quorate_planner::safety::outage::{self, Outage};
use quorate_proto::cure::NOSPACE;
use quorate_proto::v1::{Cure, Problem};

const AUTOMATIC: [Cure; 2] = [Cure::RenewKubeletCertificates, Cure::Defragment];
/// The pauses before the second and the third attempt. After that, a cure waits until its symptom has gone.
const PAUSES_MS: [u64; 2] = [5 * 60 * 1_000, 60 * 60 * 1_000];

/// Starts what is due in an idle cluster. Returns whether the record changed.
pub async fn run(cx: &LoopState, admission: &Admission<'_>, view: &View) -> Result<bool, Problem> {
    let is_new = view
        .record
        .adoption
        .as_ref()
        .is_some_and(|it| it.is_new(view.now));
    if view.is_busy() || is_new || !view.record.formation.is_formed() {
        return Ok(false);
    }
    Ok(repair(cx, admission, view).await? || patch(admission, view).await?)
}

async fn repair(cx: &LoopState, admission: &Admission<'_>, view: &View) -> Result<bool, Problem> {
    let stored = &view.record.upkeep.attempts;
    let (mut attempts, mut cures) = (stored.clone(), Cures::new());
    attempts.retain(|node, _| view.record.spec.node(node).is_some());
    let nodes = view
        .desired
        .nodes
        .iter()
        .filter(|_| view.record.spec.maintenance.auto_repair);
    for (node, cure) in nodes.flat_map(|node| AUTOMATIC.map(|cure| (node, cure))) {
        let name = &node.name.0;
        match has_symptom(view, node, cure) {
            Some(true) => {
                let earlier = stored.get(name).and_then(|it| it.get(&cure.to_string()));
                if is_due(earlier.map_or(&[], Vec::as_slice), view.now) && is_safe(view, node, cure)
                {
                    attempts
                        .entry(name.clone())
                        .or_default()
                        .entry(cure.to_string())
                        .or_default()
                        .push(view.now.0);
                    cures.insert((cure, name.clone()), Vec::new());
                }
            }
            Some(false) => drop(
                attempts
                    .get_mut(name)
                    .map(|it| it.remove(&cure.to_string())),
            ),
            None => {}
        }
    }
    attempts.retain(|_, it| !it.is_empty());
    if attempts == *stored {
        return Ok(false);
    }
    let mut record = ClusterRecord::clone(&view.record);
    record.upkeep.attempts = attempts;
    match cures.is_empty() {
        true => cx.commit(view.update(&record)).await?,
        false => drop(
            admit::start(
                admission,
                record,
                view.stored,
                &cures,
                (&view.facts, &view.desired),
            )
            .await?,
        ),
    }
    Ok(true)
}

/// `None` if the node's report does not tell.
fn has_symptom(view: &View, node: &DesiredNode, cure: Cure) -> Option<bool> {
    view.facts.node(&node.name).markers.known()?;
    let report = view.agents.get(&node.name.0)?.report.as_ref()?;
    if cure == Cure::Defragment {
        let etcd = report
            .etcd
            .as_ref()
            .filter(|it| it.linearizable && it.alarms_known)?;
        return Some(etcd.has_alarm(NOSPACE) || etcd.is_fragmented());
    }
    let now = i64::try_from(view.now.0 / 1_000).ok()?;
    Some(
        report
            .certificates
            .iter()
            .any(|it| it.is_overdue_for_kubelet(now)),
    )
}

fn is_due(attempts: &[u64], now: Time) -> bool {
    let Some(last) = attempts.last() else {
        return true;
    };
    PAUSES_MS
        .get(attempts.len() - 1)
        .is_some_and(|pause| now.since(Time(*last)) >= *pause)
}

/// A repair that has to wait would hold up the operator's own work, and with fewer than three voters clients would feel a defragmentation.
fn is_safe(view: &View, node: &DesiredNode, cure: Cure) -> bool {
    let (facts, desired) = (&view.facts, &*view.desired);
    let cx = Inputs {
        facts,
        desired,
        now: view.now,
    };
    let has_joined = facts
        .node(&node.name)
        .is_marked(|it| it.finished || it.worker);
    let is_possible = has_joined
        && facts.is_able(&node.name, Capability::Repair)
        && admit::suits(cure, &node.name.0, desired);
    is_possible
        && match cure == Cure::Defragment {
            true => {
                admit::is_full(facts)
                    || (facts.voters() >= 3
                        && outage::blockers(cx, node, Outage::Update, false).is_empty())
            }
            false => signer(cx, node).is_some(),
        }
}

/// Each window is used once, so a patch that fails is not repeated before the next one.
async fn patch(admission: &Admission<'_>, view: &View) -> Result<bool, Problem> {
    let window = view.record.spec.maintenance.window.as_ref();
    let Some(end) = window
        .and_then(|it| it.end_if_open(view.now.0))
        .filter(|it| *it != view.record.upkeep.window_end_ms)
    else {
        return Ok(false);
    };
    // After a restart of the coordinator, a node that is about to reconnect would miss the window.
    if view
        .facts
        .nodes
        .values()
        .any(|it| it.may_reconnect(view.now))
    {
        return Ok(false);
    }
    let seen = Observation {
        desired: (*view.desired).clone(),
        facts: view.facts.clone(),
        now: view.now,
    };
    let patch = maintenance::admit::scheduled(&seen, &view.record.upkeep.unpatched, Time(end));
    if patch.batches.is_empty() {
        return Ok(false);
    }
    let mut record = view.record.with(ActiveOperation::Maintenance(patch));
    record.upkeep.window_end_ms = end;
    record.upkeep.unpatched.clear();
    admission
        .start(OperationKind::NodePatch, record, view.stored)
        .await?;
    Ok(true)
}
