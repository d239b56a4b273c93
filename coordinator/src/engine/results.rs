//! What becomes of orders that fail or are lost, and of operations that end. [`super::settle`] takes results.

use super::cluster::ClusterLoop;
use super::history::{self, Step};
use super::records::*;
use super::shared::stored;
use super::view::{Durable, View};
use crate::store::{FINISHED_OPERATIONS_KEPT, Key, Kind, Prefix, Store, Transaction};
use quorate_planner::facts::{MAX_ATTEMPTS, Trouble};
use quorate_planner::intent::NodeName;
use quorate_planner::joining::JOINER_SILENT_MS;
use quorate_planner::step::StepKind;
use quorate_planner::time::Time;
use quorate_proto::problem::ORDER_CANCELLED;
use quorate_proto::v1::{OrderResult, Problem};

/// Pauses before the second and the third try: most hiccups pass in seconds.
const PAUSE_MS: [u64; MAX_ATTEMPTS as usize] = [2_000, 10_000, 10_000];
/// An agent ends an order at its deadline itself; if nothing comes this long after that, the order counts as lost.
const LOST_AFTER_DEADLINE_MS: u64 = 60_000;
/// A node that is touched holds up the others: longer than an agent on a busy machine is silent, shorter than an order may take.
const TOUCHED_SILENT_MS: u64 = 30_000;
/// More than are kept, before the oldest are looked for: they are read for that.
const FORGOTTEN_TOGETHER: usize = 50;
/// What a promotion answers while the learner is not ready: asked again as long as the joiner lives.
const NOT_YET: [&str; 3] = ["learner-not-ready", "learner-not-started", "order-timeout"];

/// Whether a failure only means that the step is to be repeated.
pub(super) fn is_not_yet(step: StepKind, problem: &Problem) -> bool {
    step == StepKind::PromoteMember && NOT_YET.contains(&problem.code.as_str())
}

/// Steps that start a control plane and are also ordered when no operation is under way.
pub(super) const RUN_AT_REST: [StepKind; 2] = [StepKind::Found, StepKind::Finish];

/// Troubles of before a restart, after which the time of day may be an earlier one: no pause is longer than it was.
pub(super) fn resumed(troubles: &[Trouble], now: Time) -> Vec<Trouble> {
    let latest = now.plus(PAUSE_MS.into_iter().max().unwrap_or_default());
    let known = troubles.iter().cloned();
    let known = known.map(|it| Trouble {
        retry_at: it.retry_at.min(latest),
        ..it
    });
    known.collect()
}

impl ClusterLoop {
    pub(super) fn failed(&mut self, view: &Durable, pending: &OrderRecord, result: &OrderResult) {
        let problem = result
            .problem
            .clone()
            .unwrap_or_else(|| Problem::new("order-failed", "the order failed"));
        if is_not_yet(pending.step, &problem) {
            return;
        }
        self.say(
            view,
            &pending.subject,
            &format!(
                "{}: {problem}",
                quorate_planner::progress::describe(pending.step)
            ),
        );
        for line in &result.log_tail {
            self.say(view, &pending.subject, &format!("  | {line}"));
        }
        // An order of an earlier operation ran with what this one may have corrected.
        let operation = view.operation.as_ref();
        let earlier = operation.is_some_and(|it| it.id != pending.order.operation);
        let cancelled = problem.code == ORDER_CANCELLED;
        let permanent = cancelled || (problem.is_permanent() && pending.step.brings_up());
        if earlier && permanent {
            return;
        }
        let subject = NodeName(pending.subject.clone());
        let trouble = self.trouble(pending.step, &subject, problem.to_string(), view.now);
        trouble.permanent = permanent;
        if pending.step == StepKind::Probe {
            self.give_up_proof(view.record.spec.probes);
        }
    }

    /// After as many tries as the file grants; every member fails at it by itself.
    fn give_up_proof(&mut self, tries: u32) {
        let proofs = self
            .troubles
            .iter_mut()
            .filter(|it| it.kind == StepKind::Probe);
        for trouble in proofs {
            trouble.permanent |= trouble.attempts >= tries;
        }
    }

