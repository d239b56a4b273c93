//! What the cluster holds of a release: its revisions, its objects and the Jobs of its hooks. All of it outlives a Helm command.

use super::chart::{Chart, Hook, Object};
use std::collections::BTreeMap;

/// How long the container of a Job runs on once the Job is deleted or past its deadline.
const TERMINATES_MS: u64 = 5_000;

pub type Labels = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Deployed,
    Superseded,
    Failed,
    PendingInstall,
    PendingUpgrade,
    PendingRollback,
}

impl Status {
    pub fn is_pending(self) -> bool {
        match self {
            Status::PendingInstall | Status::PendingUpgrade | Status::PendingRollback => true,
            Status::Deployed | Status::Superseded | Status::Failed => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    pub number: u64,
    /// The one in the Secret's data, which Helm reads.
    pub status: Status,
    /// The one in the Secret's label, by which Helm searches for deployed revisions.
    pub status_label: Status,
    /// Those of `--labels`.
    pub labels: Labels,
    pub chart: Chart,
}

impl Revision {
    pub fn set_status(&mut self, status: Status) {
        self.status = status;
        self.status_label = status;
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveObject {
    pub object: Object,
    pub changed_ms: u64,
    /// It has the annotation `helm.sh/resource-policy: keep`.
    pub is_kept: bool,
}

/// One run of a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub hook: Hook,
    pub is_deleted: bool,
    ends_ms: u64,
    fails: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobPhase {
    Running,
    Succeeded,
    Failed,
}

impl Job {
    pub fn phase(&self, now_ms: u64) -> JobPhase {
        match (now_ms < self.ends_ms, self.fails) {
            (true, _) => JobPhase::Running,
            (false, true) => JobPhase::Failed,
            (false, false) => JobPhase::Succeeded,
        }
    }

    fn terminate(&mut self, now_ms: u64) {
        if self.phase(now_ms) == JobPhase::Running {
            self.ends_ms = self.ends_ms.min(now_ms + TERMINATES_MS);
            self.fails = true;
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    HookStarted(String),
    /// It was created or changed.
    Applied(Object),
    Deleted(Object),
}

#[derive(Clone, Debug, Default)]
pub struct Release {
    pub history: BTreeMap<u64, Revision>,
    pub objects: BTreeMap<String, LiveObject>,
    /// Every run of a hook so far, oldest first.
    pub jobs: Vec<Job>,
    /// What has happened since the user of the model last took the events.
    pub events: Vec<Event>,
}

impl Release {
    pub fn newest(&self) -> Option<&Revision> {
        self.history.values().next_back()
    }

    /// The newest one with that label.
    pub fn deployed(&self) -> Option<&Revision> {
        let mut revisions = self.history.values();
        revisions.rfind(|revision| revision.status_label == Status::Deployed)
    }

    pub fn apply(&mut self, object: &Object, now_ms: u64) {
        let live = self.objects.get(&object.name);
        if live.is_some_and(|live| live.object == *object) {
            return;
        }
        let applied = LiveObject {
            object: object.clone(),
            changed_ms: now_ms,
            is_kept: live.is_some_and(|live| live.is_kept),
        };
        self.objects.insert(object.name.clone(), applied);
        self.events.push(Event::Applied(object.clone()));
    }

    /// Leaves an object alone that is to be kept.
    pub fn delete(&mut self, name: &str) {
        if self.objects.get(name).is_some_and(|live| !live.is_kept)
            && let Some(live) = self.objects.remove(name)
        {
            self.events.push(Event::Deleted(live.object));
        }
    }

    pub fn keep(&mut self, name: &str) {
        if let Some(live) = self.objects.get_mut(name) {
            live.is_kept = true;
        }
    }

    /// The Job that has this name now.
    pub fn job(&self, name: &str) -> Option<&Job> {
        let mut jobs = self.jobs.iter();
        jobs.rfind(|job| job.hook.name == name && !job.is_deleted)
    }

    fn job_mut(&mut self, name: &str) -> Option<&mut Job> {
        let mut jobs = self.jobs.iter_mut();
        jobs.rfind(|job| job.hook.name == name && !job.is_deleted)
    }

    /// The Jobs whose containers run, including deleted ones.
    pub fn running(&self, now_ms: u64) -> impl Iterator<Item = &Job> {
        let jobs = self.jobs.iter();
        jobs.filter(move |job| job.phase(now_ms) == JobPhase::Running)
    }

    pub(super) fn create_job(&mut self, hook: &Hook, now_ms: u64) {
        self.jobs.push(Job {
            hook: hook.clone(),
            is_deleted: false,
            ends_ms: now_ms.saturating_add(hook.lasts_ms),
            fails: hook.fails,
        });
        self.events.push(Event::HookStarted(hook.name.clone()));
    }

    pub fn delete_job(&mut self, name: &str, now_ms: u64) {
        if let Some(job) = self.job_mut(name) {
            job.terminate(now_ms);
            job.is_deleted = true;
        }
    }

    /// Makes a running Job fail, as its deadline does.
    pub fn interrupt_job(&mut self, name: &str, now_ms: u64) {
        if let Some(job) = self.job_mut(name) {
            job.terminate(now_ms);
        }
    }
}
