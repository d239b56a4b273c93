//! Acquires and releases the membership lock, and orders the steps of the one membership change that holds it.

use super::loop_state::LoopState;
use super::orders::OrderBuilder;
use super::{delivery, failures};
use crate::observe::View;
use quorate_planner::membership::reason;
use quorate_planner::model::{
    ChangeKind, Formation, Inputs, MembershipChange, MembershipDecision, MembershipStep, NodeName,
};
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, MembershipLockRecord, history};
use quorate_store::{Key, Transaction};
use std::sync::Arc;

/// Carries out the planner's decision about the membership change. Returns whether anything was written.
pub async fn carry_out(
    cx: &mut LoopState,
    view: &View,
    decision: &MembershipDecision,
) -> Result<bool, Problem> {
    let mut lock = MembershipLock { cx, view };
    match decision {
        MembershipDecision::Settled
        | MembershipDecision::Running(..)
        | MembershipDecision::Wait(_) => return Ok(false),
        MembershipDecision::Begin(change, step) => lock.acquire(change, step).await?,
        MembershipDecision::Continue(step) => {
            let change = view.facts.membership_lock.as_ref();
            lock.order(change, step, Transaction::new()).await?
        }
        MembershipDecision::Complete(node) => lock.complete(node).await?,
        MembershipDecision::Abandon(node) => lock.abandon(node).await?,
        MembershipDecision::Release(node) => lock.release_only(node).await?,
    }
    Ok(true)
}

struct MembershipLock<'a> {
    cx: &'a mut LoopState,
    view: &'a View,
}

impl MembershipLock<'_> {
    /// Writes the lock and the first order in one transaction, which fails if the lock is held.
    async fn acquire(
        &mut self,
        change: &MembershipChange,
        step: &MembershipStep,
    ) -> Result<(), Problem> {
        let cluster = &self.view.record.name;
        let lock = MembershipLockRecord {
            change: change.clone(),
        };
        let detail = format!("{cluster}: {} {}", change.kind.as_str(), change.node);
        let transaction = Transaction::new()
            .absent(Key::membership_lock(cluster))
            .put(Key::membership_lock(cluster), &lock)
            .audit(self.view.ordered_by(), "membership-begin", detail);
        self.order(Some(change), step, transaction).await
    }

    async fn order(
        &mut self,
        change: Option<&MembershipChange>,
        step: &MembershipStep,
        transaction: Transaction,
    ) -> Result<(), Problem> {
        let view = self.view;
        if let Some(change) = change
            && let MembershipStep::Remove { member, voter, .. } = step
        {
            let role = if voter.is_some() { "voter" } else { "learner" };
            let reason = reason::undone(view.inputs(), change);
            let line = format!("removing etcd {role} {member:x}: {reason}");
            self.cx.log(view, &change.node.0, &line);
        }
        let order = OrderBuilder::new(&self.cx.shared, view).membership(step);
        delivery::write_and_send(self.cx, view, &[Arc::new(order)], transaction).await
    }

    fn reason(&self, of: fn(Inputs<'_>, &MembershipChange) -> String) -> String {
        let view = self.view;
        let change = view.facts.membership_lock.as_ref();
        change.map_or_else(String::new, |change| of(view.inputs(), change))
    }

    async fn complete(&mut self, node: &NodeName) -> Result<(), Problem> {
        let mut transaction = self.release("membership-complete", node);
        let kind = self.view.facts.membership_lock.as_ref().map(|it| it.kind);
        let before = &self.view.record;
        let mut record = ClusterRecord::clone(before);
        if kind == Some(ChangeKind::Bootstrap) {
            record.formation.reach(Formation::Bootstrapped);
        } else if kind == Some(ChangeKind::Join) {
            // From now on a bootstrap node with an empty disk joins like any other node.
            record.formation.reach(Formation::Formed);
        }
        if record.formation != before.formation {
            transaction = transaction.put(Key::cluster(&record.name), &record);
        }
        self.cx.commit(transaction).await?;
        let line = match matches!(kind, Some(ChangeKind::Remove | ChangeKind::RemoveOrphan)) {
            true => "is no longer a member",
            false => "is a member",
        };
        self.cx.log(self.view, &node.0, line);
        Ok(())
    }

    /// The change was not made: its last order has ended, and etcd's members are as before.
    async fn release_only(&mut self, node: &NodeName) -> Result<(), Problem> {
        let transaction = self.release("membership-release", node);
        self.cx.commit(transaction).await?;
        let change = self.view.facts.membership_lock.as_ref();
        let line = match change.is_some_and(|it| it.kind == ChangeKind::Join) {
            true => "waits for its turn again",
            false => "is still a member",
        };
        let reason = self.reason(reason::released);
        let line = format!("{line}; the membership lock was released: {reason}");
        self.cx.log(self.view, &node.0, &line);
        Ok(())
    }

    async fn abandon(&mut self, node: &NodeName) -> Result<(), Problem> {
        let mut record = ClusterRecord::clone(&self.view.record);
        record.dirty.insert(node.0.clone());
        let kind = self.view.facts.membership_lock.as_ref().map(|it| it.kind);
        let reason = self.reason(reason::undone);
        let failed = (kind == Some(ChangeKind::Join))
            .then(|| failures::join_failed(self.cx, self.view, node, &reason));
        let transaction = self
            .release("membership-abandon", node)
            .put(Key::cluster(&record.name), &record);
        let transaction = history::record(&self.cx.shared.store, transaction, failed);
        self.cx.commit(transaction).await?;
        let line = match kind == Some(ChangeKind::Bootstrap) {
            true => "the bootstrap starts again",
            false => "its join was abandoned, and it is not an etcd member",
        };
        let line = format!("{line}; the membership lock was released: {reason}");
        self.cx.log(self.view, &node.0, &line);
        Ok(())
    }

    fn release(&self, what: &str, node: &NodeName) -> Transaction {
        let cluster = &self.view.record.name;
        let transaction = self
            .view
            .if_unchanged()
            .delete(Key::membership_lock(cluster))
            .audit(self.view.ordered_by(), what, format!("{cluster}: {node}"));
        let change = self.view.facts.membership_lock.as_ref();
        let held = change.map_or(0, |it| self.view.now.since(it.since));
        match &self.view.operation {
            Some(operation) => {
                let mut operation = operation.clone();
                operation.membership_held_ms += held;
                operation.failures = self.cx.failures.clone();
                transaction.put(Key::operation(&operation.id), &operation)
            }
            None => transaction,
        }
    }
}