    pub(super) fn trouble(
        &mut self,
        kind: StepKind,
        subject: &NodeName,
        error: String,
        now: Time,
    ) -> &mut Trouble {
        let attempts = match self
            .troubles
            .iter()
            .position(|t| t.kind == kind && &t.subject == subject)
        {
            Some(at) => self.troubles.remove(at).attempts + 1,
            None => 1,
        };
        let pause = PAUSE_MS[(attempts as usize - 1).min(PAUSE_MS.len() - 1)];
        self.troubles.push(Trouble {
            subject: subject.clone(),
            kind,
            attempts,
            last_error: error,
            retry_at: now.plus(pause),
            permanent: false,
        });
        let last = self.troubles.len() - 1;
        &mut self.troubles[last]
    }

    /// The join as a whole counts once, whichever of its orders failed how often.
    pub(super) fn join_failed(&mut self, view: &View, node: &NodeName, reason: &str) -> Step {
        let parts = [StepKind::StartMember, StepKind::PromoteMember];
        let is_part = |it: &Trouble| &it.subject == node && parts.contains(&it.kind);
        let last = self.troubles.iter().rfind(|it| is_part(it));
        let error = last.map_or(reason, |it| &it.last_error).to_owned();
        let permanent = last.is_some_and(|it| it.permanent);
        self.troubles.retain(|it| !is_part(it));
        let problem = Problem::new("join-abandoned", "the join was abandoned").because(&error);
        self.trouble(StepKind::AddMember, node, error, view.now)
            .permanent = permanent;
        let operation = view.operation.as_ref();
        Step::failed(operation, StepKind::AddMember, &node.0, problem, view.now)
    }

    /// Orders that will bring no result: their node is gone while the membership change has to go on, or they are long overdue.
    pub(super) async fn give_up_lost(&mut self, view: &mut View) -> Result<(), Problem> {
        let started_ms = self.shared.started_ms;
        let lost: Vec<_> = view
            .pending
            .values()
            .filter(|p| is_lost(view, p, started_ms))
            .cloned()
            .collect();
        for pending in &lost {
            let delete = Transaction::new().delete(Key::order(&self.cluster, &pending.order.id));
            let step = Step::lost(pending, view.now);
            self.commit(history::record(&self.shared.store, delete, [step]))
                .await?;
            if view.record.spec.node(&pending.on).is_none() {
                continue;
            }
            let error = format!("{} gave no result", pending.on);
            self.say(
                view,
                &pending.subject,
                &format!(
                    "{}: {error}",
                    quorate_planner::progress::describe(pending.step)
                ),
            );
            if pending.step != StepKind::PromoteMember {
                self.trouble(
                    pending.step,
                    &NodeName(pending.subject.clone()),
                    error,
                    view.now,
                );
            }
        }
        if !lost.is_empty()
            && let Some(newer) = self.look()?
        {
            *view = newer;
        }
        Ok(())
    }

    /// For all at once: thousands may come back while each has an order. Who is away is owed its orders when it connects.
    pub(super) fn redeliver(&mut self, view: &View) {
        let mut owed = std::mem::take(&mut self.owed);
        owed.retain(|node| view.agents.get(node).is_some_and(|it| it.connected));
        for pending in view.pending.values().filter(|it| owed.contains(&it.on)) {
            self.interrupts.sent.remove(&pending.order.id);
            // Agents refuse orders of an earlier run of the coordinator; the order is still the one on record.
            let mut order = pending.order.clone();
            order.epoch = self.shared.epoch;
            self.send(&pending.on, &order, Vec::new());
        }
    }

    pub(super) async fn end_operation(
        &mut self,
        view: &View,
        state: OperationState,
        problem: Option<Problem>,
    ) -> Result<(), Problem> {
        let record = ClusterRecord::clone(&view.record);
        self.end_operation_with(view, record, state, problem).await
    }

