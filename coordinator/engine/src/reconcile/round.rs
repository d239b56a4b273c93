//! One round of a cluster's loop: observe, let the planner decide, advance the active operation, and start the steps.

use super::deadline::ProgressDeadline;
use super::failure::{self, FailureCause};
use crate::controllers::unattended::Unattended;
use crate::controllers::{bookkeeping, entrances, joins};
use crate::events::progress::ProgressReporter;
use crate::execute::interrupt::Interrupts;
use crate::execute::{LoopState, delivery, dispatch, failures, membership};
use crate::observe::View;
use crate::observe::pace::FRESH_AT_WORK_MS;
use crate::operations::apply::advance;
use crate::operations::{self, Effect};
use crate::shared::Shared;
use crate::shared::inbox::LoopEvent;
use quorate_planner::model::{ChangeKind, MembershipDecision, NodeName, Outcome, Step, Time};
use quorate_planner::round::Round;
use quorate_proto::v1::Problem;
use quorate_state::COORDINATOR;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// A round that changes something is followed immediately by another, up to this many before events are read again.
const MAX_CONSECUTIVE_ROUNDS: usize = 8;

/// The state that the loop keeps between rounds.
pub struct Reconciler {
    pub cx: LoopState,
    /// The processor time that the last rounds took to observe and decide. Waiting for the disk does not count.
    pub busy: Duration,
    interrupts: Interrupts,
    deadline: ProgressDeadline,
    unattended: Unattended,
    seen_artifacts: Option<u64>,
}

impl Reconciler {
    pub fn new(shared: &Arc<Shared>, cluster: &str, inbox: mpsc::Sender<LoopEvent>) -> Self {
        Reconciler {
            cx: LoopState::new(shared, cluster, inbox),
            busy: Duration::ZERO,
            interrupts: Interrupts::default(),
            deadline: ProgressDeadline::default(),
            unattended: Unattended::default(),
            seen_artifacts: None,
        }
    }

    /// Runs rounds until one changes nothing.
    pub async fn reconcile(&mut self) -> Result<(), Problem> {
        self.busy = Duration::ZERO;
        for _ in 0..MAX_CONSECUTIVE_ROUNDS {
            let cx = &mut self.cx;
            let started = Instant::now();
            let view = cx.observe()?;
            self.busy += started.elapsed();
            let Some(mut view) = view else {
                return Ok(());
            };
            delivery::redeliver(cx, &view, &mut self.interrupts);
            self.interrupts.send(&cx.shared, &view);
            if record_observations(cx, &view).await? {
                continue;
            }
            cx.pacer.set_pace(&cx.shared, &view);
            failures::retry_at_rest(cx, &view);
            failures::expire_lost_orders(cx, &mut view).await?;
            let started = Instant::now();
            let round = (cx.shared.decide)(&view.facts, &view.desired, view.now);
            self.busy += started.elapsed();
            if !self.act(&view, &round).await? {
                return Ok(());
            }
            self.deadline = ProgressDeadline::default();
        }
        Ok(())
    }

    /// Returns whether something changed that the next round should see at once.
    async fn act(&mut self, view: &View, round: &Round) -> Result<bool, Problem> {
        report_progress(&mut self.cx, view, round);
        if self.advance(view, round).await? {
            return Ok(true);
        }
        let mut changed = false;
        if allowed_membership(view, &round.membership) {
            changed |= membership::carry_out(&mut self.cx, view, &round.membership).await?;
        }
        let allowed = |step: &&Step| {
            view.may_start_steps()
                || (step.is_allowed_at_rest(view.desired.distribution)
                    && !is_cancelled(view, step)
                    && !is_unrecorded_reset(view, step))
        };
        let at_rest = round
            .dead
            .storage_check
            .iter()
            .filter(|_| view.operation.is_none());
        let steps: Vec<_> = round.steps.iter().filter(allowed).chain(at_rest).collect();
        changed |= dispatch::start(&mut self.cx, view, &steps).await?;
        if view.operation.is_some() && !changed {
            self.end_if_over(view, round).await?;
        }
        Ok(changed)
    }

    /// Runs the controllers and advances the active operation. Returns whether the record changed.
    async fn advance(&mut self, view: &View, round: &Round) -> Result<bool, Problem> {
        let shared = Arc::clone(&self.cx.shared);
        let admission =
            operations::admission(&shared, COORDINATOR, |shared, name| shared.wake(name));
        if bookkeeping::record_caught_up(&self.cx, view).await?
            || bookkeeping::record_images(&self.cx, view, &mut self.seen_artifacts).await?
            || joins::run(&mut self.cx, &admission, view, round).await?
            || self
                .unattended
                .run(&mut self.cx, &admission, view, round)
                .await?
        {
            return Ok(true);
        }
        let Some(operation) = operations::current(&view.record) else {
            return Ok(false);
        };
        let effect = operation
            .advance(&mut self.cx, view, &round.operation)
            .await?;
        if effect == Effect::ClusterDeleted {
            // A new cluster with the same name can be created at any time.
            *self = Reconciler::new(&shared, &self.cx.cluster, self.cx.inbox.clone());
        }
        Ok(effect != Effect::Unchanged)
    }

