//! Records the results of orders. Results that arrive together are written in one transaction, because thousands of
//! nodes can answer at once and a disk flush for each would take all of the loop's time.

use super::loop_state::LoopState;
use super::{failures, out_of_service, preflight_retry, storage};
use crate::observe::StoredView;
use crate::observe::sources::OrderEnd;
use quorate_access::sessions::Share;
use quorate_planner::model::{ActiveOperation, Formation, NodeName, StepKind};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, Measured, OrderDone, OrderResult, OrderStatus, Problem};
use quorate_state::history::{self, StepEntry};
use quorate_state::{ClusterRecord, FindingsRecord, OrderRecord, pending_settings, updates};
use quorate_store::{Key, Transaction};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The limit on results in one transaction, so that it stays small and agents get their acknowledgements soon.
pub const RESULT_BATCH: usize = 1_024;
/// Attempts after a write conflict. Conflicts with an operator's request are rare, and the next read sees that write.
const COMMIT_ATTEMPTS: u32 = 5;

/// A result as it was received.
#[derive(Debug)]
pub struct ReceivedResult {
    pub node: String,
    pub done: OrderDone,
    /// When it arrived. It may have been queued since.
    pub at_ms: u64,
    pub _share: Share,
}

/// Returns the new state of an operation after one of its orders has succeeded, if the operation keeps track of that step.
pub type AfterStep = fn(&ActiveOperation, &OrderRecord) -> Option<ActiveOperation>;

/// A stored order and its result.
type Matched<'a> = (Arc<OrderRecord>, &'a OrderResult);

/// The changes from a batch of results, which are written together.
struct Changes {
    transaction: Transaction,
    /// The cluster's record, if a result changed it.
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
    cx: &mut LoopState,
    received: Vec<ReceivedResult>,
    after_step: AfterStep,
) -> Result<(), Problem> {
    for batch in received.chunks(RESULT_BATCH) {
        record_batch(cx, batch, after_step).await?;
    }
    Ok(())
}

async fn record_batch(
    cx: &mut LoopState,
    received: &[ReceivedResult],
    after_step: AfterStep,
) -> Result<(), Problem> {
    let mut tries = 0;
    loop {
        let Some(view) = cx.read_records()? else {
            return Ok(());
        };
        let matched = match_orders(cx, &view, received);
        if matched.is_empty() {
            break;
        }
        tries += 1;
        let before = cx.failures.clone();
        match commit_batch(cx, &view, &matched, after_step).await {
            Ok(()) => break,
            // An operator wrote the cluster's record in the same moment.
            Err(problem) if problem.code == Code::RefusedConflict && tries < COMMIT_ATTEMPTS => {
                cx.failures = before;
            }
            Err(problem) => return Err(problem),
        }
    }
    // Acknowledge the results of abandoned orders too, so that the agent can discard them.
    for it in received {
        if let Some(result) = &it.done.result {
            cx.shared.acknowledge(&it.node, &result.id);
        }
    }
    Ok(())
}

/// Matches results to stored orders, each only once, because an agent resends a result that was not acknowledged in time.
fn match_orders<'a>(
    cx: &mut LoopState,
    view: &StoredView,
    received: &'a [ReceivedResult],
) -> Vec<Matched<'a>> {
    let mut seen = BTreeSet::new();
    let mut matched = Vec::new();
    for it in received {
        let Some(result) = &it.done.result else {
            continue;
        };
        let pending = view.pending.get(&result.id).filter(|p| p.on == it.node);
        let Some(pending) = pending.filter(|_| seen.insert(&result.id)) else {
            continue;
        };
        let ended = OrderEnd {
            at_ms: it.at_ms,
            report: it.done.report,
        };
        cx.observer.order_ended(pending, result, ended);
        if pending.step.properties().changes_membership {
            cx.pacer.request_member_reports(view);
        }
        matched.push((Arc::clone(pending), result));
    }
    matched
}

