//! Records the results of orders. Results that arrive together are written in one transaction, because thousands of
//! nodes can answer at once and a disk flush for each would take all of the loop's time.

use super::context::Context;
use super::{failures, out_of_service, preflight_retry, storage};
use crate::engine::observe::StoredView;
use crate::engine::observe::sources::Ended;
use crate::engine::state::history::{self, Step};
use crate::engine::state::{ClusterRecord, FindingsRecord, OrderRecord, pending_settings};
use crate::sessions::Share;
use crate::store::{Key, Transaction};
use quorate_planner::model::{ActiveOperation, NodeName, StepKind};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Measured, OrderDone, OrderResult, OrderStatus, Problem};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Results of one transaction: it stays small, and agents do not wait long for their acknowledgements.
pub const RESULTS_TOGETHER: usize = 1_024;
/// An operator's write in between is rare, and the next look sees it.
const SETTLE_TRIES: u32 = 5;

/// A result as it came.
#[derive(Debug)]
pub struct ReceivedResult {
    pub node: String,
    pub done: OrderDone,
    /// Which may have waited here since.
    pub at_ms: u64,
    pub _share: Share,
}

/// Returns the new state of an operation after one of its orders has succeeded, if the operation keeps track of that step.
pub type AfterStep = fn(&ActiveOperation, &OrderRecord) -> Option<ActiveOperation>;

/// An order that is on record, and its result.
type Settled<'a> = (Arc<OrderRecord>, &'a OrderResult);

/// What results change, to be written at once.
struct Changes {
    transaction: Transaction,
    /// The cluster's, if any of them changed it.
    record: Option<ClusterRecord>,
    rejected_calls: u32,
    measured: Option<Measured>,
}

impl Changes {
    fn record<'a>(&'a self, view: &'a StoredView) -> &'a ClusterRecord {
        self.record.as_ref().unwrap_or(&view.record)
    }

    fn record_mut(&mut self, view: &StoredView) -> &mut ClusterRecord {
        self.record
            .get_or_insert_with(|| ClusterRecord::clone(&view.record))
    }
}

/// Records the results in the order in which they arrived, and acknowledges them.
pub async fn record_all(
    cx: &mut Context,
    came: Vec<ReceivedResult>,
    after_step: AfterStep,
) -> Result<(), Problem> {
    for batch in came.chunks(RESULTS_TOGETHER) {
        record_batch(cx, batch, after_step).await?;
    }
    Ok(())
}

async fn record_batch(
    cx: &mut Context,
    came: &[ReceivedResult],
    after_step: AfterStep,
) -> Result<(), Problem> {
    let mut tries = 0;
    loop {
        let Some(view) = cx.read_records()? else {
            return Ok(());
        };
        let settled = match_orders(cx, &view, came);
        if settled.is_empty() {
            break;
        }
        tries += 1;
        let before = cx.troubles.clone();
        match commit_batch(cx, &view, &settled, after_step).await {
            Ok(()) => break,
            // An operator wrote the cluster's record in the same moment.
            Err(problem) if problem.code == "refused-conflict" && tries < SETTLE_TRIES => {
                cx.troubles = before;
            }
            Err(problem) => return Err(problem),
        }
    }
    // Also for an order that was given up meanwhile: the agent need not keep its result.
    for it in came {
        if let Some(result) = &it.done.result {
            cx.shared.acknowledge(&it.node, &result.id);
        }
    }
    Ok(())
}

/// Those that somebody waits for, each once: an agent tells a result again that was not acknowledged in time.
fn match_orders<'a>(
    cx: &mut Context,
    view: &StoredView,
    came: &'a [ReceivedResult],
) -> Vec<Settled<'a>> {
    let mut seen = BTreeSet::new();
    let mut settled = Vec::new();
    for it in came {
        let Some(result) = &it.done.result else {
            continue;
        };
        let pending = view.pending.get(&result.id).filter(|p| p.on == it.node);
        let Some(pending) = pending.filter(|_| seen.insert(&result.id)) else {
            continue;
        };
        let ended = Ended {
            at_ms: it.at_ms,
            report: it.done.report,
        };
        cx.observer.order_ended(pending, result, ended);
        if pending.step.properties().changes_membership {
            cx.pacer.request_member_reports(view);
        }
        settled.push((Arc::clone(pending), result));
    }
    settled
}

