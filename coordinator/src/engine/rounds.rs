//! One round of a cluster's loop: look, decide, and begin what was decided.

use super::carry::Carrier;
use super::cluster::ClusterLoop;
use super::isolation;
use super::patience::{self, Patience};
use super::records::*;
use super::view::View;
use crate::store::{Key, Transaction};
use quorate_planner::facts::ChangeKind;
use quorate_planner::founding;
use quorate_planner::intent::NodeName;
use quorate_planner::round::{Outcome, Round};
use quorate_planner::step::{Membership, SideStep};
use quorate_proto::v1::Problem;
use tokio::time::Instant;

/// A round that changed something is followed by another at once, at most this often before events are read again.
const ROUNDS_AT_ONCE: usize = 8;

impl ClusterLoop {
    pub(super) async fn rounds(&mut self) -> Result<(), Problem> {
        for _ in 0..ROUNDS_AT_ONCE {
            let begun = Instant::now();
            let looked = self.look()?;
            self.thought += begun.elapsed();
            let Some(mut view) = looked else {
                return Ok(());
            };
            self.redeliver(&view);
            self.interrupt_orders(&view);
            if self.note_nodes(&view).await?
                || self.note_recalled(&view).await?
                || self.note_formed(&view).await?
            {
                continue;
            }
            self.set_pace(&view);
            self.give_up_lost(&mut view).await?;
            let begun = Instant::now();
            let round = (self.shared.decide)(&view.facts, &view.intent, view.now);
            self.thought += begun.elapsed();
            if !self.act(&view, round).await? {
                return Ok(());
            }
            self.patience = Patience::default();
        }
        Ok(())
    }

    /// Returns whether something changed that the next round should see at once.
    async fn act(&mut self, view: &View, round: Round) -> Result<bool, Problem> {
        self.tell_round(view, &round);
        if let Some(node) = &round.dead.purge {
            self.purge(view, node).await?;
        }
        if self.advance(view, &round).await? {
            return Ok(true);
        }
        let mut again = false;
        let mut carrier = Carrier::new(self, view);
        if allowed_membership(view, &round.membership) {
            again |= carrier.membership(&round.membership).await?;
        }
        for step in &round.side {
            if view.begins() || (allowed_at_rest(view, step) && !is_cancelled(view, step)) {
                again |= carrier.side(step).await?;
            }
        }
        let rests = view.operation.is_none();
        for step in round.dead.asks.iter().filter(|_| rests) {
            again |= carrier.side(step).await?;
        }
        // What begins beside the membership change makes nothing else possible before it ends.
        carrier.send_all().await?;
        if view.operation.is_some() && !again {
            self.maybe_end(view, &round).await?;
        }
        Ok(again)
    }

    /// What nodes show otherwise than the record has it. Returns whether that was changed.
    async fn note_nodes(&self, view: &View) -> Result<bool, Problem> {
        let before = &view.record;
        let isolation = isolation::next(before, &view.intent, &view.agents);
        let mut dirty = before.dirty.clone();
        // Before anything is ordered there: what that makes is not to be reset.
        dirty.retain(|name| !view.facts.is_clean(&NodeName(name.clone())));
        let mut may_hold = before.may_hold.clone();
        // Of a founder that has lost the cluster nobody learns whether others have joined it since the backup.
        let founder = before.founder.as_ref().filter(|_| before.founded);
        may_hold.retain(|name| {
            let known = view.facts.node(&NodeName(name.clone()));
            founder == Some(name) || !founding::holds_nothing(known)
        });
        if isolation.is_none() && dirty == before.dirty && may_hold == before.may_hold {
            return Ok(false);
        }
        let record = ClusterRecord {
            isolation: isolation.unwrap_or_else(|| before.isolation.clone()),
            dirty,
            may_hold,
            ..ClusterRecord::clone(before)
        };
        let key = Key::cluster(&record.name);
        let transaction = Transaction::new().unchanged(key.clone(), view.stored);
        self.commit(transaction.put(key, &record)).await?;
        Ok(true)
    }