async fn commit_batch(
    cx: &mut LoopState,
    view: &StoredView,
    matched: &[Matched<'_>],
    after_step: AfterStep,
) -> Result<(), Problem> {
    let cluster = Key::cluster(&cx.cluster);
    let mut changes = Changes {
        // An operator may concurrently start another operation, which supersedes this one.
        transaction: view.if_unchanged(),
        record: None,
        rejected_calls: 0,
        measured: None,
    };
    let refused = is_refused(cx, view, matched)?;
    for (pending, result) in matched {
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
                preflight_retry::transient_failure(&result.findings, &pending.subject, &cx.failures)
        {
            cx.log(view, &pending.subject, &error);
            let subject = NodeName(pending.subject.clone());
            cx.record_failure(pending.step, &subject, error, view.now);
        } else if ok {
            // Any earlier failure on the node may have come from a broken image, so an import clears them all.
            let is_import =
                matches!(&pending.order.action, Some(Action::Install(it)) if it.images_only);
            cx.failures.retain(|t| {
                t.subject.0 != pending.subject || !(is_import || t.kind == pending.step)
            });
            changes = succeeded(cx, view, pending, result, changes);
            let active = &changes.record(view).active;
            if let Some(active) = active.updated(|it| after_step(it, pending)) {
                changes.record_mut(view).active = active;
            }
        } else {
            let problem = result.problem.as_ref();
            if problem.is_some_and(|it| it.code == Code::UpdateRolledBack) {
                updates::after_rollback(changes.record_mut(view), pending);
            }
            failures::failed(cx, view, pending, result);
        }
    }
    let steps = matched
        .iter()
        .map(|(pending, result)| StepEntry::finished(pending, result, view.now));
    let mut transaction = history::record(&cx.shared.store, changes.transaction, steps);
    if let Some(record) = &changes.record {
        transaction = transaction.put(cluster, record);
    }
    if let Some(operation) = &view.operation
        && (operation.failures != cx.failures
            || changes.rejected_calls > 0
            || changes.measured.is_some())
    {
        let mut operation = operation.clone();
        operation.failures = cx.failures.clone();
        operation.rejected_calls += changes.rejected_calls;
        operation.measured = changes.measured.or(operation.measured);
        transaction = transaction.put(Key::operation(&operation.id), &operation);
    }
    cx.commit(transaction).await
}

/// Whether a preflight check has failed permanently. Evaluated once for each batch, because thousands of nodes may lack the same image.
pub fn is_refused(
    cx: &mut LoopState,
    view: &StoredView,
    matched: &[Matched<'_>],
) -> Result<bool, Problem> {
    if !matched.iter().any(|it| it.0.step == StepKind::Preflight) {
        return Ok(false);
    }
    let findings = cx.observer.findings(&cx.shared)?;
    Ok(preflight_retry::is_refused(&view.desired, &findings))
}

/// Adds the effects of a successful order to `changes`.
fn succeeded(
    cx: &mut LoopState,
    view: &StoredView,
    pending: &OrderRecord,
    result: &OrderResult,
    mut changes: Changes,
) -> Changes {
    let subject = &pending.subject;
    match (pending.step, &pending.order.action) {
        (StepKind::Preflight, _) => {
            let node = view.desired.node(&NodeName(subject.clone()));
            let findings = FindingsRecord {
                digest: node
                    .map(|it| it.markers.preflight.0.clone())
                    .unwrap_or_default(),
                findings: result.findings.clone(),
            };
            let key = Key::finding(&cx.cluster, subject);
            changes.transaction = changes.transaction.put(key, &findings);
        }
        (StepKind::StartMember, _) => {
            let lock = view.membership_lock.clone();
            if let Some(mut lock) = lock.filter(|it| it.change.node.0 == *subject) {
                lock.change.started = true;
                let key = Key::membership_lock(&cx.cluster);
                changes.transaction = changes.transaction.put(key, &lock);
            }
        }
        (StepKind::Reset, _) if changes.record(view).dirty.contains(subject) => {
            let record = changes.record_mut(view);
            record.dirty.remove(subject);
            record.survivors.remove(subject);
            cx.failures.retain(|failure| {
                failure.subject.0 != *subject || failure.kind != StepKind::DiscardMember
            });
        }
        (StepKind::DiscardMember, _) if changes.record(view).survivors.contains(subject) => {
            let record = changes.record_mut(view);
            record.dirty.remove(subject);
            record.survivors.remove(subject);
        }
        (StepKind::UntaintNode, _) => {
            let transaction = std::mem::take(&mut changes.transaction);
            changes.transaction =
                out_of_service::record_untainted(changes.record_mut(view), subject, transaction);
        }
        (StepKind::Adopt, _) => changes.record_mut(view).end_adoption_of(subject),
        (StepKind::Measure, _) => changes.measured.clone_from(&result.measured),
        (StepKind::Finish, _) if view.record.spec.has_external_etcd() => {
            let cluster = pending.order.cluster.as_ref();
            if let Some(cluster) = cluster.filter(|it| !it.etcd_servers.is_empty())
                && changes.record(view).formation < Formation::ApiFormed
            {
                let record = changes.record_mut(view);
                // The external etcd now holds a Kubernetes cluster, so neither is ever bootstrapped again.
                record.formation = Formation::ApiFormed;
                record.uploaded_documents = Some(cluster.kubeadm_documents.clone());
                record.in_effect.bootstrap.take_if(|_| {
                    cluster.kubeadm_documents == record.spec.cluster.kubeadm_documents
                });
            }
        }
        (StepKind::Finish | StepKind::UploadConfig, _) => {
            // The bootstrap node creates the ConfigMaps when it finishes.
            let record = &view.record;
            let bootstraps =
                !record.formation.is_formed() && record.bootstrap_node.as_ref() == Some(subject);
            if record.spec.has_kubernetes()
                && (bootstraps || pending.step == StepKind::UploadConfig)
            {
                let cluster = pending.order.cluster.as_ref();
                changes.record_mut(view).uploaded_documents =
                    cluster.map(|it| it.kubeadm_documents.clone());
            }
        }
        (StepKind::Probe | StepKind::ProbeVirtualIp, action) => {
            cx.observer.past.probed.insert(NodeName(subject.clone()));
            if let Some(Action::ProbeEndpoint(order)) = action
                && result.servers_seen.len() < order.servers.len()
                && result.servers_seen.iter().all(|name| name == subject)
                && !std::mem::replace(&mut cx.observer.past.probe_was_blind, true)
                && view
                    .desired
                    .nodes
                    .iter()
                    .all(|node| node.control_plane || !node.worker)
            {
                let line = "warning: only a machine that is no backend can verify this load balancer, and the cluster has no such worker; check in the load balancer that all backends are healthy";
                cx.log(view, subject, line);
            }
        }
        (_, Some(Action::TakeSnapshot(order))) => {
            let line = format!("saved the snapshot {} before the update", order.snapshot);
            cx.log(view, subject, &line);
        }
        (StepKind::ApplyManifests, Some(Action::ApplyManifests(order))) => {
            changes.record_mut(view).applied_addons = Some(order.digest.clone())
        }
        (_, Some(Action::RestartKubeProxy(order))) => {
            let nodes = order.nodes.iter().cloned().map(NodeName);
            cx.observer.past.restarted_proxies.extend(nodes);
        }
        _ => {}
    }
    if updates::is_recorded(changes.record(view), pending) {
        updates::after_step(changes.record_mut(view), pending);
    }
    let record = changes.record(view);
    if let Some(in_effect) = pending_settings::after_step(record, &view.desired, pending) {
        changes.record_mut(view).in_effect = in_effect;
    }
    let step = pending.step.properties().description;
    let seconds = result.duration_ms as f64 / 1000.0;
    cx.log(view, subject, &format!("{step} took {seconds:.1} s"));
    changes
}
