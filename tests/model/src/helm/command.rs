//! A Helm process, which takes one step at a time. To drop it is to kill it.

use super::chart::{Chart, DeletePolicy, Hook, HookEvent, Kind, Object, Pods};
use super::release::{JobPhase, Labels, Release, Revision, Status};
use quorate_proto::helm::Helm;
use std::collections::VecDeque;

/// The default of `--history-max`.
const REVISIONS_KEPT: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hooks {
    Run,
    Skip,
}

#[derive(Clone, Debug)]
pub enum Request {
    Install {
        chart: Chart,
        labels: Labels,
    },
    Upgrade {
        chart: Chart,
        labels: Labels,
        hooks: Hooks,
        history_max: usize,
    },
    Rollback {
        to: u64,
        hooks: Hooks,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("the release exists already")]
    ReleaseExists,
    #[error("another operation is in progress")]
    Pending,
    #[error("the release lacks the revision")]
    MissingRevision,
    #[error("the hook {0} exists already")]
    HookExists(String),
    #[error("the hook {0} has failed")]
    HookFailed(String),
    #[error("{0} is invalid")]
    Invalid(String),
    #[error("{0} exists, and the current revision lacks it")]
    UnknownObject(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Working,
    AwaitsHook,
    Done,
}

#[derive(Clone, Debug)]
enum Step {
    CreateRevision,
    DeleteEarlierJob(Hook),
    StartHook(Hook),
    AwaitHook(Hook),
    DeleteSucceededJobs,
    Apply(Object),
    Delete(String),
    Supersede,
    Finish,
}

#[derive(Clone, Debug)]
pub struct Command {
    helm: Helm,
    /// The one that it creates. Helm writes this copy over whatever the Secret has by then.
    revision: Revision,
    /// The revision whose objects it replaces.
    current: Option<Revision>,
    history_max: usize,
    steps: VecDeque<Step>,
    /// The hooks of the current event that have succeeded.
    succeeded: Vec<Hook>,
}

impl Command {
    /// Reads the release, and changes nothing yet.
    pub fn start(helm: Helm, release: &Release, request: Request) -> Result<Self, Failure> {
        let newest = release.newest();
        let pending = |status, labels, chart| Revision {
            number: newest.map_or(1, |newest| newest.number + 1),
            status,
            status_label: status,
            labels,
            chart,
        };
        Ok(match (request, newest) {
            (Request::Install { .. }, Some(_)) => return Err(Failure::ReleaseExists),
            (Request::Upgrade { .. } | Request::Rollback { .. }, None) => {
                return Err(Failure::MissingRevision);
            }
            (Request::Upgrade { .. }, Some(newest)) if newest.status.is_pending() => {
                return Err(Failure::Pending);
            }
            (Request::Install { chart, labels }, None) => {
                let revision = pending(Status::PendingInstall, labels, chart);
                let events = [HookEvent::PreInstall, HookEvent::PostInstall];
                Command::new(helm, revision, None, events, Hooks::Run)
            }
            (
                Request::Upgrade {
                    chart,
                    labels,
                    hooks,
                    history_max,
                },
                Some(newest),
            ) => {
                let current = match newest.status {
                    Status::Deployed => newest,
                    Status::Superseded
                    | Status::Failed
                    | Status::PendingInstall
                    | Status::PendingUpgrade
                    | Status::PendingRollback => release.deployed().unwrap_or(newest),
                };
                let labels = newest.labels.clone().into_iter().chain(labels).collect();
                let revision = pending(Status::PendingUpgrade, labels, chart);
                let events = [HookEvent::PreUpgrade, HookEvent::PostUpgrade];
                Command {
                    history_max,
                    ..Command::new(helm, revision, Some(current), events, hooks)
                }
            }
            (Request::Rollback { to, hooks }, Some(newest)) => {
                let target = release.history.get(&to).ok_or(Failure::MissingRevision)?;
                let labels = target.labels.clone();
                let revision = pending(Status::PendingRollback, labels, target.chart.clone());
                let events = [HookEvent::PreRollback, HookEvent::PostRollback];
                Command::new(helm, revision, Some(newest), events, hooks)
            }
        })
    }

    fn new(
        helm: Helm,
        revision: Revision,
        current: Option<&Revision>,
        [before, after]: [HookEvent; 2],
        hooks: Hooks,
    ) -> Self {
        let chart = &revision.chart;
        let run_hooks = |event| {
            let steps = [Step::DeleteEarlierJob, Step::StartHook, Step::AwaitHook];
            let due = chart.hooks_at(event).filter(|_| hooks == Hooks::Run);
            due.flat_map(move |hook| steps.map(|step| step(hook.clone())))
                .chain([Step::DeleteSucceededJobs])
        };
        let old = current.iter().flat_map(|current| &current.chart.objects);
        let dropped = old.filter(|object| chart.object(&object.name).is_none());
        let mut steps = VecDeque::from([Step::CreateRevision]);
        steps.extend(run_hooks(before));
        steps.extend(chart.objects.iter().cloned().map(Step::Apply));
        steps.extend(dropped.map(|object| Step::Delete(object.name.clone())));
        steps.extend(run_hooks(after));
        steps.extend([Step::Supersede, Step::Finish]);
        Command {
            helm,
            revision,
            current: current.cloned(),
            history_max: REVISIONS_KEPT,
            steps,
            succeeded: Vec::new(),
        }
    }

    /// Takes the next step. A failure ends the command.
    pub fn advance(&mut self, release: &mut Release, now_ms: u64) -> Result<Progress, Failure> {
        let Some(step) = self.steps.pop_front() else {
            return Ok(Progress::Done);
        };
        let progress = self.take(&step, release, now_ms);
        match &progress {
            Ok(Progress::AwaitsHook) => self.steps.push_front(step),
            Ok(Progress::Working | Progress::Done) => {}
            Err(failure) => self.record_failure(release, failure),
        }
        progress
    }

