//! The true state of a vendor's application, which is one Helm release, and the checks of it.

pub mod vendor;
mod ways_back;

use crate::State;
use quorate_agent::helm::revisions::Revision;
use quorate_agent::kubernetes::health::addons::Addon;
use quorate_model::helm::{Event, Kind, Pods, Release, Status};
use quorate_proto::helm::Helm;
use quorate_proto::v1::{Finding, Severity};
use std::collections::BTreeMap;
use vendor::{CHART, Version};
use ways_back::WaysBack;

/// The pods of a Deployment serve or crash this long after it has changed.
const PODS_START_MS: u64 = 4_000;
pub const COPY_OF_FAILED_VERSION: &str = "the data is copied while a failed version stays";

pub struct Application {
    pub helm: Helm,
    pub release: Release,
    /// What the agents record of the release in their ConfigMap.
    pub records: Vec<Addon>,
    /// The control plane that has last begun to apply the add-ons.
    pub applied_by: String,
    /// All that the vendor has published, oldest first.
    pub versions: Vec<Version>,
    pub procedure: Procedure,
    pub ways_back: WaysBack,
    /// How often agents have run each Helm command, and each kind of change has ended.
    pub reached: BTreeMap<&'static str, u64>,
}

/// How the agents and the coordinator treat a release. The tests break it, to prove the checks: the model then hides facts from the
/// agent's steps, or drops their requests.
#[derive(Clone, Copy)]
pub struct Procedure {
    pub reads_revision: fn(Revision) -> Revision,
    pub awaits_hooks: bool,
    pub keeps_data: bool,
    /// Whether an update needs the customer's acceptance to do without a backup or a copy.
    pub needs_acceptance: bool,
}

impl Default for Procedure {
    fn default() -> Self {
        Procedure {
            reads_revision: std::convert::identity,
            awaits_hooks: true,
            keeps_data: true,
            needs_acceptance: true,
        }
    }
}

impl Default for Application {
    fn default() -> Self {
        Application {
            helm: Helm::V4,
            release: Release::default(),
            records: Vec::new(),
            applied_by: String::new(),
            versions: Vec::new(),
            procedure: Procedure::default(),
            ways_back: WaysBack::default(),
            reached: BTreeMap::new(),
        }
    }
}

impl Application {
    pub fn count(&mut self, what: &'static str) {
        *self.reached.entry(what).or_default() += 1;
    }

    /// Whether Helm was told to make a change that has neither rolled out nor been rolled back.
    pub fn has_attempt(&self) -> bool {
        self.records.iter().any(|record| record.attempt.is_some())
    }

    pub fn note_copy(&mut self) {
        if self.has_attempt() {
            self.count(COPY_OF_FAILED_VERSION);
        }
    }

    /// What the pods of the Deployment do. `None` while it is missing or they start.
    pub fn pods(&self, now_ms: u64) -> Option<Pods> {
        let objects = self.release.objects.values();
        let mut started = objects.filter(|live| now_ms >= live.changed_ms + PODS_START_MS);
        started.find_map(|live| match live.object.kind {
            Kind::Deployment(pods) => Some(pods),
            Kind::ConfigMap | Kind::Claim => None,
        })
    }

    /// What a control plane reports. It is always well, as when old pods still serve, so that no report hides a false "ready".
    pub fn finding(&self) -> Option<Finding> {
        let is_applied = self.records.iter().any(|record| record.applied);
        is_applied.then(|| Finding {
            name: CHART.to_owned(),
            severity: Severity::Ok.into(),
            ..Finding::default()
        })
    }

    /// Why this version is not ready.
    fn unreadiness(&self, version: &str, now_ms: u64) -> Option<String> {
        let mut versions = self.versions.iter();
        let Some(Version { chart, .. }) = versions.find(|known| known.name == version) else {
            return Some("the vendor has no such version".to_owned());
        };
        let release = &self.release;
        let differing = chart.objects.iter().find(|wanted| {
            let live = release.objects.get(&wanted.name);
            live.is_none_or(|live| live.object != **wanted)
        });
        let is_deployed = release
            .newest()
            .is_some_and(|newest| newest.status == Status::Deployed && newest.chart == *chart);
        if let Some(object) = differing {
            Some(format!("{} is not that version's", object.name))
        } else if let Some(job) = release.running(now_ms).next() {
            Some(format!("the hook {} runs", job.hook.name))
        } else if self.pods(now_ms) != Some(Pods::Serve) {
            Some("its pods do not serve".to_owned())
        } else {
            (!is_deployed).then(|| "Helm has not finished with it".to_owned())
        }
    }
}

impl State {
    /// Checks what has just happened to the release. Returns lines for the trace.
    pub fn check_release(&mut self) -> Vec<String> {
        let release = &mut self.application.release;
        let events = std::mem::take(&mut release.events);
        let newest = release.newest().map(|newest| newest.status);
        let verb = match newest == Some(Status::PendingRollback) {
            true => "put back",
            false => "changed",
        };
        let running = release.running(self.model.now_ms);
        let running = Vec::from_iter(running.map(|job| &job.hook.name));
        for event in &events {
            match event {
                Event::HookStarted(_) if running.len() > 1 => {
                    let violation = format!("the hooks {running:?} run at once");
                    self.checks.violated(violation);
                }
                Event::Deleted(object) if object.kind == Kind::Claim => {
                    let violation = format!("{} holds data, and is deleted", object.name);
                    self.checks.violated(violation);
                }
                Event::Applied(object) | Event::Deleted(object) if !running.is_empty() => {
                    let name = &object.name;
                    let violation = format!("{name} is {verb} while the hook {running:?} runs");
                    self.checks.violated(violation);
                }
                Event::HookStarted(_) | Event::Applied(_) | Event::Deleted(_) => {}
            }
        }
        events.iter().map(|event| format!("{event:?}")).collect()
    }

    /// The coordinator says that this version is ready.
    pub fn check_ready(&mut self, version: &str) {
        if let Some(why) = self.application.unreadiness(version, self.model.now_ms) {
            let violation = format!("version {version} is reported as ready, but {why}");
            self.checks.violated(violation);
        }
    }
}
