//! The state machine of a change: which step runs, when it ends, and what follows a failure.

use super::ChangeStep;
use serde::{Deserialize, Serialize};

/// How long a step's request is repeated. A new leader refuses some until the agents have reported.
const REFUSED_FOR_MS: u64 = 45_000;
/// How long the standbys may take to copy the artifacts of an update.
const COPYING_FOR_MS: u64 = 30 * 60_000;
/// How long a step waits for someone else's operation, such as a maintenance window.
const BUSY_FOR_MS: u64 = 6 * 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// No change has been requested for the draft.
    Idle,
    Advancing(ChangeStep),
    /// A person has asked it to stop. The step is cancelled, or does not start.
    Stopping(ChangeStep),
    RollingBack(ChangeStep),
    Succeeded,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedStep {
    pub step: ChangeStep,
    pub operation: Option<String>,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub ended: Vec<EndedStep>,
    /// The first one is the current step.
    pub remaining: Vec<ChangeStep>,
    /// The ID of the current step's operation, once it has one.
    pub operation: Option<String>,
    pub is_stopped: bool,
    pub accepted: Accepted,
}

/// The ways back that a person has agreed to update without.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Accepted {
    pub no_copy: bool,
    pub no_backup: bool,
}

/// What has become of the current step's operation, or of its work if it needs no operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// There is none, or another apply has superseded it.
    None,
    Running,
    /// The operation has nothing left to do but wait for a machine that is down.
    AwaitsLostMachine,
    /// The operation was cancelled, and has not ended yet.
    Cancelling,
    Done,
    /// The operation has failed or was cancelled.
    Failed,
}

/// Why the current step's request has been refused, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub ms: u64,
    pub by_standbys: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct ChangeFacts {
    pub attempt: Attempt,
    /// How long the cluster has had an operation.
    pub busy_ms: Option<u64>,
    pub refusal: Option<Refusal>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeDecision {
    Wait,
    Start(ChangeStep),
    /// Cancel the operation, after which the step counts as done.
    StopWaiting,
    /// Cancel the operation, after which the step has failed.
    Cancel,
    /// The step has failed, and the change continues with a warning.
    Waive,
    End(Outcome),
}

/// Which version the cluster is told to run when a step fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// No version has been ready yet.
    First,
    Old,
    NewNotReady,
    /// The change returns to the version that was last ready, and Helm has not finished with that.
    Returning,
    /// The new version has become ready. It is not rolled back, because it may have migrated the data.
    NewReady,
}

/// Why a step has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A person has stopped it.
    Stopped,
    /// The charts are at fault whatever the machines do, as when a pod crashes.
    Charts,
    Other,
}

#[derive(Clone, Copy, Debug)]
pub struct Failure<'a> {
    pub applied: Applied,
    pub cause: Cause,
    /// The machines whose agents are not connected.
    pub down: &'a [String],
    /// The machines that were down when the change began, if the application was ready without them.
    pub ready_without: &'a [String],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// There is nothing to go back to.
    None,
    RollBack,
    /// The new version stays, because the machines that are down may be the cause.
    AwaitMachines,
}

impl Progress {
    pub fn new(steps: Vec<ChangeStep>) -> Self {
        Progress {
            remaining: steps,
            ..Progress::default()
        }
    }

    pub fn step(&self) -> Option<ChangeStep> {
        self.remaining.first().copied()
    }

    pub fn includes(&self, step: ChangeStep) -> bool {
        self.has_ended(step) || self.remaining.contains(&step)
    }

    fn has_ended(&self, step: ChangeStep) -> bool {
        self.ended.iter().any(|ended| ended.step == step)
    }

    pub fn state(&self) -> State {
        let mut ended = self.ended.iter();
        let has_failed = ended.any(|ended| ended.outcome == Outcome::Failed);
        match self.step() {
            Some(step) if has_failed => State::RollingBack(step),
            Some(step) if self.is_stopped => State::Stopping(step),
            Some(step) => State::Advancing(step),
            None if has_failed => State::Failed,
            None if self.ended.is_empty() => State::Idle,
            None => State::Succeeded,
        }
    }

