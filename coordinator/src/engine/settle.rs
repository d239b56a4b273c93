//! Takes results. Those that came together are written together: thousands of nodes may answer within a moment, and one flush to the
//! disk for each of them would be all that the cluster's loop does.

use super::cluster::ClusterLoop;
use super::examined;
use super::history::{self, Step};
use super::observe::{Added, Ended};
use super::pending_settings;
use super::records::*;
use super::shared::stored;
use super::view::Durable;
use crate::sessions::Share;
use crate::store::{Key, Transaction};
use quorate_planner::intent::NodeName;
use quorate_planner::membership::is_membership;
use quorate_planner::step::StepKind;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Measured, OrderDone, OrderResult, OrderStatus, Problem};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Results of one transaction: it stays small, and agents do not wait long for their acknowledgements.
pub(super) const RESULTS_TOGETHER: usize = 1_024;
/// An operator's write in between is rare, and the next look sees it.
const SETTLE_TRIES: u32 = 5;

/// A result as it came.
#[derive(Debug)]
pub(super) struct Came {
    pub node: String,
    pub done: OrderDone,
    /// Which may have waited here since.
    pub at_ms: u64,
    pub _share: Share,
}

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

impl ClusterLoop {
    /// In the order in which they came.
    pub(super) async fn finish_all(&mut self) -> Result<(), Problem> {
        let came = std::mem::take(&mut self.came);
        for some in came.chunks(RESULTS_TOGETHER) {
            self.finish(some).await?;
        }
        Ok(())
    }

    async fn finish(&mut self, came: &[Came]) -> Result<(), Problem> {
        let mut tries = 0;
        loop {
            let Some(view) = self.durable()? else {
                return Ok(());
            };
            let settled = self.on_record(&view, came);
            if settled.is_empty() {
                break;
            }
            tries += 1;
            let before = self.troubles.clone();
            match self.settle(&view, &settled).await {
                Ok(()) => break,
                // An operator wrote the cluster's record in the same moment.
                Err(problem) if problem.code == "refused-conflict" && tries < SETTLE_TRIES => {
                    self.troubles = before;
                }
                Err(problem) => return Err(problem),
            }
        }
        // Also for an order that was given up meanwhile: the agent need not keep its result.
        for it in came {
            if let Some(result) = &it.done.result {
                self.shared.acknowledge(&it.node, &result.id);
            }
        }
        Ok(())
    }

