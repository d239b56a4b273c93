//! Starts and ends each step of a change, when the planner says so. The clusters' own loops do the work.

use super::change::{Change, Goal};
use super::errand::Errand;
use super::fresh_start;
use super::keep_data::how_to_accept;
use super::record::{State, change_key, draft_key, ready_key};
use super::start::{Begun, artifacts_of};
use super::{Application, refused, remedy};
use quorate_planner::application::{
    self as planner, Applied, Attempt, Cause, ChangeDecision, ChangeFacts, ChangeStep, Failure,
    Outcome, Recovery, Refusal,
};
use quorate_planner::model::{StepKind, Time};
use quorate_proto::v1::{ArtifactRef, CancelOperationRequest, Code, OperationState, Problem};
use quorate_state::history;
use quorate_state::records::{COORDINATOR, OperationRecord};
use quorate_store::Transaction;
use quorate_system::files;
use std::sync::Arc;
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);

/// What only this leader knows of the current step: its errand, and since when something has kept it from starting or ending.
#[derive(Default)]
struct Current {
    errand: Option<Errand>,
    busy: Option<Time>,
    refusal: Option<(Time, Problem)>,
    link: Option<Time>,
}

impl Current {
    /// Forgets the step, and returns why it has failed.
    fn end(&mut self, operation: Option<&OperationRecord>) -> Problem {
        let Current {
            errand, refusal, ..
        } = std::mem::take(self);
        errand
            .and_then(Errand::into_failure)
            .or_else(|| operation?.problem.clone())
            .or(refusal.map(|(_, problem)| problem))
            .unwrap_or_else(|| refused("another operation has not ended", remedy::OTHER_OPERATION))
    }

    fn refuse(&mut self, problem: Problem, now: Time) {
        let since = self.refusal.take().map_or(now, |(since, _)| since);
        self.refusal = Some((since, problem));
    }
}