    fn take(
        &mut self,
        step: &Step,
        release: &mut Release,
        now_ms: u64,
    ) -> Result<Progress, Failure> {
        match step {
            Step::CreateRevision => self.create_revision(release)?,
            Step::DeleteEarlierJob(hook) => {
                delete_by_policy(release, hook, DeletePolicy::BeforeHookCreation, now_ms);
            }
            Step::StartHook(hook) => {
                store(release, &self.revision, self.revision.status);
                if release.job(&hook.name).is_some() {
                    return Err(Failure::HookExists(hook.name.clone()));
                }
                release.create_job(hook, now_ms);
            }
            Step::AwaitHook(hook) => return self.await_hook(release, hook, now_ms),
            Step::DeleteSucceededJobs => self.delete_succeeded_jobs(release, now_ms),
            Step::Apply(object) => self.apply(release, object, now_ms)?,
            Step::Delete(name) => release.delete(name),
            Step::Supersede => self.supersede(release),
            Step::Finish if !release.history.contains_key(&self.revision.number) => {
                return Err(Failure::MissingRevision);
            }
            Step::Finish => {
                store(release, &self.revision, Status::Deployed);
                return Ok(Progress::Done);
            }
        }
        Ok(Progress::Working)
    }

    fn is_rollback(&self) -> bool {
        self.revision.status == Status::PendingRollback
    }

    /// It first deletes the oldest revisions that are too many, but not the deployed one.
    fn create_revision(&self, release: &mut Release) -> Result<(), Failure> {
        let deployed = release.deployed().map(|deployed| deployed.number);
        let surplus = (release.history.len() + 1).saturating_sub(self.history_max);
        let numbers = release.history.keys().copied();
        let disposable = numbers.filter(|number| Some(*number) != deployed);
        for number in Vec::from_iter(disposable.take(surplus)) {
            release.history.remove(&number);
        }
        let number = self.revision.number;
        if release.history.contains_key(&number) {
            return Err(Failure::ReleaseExists);
        }
        release.history.insert(number, self.revision.clone());
        Ok(())
    }

    /// A Job that someone has deleted counts as a success.
    fn await_hook(
        &mut self,
        release: &mut Release,
        hook: &Hook,
        now_ms: u64,
    ) -> Result<Progress, Failure> {
        match release.job(&hook.name).map(|job| job.phase(now_ms)) {
            Some(JobPhase::Running) => Ok(Progress::AwaitsHook),
            Some(JobPhase::Succeeded) | None => {
                self.succeeded.push(hook.clone());
                Ok(Progress::Working)
            }
            Some(JobPhase::Failed) => {
                delete_by_policy(release, hook, DeletePolicy::HookFailed, now_ms);
                self.delete_succeeded_jobs(release, now_ms);
                Err(Failure::HookFailed(hook.name.clone()))
            }
        }
    }

    fn delete_succeeded_jobs(&mut self, release: &mut Release, now_ms: u64) {
        for hook in self.succeeded.drain(..) {
            delete_by_policy(release, &hook, DeletePolicy::HookSucceeded, now_ms);
        }
    }

    /// An installation and an upgrade adopt an object that they did not expect. Of the rollbacks, only Helm 4's does.
    fn apply(&self, release: &mut Release, object: &Object, now_ms: u64) -> Result<(), Failure> {
        let name = &object.name;
        let current = self.current.as_ref();
        let is_expected = current.is_some_and(|current| current.chart.object(name).is_some());
        let adopts = !self.is_rollback() || self.helm == Helm::V4;
        if release.objects.contains_key(name) && !is_expected && !adopts {
            return Err(Failure::UnknownObject(name.clone()));
        }
        if object.kind == Kind::Deployment(Pods::Invalid) {
            return Err(Failure::Invalid(name.clone()));
        }
        release.apply(object, now_ms);
        Ok(())
    }

    /// An upgrade supersedes the revision that it has started from, and a rollback all deployed ones.
    fn supersede(&self, release: &mut Release) {
        if self.is_rollback() {
            let revisions = release.history.values_mut();
            let deployed = revisions.filter(|revision| revision.status_label == Status::Deployed);
            deployed.for_each(|revision| revision.set_status(Status::Superseded));
        } else if let Some(current) = &self.current {
            store(release, current, Status::Superseded);
        }
    }

    /// A rollback whose hook fails stays pending.
    fn record_failure(&self, release: &mut Release, failure: &Failure) {
        match failure {
            Failure::ReleaseExists | Failure::Pending | Failure::MissingRevision => {}
            Failure::HookExists(_) | Failure::HookFailed(_) if self.is_rollback() => {}
            Failure::HookExists(_) | Failure::HookFailed(_) => {
                store(release, &self.revision, Status::Failed);
            }
            Failure::Invalid(_) | Failure::UnknownObject(_) => {
                if let Some(current) = &self.current {
                    let status = match self.is_rollback() {
                        true => Status::Superseded,
                        false => current.status,
                    };
                    store(release, current, status);
                }
                store(release, &self.revision, Status::Failed);
            }
        }
    }
}

fn delete_by_policy(release: &mut Release, hook: &Hook, policy: DeletePolicy, now_ms: u64) {
    if hook.has_policy(policy) {
        release.delete_job(&hook.name, now_ms);
    }
}

/// Replaces the revision's Secret, unless someone has deleted it.
fn store(release: &mut Release, revision: &Revision, status: Status) {
    if let Some(stored) = release.history.get_mut(&revision.number) {
        stored.clone_from(revision);
        stored.set_status(status);
    }
}