async fn commit_batch(
    cx: &mut Context,
    view: &StoredView,
    settled: &[Settled<'_>],
    after_step: AfterStep,
) -> Result<(), Problem> {
    let cluster = Key::cluster(&cx.cluster);
    let mut changes = Changes {
        // An operator may begin another operation in the same moment, which ends this one.
        transaction: view.if_unchanged(),
        record: None,
        rejected_calls: 0,
        measured: None,
    };
    let refused = is_refused(cx, view, settled)?;
    for (pending, result) in settled {
        let key = Key::order(&cx.cluster, &result.id);
        changes.transaction = changes.transaction.delete(key);
        changes.rejected_calls += result.rejected_calls;
        let ok = result.status() == OrderStatus::Succeeded;
        if pending.step == StepKind::CheckStorage {
            storage::record_answer(cx, view, pending, result);
        } else if ok
            && pending.step == StepKind::Preflight
            && !refused
            && let Some(error) =
                preflight_retry::may_pass(&result.findings, &pending.subject, &cx.troubles)
        {
            cx.log(view, &pending.subject, &error);
            let subject = NodeName(pending.subject.clone());
            cx.record_failure(pending.step, &subject, error, view.now);
        } else if ok {
            // Any earlier failure on the node may have come from a broken image, so an import clears them all.
            let is_import =
                matches!(&pending.order.action, Some(Action::Install(it)) if it.images_only);
            cx.troubles.retain(|t| {
                t.subject.0 != pending.subject || !(is_import || t.kind == pending.step)
            });
            changes = succeeded(cx, view, pending, result, changes);
            let active = &changes.record(view).active;
            if let Some(active) = active.updated(|it| after_step(it, pending)) {
                changes.record_mut(view).active = active;
            }
        } else {
            failures::failed(cx, view, pending, result);
        }
    }
    let steps = settled
        .iter()
        .map(|(pending, result)| Step::finished(pending, result, view.now));
    let mut transaction = history::record(&cx.shared.store, changes.transaction, steps);
    if let Some(record) = &changes.record {
        transaction = transaction.put(cluster, record);
    }
    if let Some(operation) = &view.operation
        && (operation.troubles != cx.troubles
            || changes.rejected_calls > 0
            || changes.measured.is_some())
    {
        let mut operation = operation.clone();
        operation.troubles = cx.troubles.clone();
        operation.rejected_calls += changes.rejected_calls;
        operation.measured = changes.measured.or(operation.measured);
        transaction = transaction.put(Key::operation(&operation.id), &operation);
    }
    cx.commit(transaction).await
}

/// Asked once for all that came together: thousands of machines may lack the same image.
pub fn is_refused(
    cx: &mut Context,
    view: &StoredView,
    settled: &[Settled<'_>],
) -> Result<bool, Problem> {
    if !settled.iter().any(|it| it.0.step == StepKind::Preflight) {
        return Ok(false);
    }
    let findings = cx.observer.findings(&cx.shared)?;
    Ok(preflight_retry::is_refused(&view.intent, &findings))
}

/// Adds the effects of a successful order to `changes`.
fn succeeded(
    cx: &mut Context,
    view: &StoredView,
    pending: &OrderRecord,
    result: &OrderResult,
    mut changes: Changes,
) -> Changes {
    let subject = &pending.subject;
    match (pending.step, &pending.order.action) {
        (StepKind::Preflight, _) => {
            let node = view.intent.node(&NodeName(subject.clone()));
            let findings = FindingsRecord {
                digest: node
                    .map(|it| it.wants.preflight.0.clone())
                    .unwrap_or_default(),
                findings: result.findings.clone(),
            };
            let key = Key::finding(&cx.cluster, subject);
            changes.transaction = changes.transaction.put(key, &findings);
        }
        (StepKind::StartMember, _) => {
            if let Some(mut slot) = view.slot.clone().filter(|it| it.change.node.0 == *subject) {
                slot.change.started = true;
                changes.transaction = changes.transaction.put(Key::slot(&cx.cluster), &slot);
            }
        }
        (StepKind::Reset, _) if changes.record(view).dirty.contains(subject) => {
            changes.record_mut(view).dirty.remove(subject);
        }
        (StepKind::UntaintNode, _) => {
            let transaction = std::mem::take(&mut changes.transaction);
            changes.transaction =
                out_of_service::put_back(changes.record_mut(view), subject, transaction);
        }
        (StepKind::Measure, _) => changes.measured.clone_from(&result.measured),
        (StepKind::Finish | StepKind::UploadConfig, _) => {
            // The bootstrap node creates the ConfigMaps when it finishes.
            let record = &view.record;
            let bootstraps = !record.formed && record.founder.as_ref() == Some(subject);
            if record.spec.is_kubeadm() && (bootstraps || pending.step == StepKind::UploadConfig) {
                let cluster = pending.order.cluster.as_ref();
                changes.record_mut(view).uploaded_documents =
                    cluster.map(|it| it.kubeadm_documents.clone());
            }
        }
        (StepKind::Probe, _) => {
            cx.observer.proven.insert(NodeName(subject.clone()));
        }
        (_, Some(Action::ApplyManifests(order))) => {
            changes.record_mut(view).applied = Some(order.digest.clone())
        }
        (_, Some(Action::RestartKubeProxy(order))) => {
            let nodes = order.nodes.iter().cloned().map(NodeName);
            cx.observer.proxies.extend(nodes);
        }
        _ => {}
    }
    let record = changes.record(view);
    if let Some(in_effect) = pending_settings::after_step(record, &view.intent, pending) {
        changes.record_mut(view).in_effect = in_effect;
    }
    let (step, seconds) = (
        pending.step.properties().description,
        result.duration_ms as f64 / 1000.0,
    );
    cx.log(view, subject, &format!("{step} took {seconds:.1} s"));
    changes
}