impl Application {
    /// Runs while this coordinator leads.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(
            self.follow_changes(),
            self.follow_link(),
            self.follow_licence(),
            self.follow_comebacks()
        );
    }

    async fn follow_changes(&self) {
        let mut current = Current::default();
        loop {
            tokio::time::sleep(POLL).await;
            if let Err(problem) = self.advance(&mut current).await {
                tracing::warn!(%problem, "cannot advance the change of the application");
            }
        }
    }

    /// Forgetting the cluster deletes the draft, but not its staged file.
    fn remove_abandoned_file(&self) -> Result<(), Problem> {
        let Ok(_no_upload) = self.uploading.try_lock() else {
            return Ok(());
        };
        match self.store.revision_of(&draft_key()).is_none() && self.staged.exists() {
            true => files::remove(&self.staged),
            false => Ok(()),
        }
    }

    async fn advance(&self, current: &mut Current) -> Result<(), Problem> {
        let change: Change = self.store.read(&change_key())?.unwrap_or_default();
        let Some(step) = change.progress.step() else {
            self.remove_abandoned_file()?;
            self.forget_finished_return().await?;
            return self.forget_undone_attempts().await;
        };
        let operation = self.operation(change.progress.operation.as_deref())?;
        if let Some(copy) = operation.as_ref().filter(|_| step == ChangeStep::KeepData) {
            // A person who cancels the copy has not asked for an update without one.
            if let (Some(who), None) = (&copy.cancelled_by, &change.stopped_by) {
                let mut state = self.load()?;
                state.change.stop(who);
                return self.save(&state, Transaction::new()).await;
            }
            self.follow_copy(copy, current).await?;
        }
        let facts = self.facts(&change, operation.as_ref(), current)?;
        let id = change.progress.operation.clone().unwrap_or_default();
        match change.progress.next(facts) {
            ChangeDecision::Wait => Ok(()),
            ChangeDecision::Start(step) => self.begin(step, current).await,
            ChangeDecision::StopWaiting => {
                let line = "the application is ready, so the change does not wait for the machines that are down";
                self.engine
                    .shared
                    .operation_events
                    .line(&id, "", line.to_owned());
                self.cancel(COORDINATOR, id).await
            }
            ChangeDecision::Cancel if current.errand.is_some() => {
                current.errand = None;
                Ok(())
            }
            ChangeDecision::Cancel => {
                self.cancel(&change.stopped_by.unwrap_or_default(), id)
                    .await
            }
            ChangeDecision::Waive => {
                let warning = current.end(operation.as_ref()).reason();
                let mut state = self.load()?;
                state.change.waived.push((step, warning));
                state.change.progress.succeed();
                self.save_ended_step(state).await
            }
            ChangeDecision::End(Outcome::Succeeded) => {
                let is_last = change.progress.remaining.len() == 1;
                if is_last && !self.is_link_settled(&mut current.link).await {
                    return Ok(());
                }
                *current = Current::default();
                let mut state = self.load()?;
                state.change.progress.succeed();
                self.save_ended_step(state).await
            }
            ChangeDecision::End(Outcome::Failed) => {
                let problem = current.end(operation.as_ref());
                let mut state = self.load()?;
                self.fail(&mut state, operation.as_ref(), problem);
                self.save_ended_step(state).await
            }
        }
    }

    /// The copies that exist decide how the step ends, and not the outcome of its operation.
    async fn follow_copy(
        &self,
        copy: &OperationRecord,
        current: &mut Current,
    ) -> Result<(), Problem> {
        let has_ended = [OperationState::Done, OperationState::Failed].contains(&copy.state);
        if has_ended && current.errand.is_none() {
            let checked = self.check_copy(&self.load()?, copy.problem.clone()).await;
            current.errand = Some(Errand::Ended(checked));
        }
        Ok(())
    }

    fn facts(
        &self,
        change: &Change,
        operation: Option<&OperationRecord>,
        current: &mut Current,
    ) -> Result<ChangeFacts, Problem> {
        let now = self.engine.shared.now();
        let cluster = self.engine.shared.cached_cluster(&change.cluster)?;
        let is_busy = cluster.is_some_and(|cluster| cluster.record.operation.is_some());
        current.busy = is_busy.then_some(current.busy.unwrap_or(now));
        current.refusal.take_if(|_| is_busy);
        let cancelled_by = operation.and_then(|operation| operation.cancelled_by.as_deref());
        let of_operation = match operation.map(|operation| operation.state) {
            None | Some(OperationState::Superseded) => Attempt::None,
            Some(OperationState::Running) if cancelled_by.is_some() => Attempt::Cancelling,
            Some(OperationState::Running) if self.awaits_lost_machine(change)? => {
                Attempt::AwaitsLostMachine
            }
            Some(OperationState::Running) => Attempt::Running,
            Some(OperationState::Cancelled) if cancelled_by == Some(COORDINATOR) => Attempt::Done,
            Some(OperationState::Done) => Attempt::Done,
            Some(OperationState::Failed | OperationState::Cancelled) => Attempt::Failed,
        };
        Ok(ChangeFacts {
            attempt: current
                .errand
                .as_mut()
                .map_or(of_operation, Errand::attempt),
            busy_ms: current.busy.map(|since| now.since(since)),
            refusal: current.refusal.as_ref().map(|(since, problem)| Refusal {
                ms: now.since(*since),
                by_standbys: problem.code == Code::RefusedCoordinators,
            }),
        })
    }

    async fn begin(&self, step: ChangeStep, current: &mut Current) -> Result<(), Problem> {
        let mut before = self.load()?;
        // The release of quorate that has begun the update may have generated no passwords.
        if step == ChangeStep::UpdateApplication
            && before.change.goal == Goal::DeployDraft
            && !self.generate_passwords(&mut before)?.is_empty()
        {
            let written = self.record_draft(&before, Transaction::new())?;
            return self.save(&before, written).await;
        }
        if step == ChangeStep::KeepData {
            before.change.copy_id = self.engine.shared.new_id().to_string();
        }
        let begun = match self.start(step, &before).await {
            Ok(begun) => begun,
            Err(problem) => {
                current.refuse(problem, self.engine.shared.now());
                return Ok(());
            }
        };
        // A refusal that has passed is not the cause of what becomes of the step.
        current.refusal = None;
        // A person may have stopped the change meanwhile.
        let mut state = self.load()?;
        state.change.copy_id.clone_from(&before.change.copy_id);
        match begun {
            Begun::Errand(errand) => current.errand = Some(errand),
            Begun::Operation(id) if id.is_empty() => {
                if state.change.progress.remaining.len() == 1 {
                    self.is_link_settled(&mut None).await;
                }
                *current = Current::default();
                state.change.progress.succeed();
                return self.save_ended_step(state).await;
            }
            Begun::Operation(id) => state.change.progress.operation = Some(id),
        }
        let follows_copy = state.change.progress.includes(ChangeStep::KeepData);
        let written = match step == ChangeStep::UpdateApplication && follows_copy {
            true => self.record_attempt(&before)?,
            false => Transaction::new(),
        };
        self.save(&state, written).await
    }

    async fn cancel(&self, who: &str, id: String) -> Result<(), Problem> {
        let request = CancelOperationRequest { id };
        self.engine.cancel_operation(who, request).await.map(drop)
    }

    /// Whether the charts are ready, and all orders that are left are for machines that are down.
    fn awaits_lost_machine(&self, change: &Change) -> Result<bool, Problem> {
        let shared = &self.engine.shared;
        let Some(cluster) = shared.cached_cluster(&change.cluster)? else {
            return Ok(false);
        };
        let down = self.down(Some(&cluster.record));
        let orders = shared.pending_orders(&change.cluster)?;
        Ok(cluster.record.operation == change.progress.operation
            && cluster.desired.manifests.is_none()
            && !cluster.record.update.run.active
            && !down.is_empty()
            && orders
                .iter()
                .all(|order| order.step.properties().background || down.contains(&order.on)))
    }

    /// An apply blames a failed chart on the node that ran Helm, and its advice is for the author of a cluster file.
    fn for_customer(&self, step: ChangeStep, operation: &str, problem: Problem) -> Problem {
        let of_charts = history::last_problem(&self.store, operation, StepKind::ApplyManifests);
        match of_charts.filter(|_| problem.code == Code::OperationFailed) {
            Some(own) if own.code == Code::JobRunning => own.next(remedy::AWAIT_MIGRATION),
            Some(own) => own.next(remedy::SETTING_OR_VENDOR),
            None => Problem {
                what: format!(
                    "the step \"{}\" has failed: {}",
                    step.description(),
                    problem.what
                ),
                next: match how_to_accept(step) {
                    Some(instead) => format!("{}\n{instead}", problem.next).trim().to_owned(),
                    None => problem.next,
                },
                ..problem
            },
        }
    }

    /// Ends the current step as failed, because of `own`.
    fn fail(&self, state: &mut State, operation: Option<&OperationRecord>, own: Problem) {
        let down = self.down(state.cluster.as_deref());
        let applied = state.applied_version();
        let change = &mut state.change;
        let mut failures = operation.iter().flat_map(|operation| &operation.failures);
        let is_cancelled = operation.is_some_and(|operation| operation.cancelled_by.is_some());
        let cause = if is_cancelled || change.stopped_by.is_some() {
            Cause::Stopped
        } else if failures
            .any(|failure| failure.kind == StepKind::ApplyManifests && failure.permanent)
        {
            Cause::Charts
        } else {
            Cause::Other
        };
        let step = change.progress.step().unwrap_or(ChangeStep::Install);
        let mut problem = match &change.stopped_by {
            Some(who) if change.failure.is_none() => Problem::new(
                Code::OperationCancelled,
                format!("the change was stopped by {who}"),
            )
            .next("change the settings if you like, and try again"),
            _ => self.for_customer(
                step,
                change.progress.operation.as_deref().unwrap_or_default(),
                own,
            ),
        };
        let recovery = change.progress.fail(Failure {
            applied,
            cause,
            down: &down,
            ready_without: &change.ready_without,
        });
        if recovery == Recovery::AwaitMachines {
            problem.next = format!(
                "the change stays, because the loss of {} may be the cause\n{}",
                down.join(", "),
                remedy::REPAIR_OR_DISCARD
            );
        }
        // The person must learn what keeps the last version from returning.
        if change.failure.is_none() || problem.code == Code::JobRunning {
            change.failure = Some(problem);
        }
    }

    /// Saves the state after a step has ended. After the last step, it also records what is installed, and removes the artifacts
    /// that no version needs.
    async fn save_ended_step(&self, mut state: State) -> Result<(), Problem> {
        if state.change.progress.step().is_some() {
            return self.save(&state, Transaction::new()).await;
        }
        let mut written = self.record_end(&state, state.remember_installed())?;
        if fresh_start::have_answers_failed(&state) {
            state.draft.has_failed = true;
            written = written.put(draft_key(), &state.draft);
        }
        let change = &state.change;
        if state.applied_version() == Applied::NewReady && change.goal == Goal::DeployDraft {
            written = written.delete(draft_key());
        }
        // The artifacts of a cluster that is ahead belong to neither version.
        if change.progress.state() == planner::State::Succeeded
            && change.progress.includes(ChangeStep::AddArtifacts)
            && state.cluster_ahead_of_draft().is_none()
        {
            let new = artifacts_of(state.installed.clone());
            let previous = artifacts_of(self.store.read(&ready_key())?);
            let is_obsolete = move |old: &ArtifactRef| is_obsolete(old, &previous, &new);
            if let Err(problem) = self.remove_artifacts(&change.ordered_by, is_obsolete).await {
                tracing::warn!(%problem, "cannot remove the artifacts of earlier versions");
            }
        }
        self.save(&state, written).await
    }
}

/// What has no successor stays, because an add-on that the vendor has dropped keeps running.
fn is_obsolete(old: &ArtifactRef, previous: &[ArtifactRef], new: &[ArtifactRef]) -> bool {
    let names = |artifact: &ArtifactRef| {
        let images = artifact.images.iter().map(|image| {
            image
                .rsplit_once(':')
                .map_or(image.as_str(), |(name, _)| name)
        });
        let own = if artifact.package.is_empty() {
            &artifact.name
        } else {
            &artifact.package
        };
        let all = images.chain(artifact.images.is_empty().then_some(own.as_str()));
        Vec::from_iter(all.map(|name| (name.to_owned(), artifact.architecture.clone())))
    };
    previous
        .iter()
        .chain(new)
        .all(|kept| kept.digest != old.digest)
        && names(old)
            .iter()
            .all(|name| new.iter().any(|successor| names(successor).contains(name)))
}