    async fn end_if_over(&mut self, view: &View, round: &Round) -> Result<(), Problem> {
        let overdue = self.deadline.is_exceeded(view, round);
        let failure = match (&round.outcome, view.cancelled_by()) {
            (Outcome::Settled, _) => return advance::settled(&mut self.cx, view).await,
            (Outcome::Stuck(_) | Outcome::Working, Some(who)) if overdue => {
                FailureCause::Cancelled(who)
            }
            (Outcome::Stuck(nodes), None) => FailureCause::Stuck(nodes),
            (Outcome::Working, None) if overdue => FailureCause::DeadlineExceeded(round),
            (Outcome::Stuck(_), Some(_)) | (Outcome::Working, _) => return Ok(()),
        };
        self.unattended.operation_failed(view);
        failure::fail(&mut self.cx, view, failure).await
    }
}

/// Stores what the nodes report, before the planner decides. Returns whether the record changed.
async fn record_observations(cx: &mut LoopState, view: &View) -> Result<bool, Problem> {
    if bookkeeping::record_nodes(cx, view).await? {
        return Ok(true);
    }
    if entrances::record_services(cx, view).await?
        || entrances::record_sources(cx, view).await?
        || entrances::renew_certificate(cx, view).await?
    {
        return Ok(true);
    }
    if let Some(operation) = operations::current(&view.record)
        && operation.before_round(cx, view).await?
    {
        return Ok(true);
    }
    bookkeeping::record_formed(cx, view).await
}

/// Without an operation, a membership change may finish, but only the removal of a stale learner or an orphan may start. During a
/// cancellation nothing starts, because the member that the operation was removing may look like one of those.
fn allowed_membership(view: &View, membership: &MembershipDecision) -> bool {
    let MembershipDecision::Begin(change, _) = membership else {
        return true;
    };
    let leftover = [ChangeKind::RemoveStale, ChangeKind::RemoveOrphan];
    view.may_start_steps() || (view.operation.is_none() && leftover.contains(&change.kind))
}

/// Whether a step that may also start at rest would carry on the cancelled operation. It would if it points volumes to their new data,
/// or if it targets the node that was being removed, unless it restarts that node.
fn is_cancelled(view: &View, step: &Step) -> bool {
    let active = &view.record.active;
    let moves_volumes = active.volume_switch().is_some() || active.removal().is_some();
    let switches_volumes = moves_volumes && matches!(step, Step::ReleaseVolumes { .. });
    let restarts_node = matches!(step, Step::StartNode { .. });
    let removes_node = !restarts_node && view.desired.is_being_removed(step.nodes().1);
    view.cancelled_by().is_some() && (switches_volumes || removes_node)
}

/// Whether the step would reset a node whose removal may still be abandoned. The removal records its reset before that may start.
fn is_unrecorded_reset(view: &View, step: &Step) -> bool {
    let (Step::Reset { node }, Some(removal)) = (step, view.desired.removal()) else {
        return false;
    };
    *node == removal.node && !removal.is_resetting
}

/// Sends the nodes' progress to the operation's watchers, skipping short-lived changes.
fn report_progress(cx: &mut LoopState, view: &View, round: &Round) {
    let Some(operation) = &view.operation else {
        return;
    };
    if cx.reporter.operation != operation.id {
        cx.shared.operation_events.end(&cx.reporter.operation);
        cx.reporter = ProgressReporter::of(&operation.id);
    }
    if cx.reporter.is_empty()
        && awaits_first_reports(view, operation.started_ms, cx.shared.started_ms)
    {
        return;
    }
    let reporter = &mut cx.reporter;
    let is_running = |order: &String| view.pending.get(order).is_some();
    let has_news = reporter.activities.refresh(is_running, view.now);
    if reporter.take(&round.progress, view.now).is_some() || has_news {
        let nodes = reporter.reported();
        let activities = reporter.activities.all();
        let events = &cx.shared.operation_events;
        events.state_with(&operation.info(), nodes, activities);
    }
}

/// Idle agents report less often than an operation requires. Until they have answered the request for faster reports, connected
/// nodes look disconnected and ready nodes look as if they had not joined. If this coordinator has taken the operation over, the agents
/// also have yet to find it.
fn awaits_first_reports(view: &View, operation_ms: u64, coordinator_ms: u64) -> bool {
    let taken_over = coordinator_ms > operation_ms;
    let started = Time(operation_ms.max(coordinator_ms));
    view.now.since(started) < FRESH_AT_WORK_MS
        && view.agents.iter().any(|(name, agent)| {
            let markers = &view.facts.node(&NodeName(name.clone())).markers;
            (agent.connected || taken_over)
                && agent.reported_ms <= started.0
                && markers.known().is_none()
        })
}