    /// Those that somebody waits for, each once: an agent tells a result again that was not acknowledged in time.
    fn on_record<'a>(&mut self, view: &Durable, came: &'a [Came]) -> Vec<Settled<'a>> {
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
            self.note_end(&it.node, pending.step, ended);
            if pending.step == StepKind::AddMember && result.member_id != 0 {
                self.tracker.added = Some(Added {
                    member: result.member_id,
                    via: it.node.clone(),
                    ended,
                });
            } else if matches!(pending.step, StepKind::RemoveMember | StepKind::Recover) {
                self.tracker.added = None;
            }
            if is_membership(pending.step) {
                self.hurry_members(view);
            }
            settled.push((Arc::clone(pending), result));
        }
        settled
    }

    /// What was reported before tells of a world that is gone.
    fn note_end(&mut self, node: &str, step: StepKind, ended: Ended) {
        let at_ms = ended.at_ms;
        self.ended.insert(node.to_owned(), ended);
        if is_membership(step) {
            self.membership_ended_ms = at_ms;
        }
        if step == StepKind::ApproveServing {
            self.approved_ms = at_ms;
        }
        if matches!(step, StepKind::SetObjects | StepKind::RestartProxies) {
            self.objects_ended_ms = at_ms;
        }
    }

    async fn settle(&mut self, view: &Durable, settled: &[Settled<'_>]) -> Result<(), Problem> {
        let cluster = Key::cluster(&self.cluster);
        let mut changes = Changes {
            // An operator may begin another operation in the same moment, which ends this one.
            transaction: Transaction::new().unchanged(cluster.clone(), view.stored),
            record: None,
            rejected_calls: 0,
            measured: None,
        };
        let refused = self.is_refused(view, settled)?;
        for (pending, result) in settled {
            let key = Key::order(&self.cluster, &result.id);
            changes.transaction = changes.transaction.delete(key);
            changes.rejected_calls += result.rejected_calls;
            let succeeded = result.status() == OrderStatus::Succeeded;
            if pending.step == StepKind::CheckStorage {
                self.storage_said(view, pending, result);
            } else if succeeded
                && pending.step == StepKind::Preflight
                && !refused
                && let Some(error) =
                    examined::may_pass(&result.findings, &pending.subject, &self.troubles)
            {
                self.say(view, &pending.subject, &error);
                let subject = NodeName(pending.subject.clone());
                self.trouble(pending.step, &subject, error, view.now);
            } else if succeeded {
                // Any earlier failure on the node may have come from a broken image, so an import clears them all.
                let is_import =
                    matches!(&pending.order.action, Some(Action::Install(it)) if it.images_only);
                self.troubles.retain(|t| {
                    t.subject.0 != pending.subject || !(is_import || t.kind == pending.step)
                });
                changes = self.succeeded(view, pending, result, changes);
            } else {
                self.failed(view, pending, result);
            }
        }
        let steps = settled
            .iter()
            .map(|(pending, result)| Step::finished(pending, result, view.now));
        let mut transaction = history::record(&self.shared.store, changes.transaction, steps);
        if let Some(record) = &changes.record {
            transaction = transaction.put(cluster, record);
        }
        if let Some(operation) = &view.operation
            && (operation.troubles != self.troubles
                || changes.rejected_calls > 0
                || changes.measured.is_some())
        {
            let mut operation = operation.clone();
            operation.troubles = self.troubles.clone();
            operation.rejected_calls += changes.rejected_calls;
            operation.measured = changes.measured.or(operation.measured);
            transaction = transaction.put(Key::operation(&operation.id), &operation);
        }
        self.commit(transaction).await
    }

    /// Asked once for all that came together: thousands of machines may lack the same image.
    fn is_refused(&mut self, view: &Durable, settled: &[Settled<'_>]) -> Result<bool, Problem> {
        if !settled.iter().any(|it| it.0.step == StepKind::Preflight) {
            return Ok(false);
        }
        let findings = self.reader.findings.look(&self.shared.store);
        let findings = findings.map_err(stored)?;
        Ok(examined::is_refused(&view.intent, &findings))
    }

    fn succeeded(
        &mut self,
        view: &Durable,
        pending: &OrderRecord,
        result: &OrderResult,
        mut changes: Changes,
    ) -> Changes {
        match pending.step {
            StepKind::Preflight => {
                let digest = view
                    .intent
                    .node(&NodeName(pending.subject.clone()))
                    .map(|n| n.wants.preflight.0.clone());
                let findings = FindingsRecord {
                    digest: digest.unwrap_or_default(),
                    findings: result.findings.clone(),
                };
                let key = Key::finding(&self.cluster, &pending.subject);
                changes.transaction = changes.transaction.put(key, &findings);
            }
            StepKind::StartMember => {
                if let Some(mut slot) = view
                    .slot
                    .clone()
                    .filter(|s| s.change.node.0 == pending.subject)
                {
                    slot.change.started = true;
                    let key = Key::slot(&self.cluster);
                    changes.transaction = changes.transaction.put(key, &slot);
                }
            }
            StepKind::Reset
            | StepKind::Drain
            | StepKind::StopServing
            | StepKind::DeleteNode
            | StepKind::UntaintNode
            | StepKind::TakeDown
            | StepKind::Recover => changes = noted(view, pending, changes),
            StepKind::RemoveMember => {
                if view.record.leaving.is_some() {
                    changes = noted(view, pending, changes);
                }
            }
            StepKind::Measure => {
                changes = noted(view, pending, changes);
                changes.measured.clone_from(&result.measured);
            }
            StepKind::ApplyManifests => {
                if let Some(Action::ApplyManifests(order)) = &pending.order.action {
                    let record = changes
                        .record
                        .get_or_insert_with(|| ClusterRecord::clone(&view.record));
                    record.applied = Some(order.digest.clone());
                }
            }
            StepKind::Finish | StepKind::UploadConfig => {
                // The bootstrap node creates the ConfigMaps when it finishes.
                let record = &view.record;
                let bootstraps =
                    !record.formed && record.founder.as_ref() == Some(&pending.subject);
                if record.spec.is_kubeadm()
                    && (bootstraps || pending.step == StepKind::UploadConfig)
                {
                    let record = changes
                        .record
                        .get_or_insert_with(|| ClusterRecord::clone(record));
                    let cluster = pending.order.cluster.as_ref();
                    record.uploaded_documents = cluster.map(|it| it.kubeadm_documents.clone());
                }
            }
            StepKind::Probe => {
                self.proven.insert(NodeName(pending.subject.clone()));
            }
            StepKind::RestartProxies => {
                if let Some(Action::RestartKubeProxy(order)) = &pending.order.action {
                    self.proxies
                        .extend(order.nodes.iter().cloned().map(NodeName));
                }
            }
            StepKind::Install
            | StepKind::ConfigureBalancer
            | StepKind::CreateAuthority
            | StepKind::Prepare
            | StepKind::JoinWorker
            | StepKind::ConfigureNode
            | StepKind::Found
            | StepKind::AddMember
            | StepKind::PromoteMember
            | StepKind::SetNames
            | StepKind::SetObjects
            | StepKind::SetCarriers
            | StepKind::Renew
            | StepKind::TaintNode
            | StepKind::StopNode
            | StepKind::StartNode
            | StepKind::CheckStorage
            | StepKind::HandOver
            | StepKind::ApproveServing => {}
        }
        let record = changes.record.as_ref().unwrap_or(&view.record);
        if let Some(in_effect) = pending_settings::after_step(record, &view.intent, pending) {
            changes.record = Some(ClusterRecord {
                in_effect,
                ..record.clone()
            });
        }
        let seconds = result.duration_ms as f64 / 1000.0;
        self.say(
            view,
            &pending.subject,
            &format!(
                "{} took {seconds:.1} s",
                quorate_planner::progress::describe(pending.step)
            ),
        );
        changes
    }
}

/// What the record says of the node, if that has changed.
fn noted(view: &Durable, pending: &OrderRecord, mut changes: Changes) -> Changes {
    let before = changes.record.as_ref().unwrap_or(&view.record);
    let mut record = before.clone();
    if pending.step == StepKind::Reset {
        record.dirty.remove(&pending.subject);
    }
    super::leaving::note(&mut record, pending);
    if pending.step == StepKind::UntaintNode {
        let transaction = super::dead::put_back(&mut record, &pending.subject, changes.transaction);
        return Changes {
            transaction,
            record: Some(record),
            ..changes
        };
    }
    super::recovery::note(&mut record, pending);
    super::drill::note(&mut record, pending);
    let same = record.dirty == before.dirty && record.leaving == before.leaving;
    if !same || record.recovery != before.recovery || record.drill != before.drill {
        changes.record = Some(record);
    }
    changes
}