    pub fn next(&self, facts: ChangeFacts) -> ChangeDecision {
        let (step, is_stopping) = match self.state() {
            State::Advancing(step) | State::RollingBack(step) => (step, false),
            State::Stopping(step) => (step, true),
            State::Idle | State::Succeeded | State::Failed => return ChangeDecision::Wait,
        };
        let changes_charts = matches!(step, ChangeStep::UpdateApplication | ChangeStep::RollBack);
        let given_up = match self.may_do_without(step) && !is_stopping {
            true => ChangeDecision::Waive,
            false => ChangeDecision::End(Outcome::Failed),
        };
        match facts.attempt {
            Attempt::Done => ChangeDecision::End(Outcome::Succeeded),
            Attempt::Failed => given_up,
            Attempt::AwaitsLostMachine if changes_charts => ChangeDecision::StopWaiting,
            Attempt::Running | Attempt::AwaitsLostMachine if is_stopping => ChangeDecision::Cancel,
            Attempt::Running | Attempt::AwaitsLostMachine | Attempt::Cancelling => {
                ChangeDecision::Wait
            }
            Attempt::None if is_stopping || is_overdue(step, facts) => given_up,
            Attempt::None if facts.busy_ms.is_some() => ChangeDecision::Wait,
            Attempt::None => ChangeDecision::Start(step),
        }
    }

    fn may_do_without(&self, step: ChangeStep) -> bool {
        match step {
            ChangeStep::BackUp => self.accepted.no_backup,
            ChangeStep::KeepData => self.accepted.no_copy,
            // The apply of the charts repeats a failed import, and names the cause if it fails again.
            ChangeStep::ImportImages => true,
            ChangeStep::Install
            | ChangeStep::AddArtifacts
            | ChangeStep::UpgradeQuorate
            | ChangeStep::UpdateCluster
            | ChangeStep::UpdateApplication
            | ChangeStep::JoinControlPlanes
            | ChangeStep::AddStandbys
            | ChangeStep::AddVirtualIp
            | ChangeStep::MoveEndpoint
            | ChangeStep::RestoreImages
            | ChangeStep::RollBack => false,
        }
    }

    pub fn succeed(&mut self) {
        self.end(Outcome::Succeeded);
    }

    /// Replaces the remaining steps with those that undo what has begun, unless the new version stays.
    pub fn fail(&mut self, failure: Failure<'_>) -> Recovery {
        const UNDOING: [(ChangeStep, ChangeStep); 2] = [
            (ChangeStep::AddArtifacts, ChangeStep::RestoreImages),
            (ChangeStep::UpdateApplication, ChangeStep::RollBack),
        ];
        let recovery = recovery(self.step(), failure);
        self.end(Outcome::Failed);
        self.remaining.clear();
        for (step, undo) in UNDOING {
            if recovery == Recovery::RollBack && self.has_ended(step) && !self.has_ended(undo) {
                self.remaining.push(undo);
            }
        }
        recovery
    }

    fn end(&mut self, outcome: Outcome) {
        if let Some(step) = self.step() {
            self.remaining.remove(0);
            self.ended.push(EndedStep {
                step,
                operation: self.operation.take(),
                outcome,
            });
        }
    }
}

fn is_overdue(step: ChangeStep, facts: ChangeFacts) -> bool {
    let needs_copies = matches!(
        step,
        ChangeStep::UpdateCluster | ChangeStep::ImportImages | ChangeStep::UpdateApplication
    );
    let is_refused_for_long = |refusal: Refusal| match refusal.by_standbys && needs_copies {
        true => refusal.ms > COPYING_FOR_MS,
        false => refusal.ms > REFUSED_FOR_MS,
    };
    facts.busy_ms > Some(BUSY_FOR_MS) || facts.refusal.is_some_and(is_refused_for_long)
}

fn recovery(step: Option<ChangeStep>, failure: Failure<'_>) -> Recovery {
    // Even a machine that the application was ready without can keep a rollout from finishing.
    let may_be_the_cause = |machine: &String| match failure.cause {
        Cause::Stopped => false,
        Cause::Charts => !failure.ready_without.contains(machine),
        Cause::Other => true,
    };
    let blames_machines =
        step == Some(ChangeStep::UpdateApplication) && failure.down.iter().any(may_be_the_cause);
    match failure.applied {
        Applied::First | Applied::NewReady => Recovery::None,
        // A rollback would repeat what has just failed.
        Applied::Returning if failure.cause != Cause::Stopped => Recovery::None,
        Applied::NewNotReady if blames_machines => Recovery::AwaitMachines,
        Applied::NewNotReady | Applied::Old | Applied::Returning => Recovery::RollBack,
    }
}

#[cfg(test)]
mod tests;