    async fn maybe_end(&mut self, view: &View, round: &Round) -> Result<(), Problem> {
        let waits_in_vain = self.patience.is_over(view, round);
        let (state, problem) = match (&round.outcome, view.cancelled_by()) {
            (Outcome::Settled, _) => {
                return self.end_operation(view, OperationState::Done, None).await;
            }
            (Outcome::Stuck(_) | Outcome::Working, Some(who)) if waits_in_vain => {
                (OperationState::Cancelled, patience::cancelled(view, who))
            }
            (Outcome::Stuck(nodes), None) => (OperationState::Failed, patience::stuck(view, nodes)),
            (Outcome::Working, None) if waits_in_vain => {
                (OperationState::Failed, patience::waited(view, round))
            }
            (Outcome::Stuck(_), Some(_)) | (Outcome::Working, _) => return Ok(()),
        };
        let by_itself = |it: &OperationRecord| it.ordered_by == "coordinator";
        if view.operation.as_ref().is_some_and(by_itself) {
            self.failed_by_itself_ms = Some(view.now.0);
            if view.record.leaving.is_some() {
                self.refused.for_long();
            }
        }
        let record = patience::given_up(view);
        let problem = patience::with_uncordon(view, &record, problem);
        self.end_operation_with(view, record, state, Some(problem))
            .await
    }
}

/// Without an operation a change under way is brought to its end, and what is left over is removed; nothing new begins. Of a cancelled one
/// nothing begins at all: what it was to remove may look like something left over.
fn allowed_membership(view: &View, membership: &Membership) -> bool {
    match membership {
        Membership::Begin(change, _) => {
            let leftover = [ChangeKind::DropGhost, ChangeKind::DropStray];
            view.begins() || (view.operation.is_none() && leftover.contains(&change.kind))
        }
        Membership::Continue(_)
        | Membership::Complete(_)
        | Membership::Abandon(_)
        | Membership::Release(_) => true,
        Membership::Settled | Membership::Underway(..) | Membership::Wait(_) => true,
    }
}

/// The node stays that was to leave, and what goes on at rest goes on for all others.
fn is_cancelled(view: &View, step: &SideStep) -> bool {
    let brings_back = matches!(step, SideStep::StartNode { .. });
    view.cancelled_by().is_some() && !brings_back && view.intent.is_leaving(step.nodes().1)
}

/// Load balancers follow their members, abandoned nodes and orphans are cleaned, dead ones dealt with, and those that were away while the cluster
/// was stopped or started follow it, at any time.
fn allowed_at_rest(view: &View, step: &SideStep) -> bool {
    match step {
        // A change under way is brought to its end: a new voter has no API server without it, and a learner may wait for the founder's.
        SideStep::Finish { .. } => view.record.spec.is_kubeadm(),
        SideStep::ConfigureBalancer { .. }
        | SideStep::Reset { .. }
        | SideStep::TaintNode { .. }
        | SideStep::UntaintNode { .. }
        | SideStep::StopNode { .. }
        | SideStep::StartNode { .. }
        | SideStep::DeleteNode {
            unwritten: true, ..
        }
        | SideStep::ApproveServing { .. } => true,
        SideStep::Preflight { .. }
        | SideStep::Install { .. }
        | SideStep::CreateAuthority { .. }
        | SideStep::Prepare { .. }
        | SideStep::JoinWorker { .. }
        | SideStep::ApplyManifests { .. }
        | SideStep::UploadConfig { .. }
        | SideStep::ConfigureNode { .. }
        | SideStep::DeleteNode { .. }
        | SideStep::SetNames { .. }
        | SideStep::Probe { .. }
        | SideStep::SetObjects { .. }
        | SideStep::SetCarriers { .. }
        | SideStep::RestartProxies { .. }
        | SideStep::Drain { .. }
        | SideStep::HandOver { .. }
        | SideStep::StopServing { .. }
        | SideStep::CheckStorage { .. }
        | SideStep::Measure { .. }
        | SideStep::TakeDown { .. }
        | SideStep::Renew { .. } => false,
    }
}