    /// With a change of the record that is written in the same moment.
    pub(super) async fn end_operation_with(
        &mut self,
        view: &View,
        mut record: ClusterRecord,
        state: OperationState,
        problem: Option<Problem>,
    ) -> Result<(), Problem> {
        let Some(operation) = &view.operation else {
            return Ok(());
        };
        let operation = OperationRecord {
            problem,
            troubles: self.troubles.clone(),
            ..operation.clone()
        };
        let mut operation = operation.ended(state, view.now.0);
        record.operation = None;
        if operation.kind == super::apply::KIND && state == OperationState::Done {
            record.unproven = false;
            let lines = super::status::components::lines(&record, &view.agents, view.now);
            operation.pending_settings =
                super::pending_settings::abridged(&record, &view.facts, &lines);
        }
        let transaction = Transaction::new()
            .put(Key::operation(&operation.id), &operation)
            .unchanged(Key::cluster(&record.name), view.stored)
            .put(Key::cluster(&record.name), &record)
            .audit(
                &operation.ordered_by,
                "operation-end",
                format!("{}: {}", operation.id, state.word()),
            );
        self.commit(forget_old(&self.shared.store, transaction)?)
            .await?;
        self.tell_end(&operation);
        // What has just failed for good, or was cancelled, is not retried in the background. The next operation tries it again.
        self.troubles.retain(|it| {
            let exhausted = it.kind == StepKind::Finish && it.given_up();
            exhausted || (it.permanent && RUN_AT_REST.contains(&it.kind))
        });
        self.proven.clear();
        Ok(())
    }
}

/// Adds to a transaction what removes the oldest of the operations that have ended, once there are more than are kept.
pub(super) fn forget_old(store: &Store, transaction: Transaction) -> Result<Transaction, Problem> {
    let all = Prefix::all(Kind::Operation);
    if store.revisions(&all).len() < FINISHED_OPERATIONS_KEPT + FORGOTTEN_TOGETHER {
        return Ok(transaction);
    }
    let ended = |operation: &OperationRecord| operation.finished_ms != 0;
    let old = store.surplus(&all, FINISHED_OPERATIONS_KEPT, ended);
    let keys = old.map_err(stored)?.into_iter();
    Ok(keys.fold(transaction, |transaction, id| {
        transaction
            .delete(Key::operation(&id))
            .delete(Key::history(&id))
    }))
}

/// Results that came while there was no coordinator are told to the next one: no order is older to it than itself.
fn is_lost(view: &View, pending: &OrderRecord, started_ms: u64) -> bool {
    let overdue = u64::from(pending.order.timeout_seconds) * 1_000 + LOST_AFTER_DEADLINE_MS;
    let age = view.now.0.saturating_sub(pending.sent_ms.max(started_ms));
    let node = view.facts.node(&NodeName(pending.on.clone()));
    // The file that named it was corrected before anything was formed.
    if view.record.spec.node(&pending.on).is_none() {
        return true;
    }
    let silent = node.is_silent(JOINER_SILENT_MS, view.now);
    match pending.step {
        // Harmless when it runs late: a member that was removed is never let in again.
        StepKind::StartMember => silent || age > overdue,
        // Runs on a member for another node. It may still be carried out there until its own deadline.
        StepKind::AddMember
        | StepKind::PromoteMember
        | StepKind::RemoveMember
        | StepKind::Probe
        | StepKind::SetObjects
        | StepKind::RestartProxies
        | StepKind::Drain
        | StepKind::DeleteNode
        | StepKind::TaintNode
        | StepKind::UntaintNode
        | StepKind::CheckStorage
        // Until its own deadline something may be down.
        | StepKind::TakeDown
        | StepKind::Measure
        | StepKind::ApproveServing => {
            (silent && age > u64::from(pending.order.timeout_seconds) * 1_000) || age > overdue
        }
        StepKind::Preflight
        | StepKind::Install
        | StepKind::ConfigureBalancer
        | StepKind::CreateAuthority
        | StepKind::Prepare
        | StepKind::Finish
        | StepKind::JoinWorker
        | StepKind::ApplyManifests
        | StepKind::UploadConfig
        | StepKind::ConfigureNode
        | StepKind::Reset
        | StepKind::Found => node.connected && age > overdue,
        // Until its result is known nobody may be added, unless the operator has given this machine up too.
        StepKind::Recover => {
            let recovery = view.record.recovery.as_ref();
            let gone = recovery.is_some_and(|it| it.gone.iter().any(|gone| gone.0 == pending.on));
            if node.connected { age > overdue } else { gone }
        }
        // Safe to run twice and at any time; a node that has died is not waited for.
        StepKind::SetNames
        | StepKind::SetCarriers
        | StepKind::Renew
        | StepKind::HandOver
        | StepKind::StopServing
        | StepKind::StopNode
        | StepKind::StartNode => {
            node.is_silent(TOUCHED_SILENT_MS, view.now) || age > overdue
        }
    }
}
