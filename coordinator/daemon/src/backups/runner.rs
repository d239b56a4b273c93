//! Drives the site of one target: its schedule, its requests and its heartbeat.

use super::contents::Contents;
use super::location;
use super::target::Target;
use quorate_engine::api::backups::endpoint;
use quorate_planner::history::HEARTBEAT_MS;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::blocking;
use quorate_setup::backup::heartbeat::Pulse;
use quorate_setup::backup::site::{Outcome, Request, Site};
use quorate_setup::backup::storage::Storage;
use quorate_state::backups::{Failures, SiteReport};
use quorate_state::records::COORDINATOR;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How many requests may wait for the running backup.
const MAX_REQUESTS: usize = 4;

pub struct Runner {
    pub target: Arc<Target>,
    site: Arc<Mutex<Site>>,
    slots: Arc<Semaphore>,
    requests: Semaphore,
}

impl Runner {
    pub fn start(target: Target, slots: Arc<Semaphore>) -> Arc<Self> {
        let Target {
            sources,
            identity,
            settings,
            ..
        } = &target;
        let shared = &sources.engine.shared;
        let stored = shared.store.read(&Failures::key(&identity.cluster));
        let failures: Failures = stored.ok().flatten().unwrap_or_default();
        let report = SiteReport {
            location: settings.location.to_string(),
            failures: failures.clone(),
            ..SiteReport::default()
        };
        shared.backups.set(&identity.cluster, report);
        let runner = Arc::new(Runner {
            site: Arc::new(Mutex::new(Site::new(identity.clone(), failures))),
            requests: Semaphore::new(MAX_REQUESTS),
            target: Arc::new(target),
            slots,
        });
        let own = Arc::clone(&runner);
        let work = async move { tokio::join!(own.follow_schedule(), own.beat()) };
        tokio::spawn(
            runner
                .target
                .stopped
                .clone()
                .run_until_cancelled_owned(work),
        );
        runner
    }

    async fn follow_schedule(&self) {
        loop {
            if let Ok(facts) = self.target.facts().await
                && let Ok(mut site) = self.site.try_lock()
            {
                let has_work = site.has_work(&facts, self.target.now());
                let is_due = site.is_due(&facts, self.target.now());
                drop(site);
                self.target.report(|report| report.is_due = is_due);
                if has_work {
                    drop(self.attempt(COORDINATOR, None).await);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A backup that is running goes first. If it finds the location at fault, that is the answer.
    pub async fn request(&self, who: &str, request: Request) -> Result<Outcome, Problem> {
        let _waiting = self.requests.try_acquire().map_err(|_| {
            Problem::new(
                Code::ExhaustedBackups,
                "several backups have been requested already",
            )
            .next(format!(
                "wait for them: quorate status {}",
                self.target.cluster()
            ))
        })?;
        let reports = &self.target.sources.engine.shared.backups;
        if reports.read(self.target.cluster(), |it| it.progress.is_some()) == Some(true) {
            drop(self.site.lock().await);
            let failure = reports.read(self.target.cluster(), |it| it.failures.point.clone());
            if let Some(problem) = failure
                .flatten()
                .filter(|it| it.code == Code::BackupLocation)
            {
                return Err(problem);
            }
        }
        self.attempt(who, Some(request)).await
    }

    async fn attempt(&self, who: &str, requested: Option<Request>) -> Result<Outcome, Problem> {
        let mut site = Arc::clone(&self.site).lock_owned().await;
        let slot = Arc::clone(&self.slots).acquire_owned().await;
        let contents = Contents {
            target: Arc::clone(&self.target),
            runtime: Handle::current(),
            who: who.to_owned(),
        };
        let outcome = blocking(move || {
            let _slot = slot;
            let open = || contents.target.open();
            Ok(site.attempt(open, &contents, requested.as_ref()))
        })
        .await?;
        for problem in &outcome.problems {
            tracing::warn!(cluster = self.target.cluster(), %problem, "a backup has failed");
        }
        if let Some(point) = &outcome.point {
            let location = &self.target.settings.location;
            let detail = format!("{}: {} to {location}", self.target.cluster(), point.id);
            let shared = &self.target.sources.engine.shared;
            shared.audit(who, "upload-backup", detail).await?;
        }
        Ok(outcome)
    }

    /// A restored coordinator has the cluster's record long before it has the cluster, and must not look like a running site.
    async fn beat(&self) {
        let mut pulse = Pulse::default();
        loop {
            let engine = &self.target.sources.engine;
            let Some(record) = self.target.record().ok().filter(|it| engine.is_running(it)) else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            let target = Arc::clone(&self.target);
            let beaten = blocking(move || {
                let done = Storage::open(&target.settings.location).and_then(|storage| {
                    pulse.beat(&storage, &target.identity, &endpoint(&record), target.now())
                });
                let notice = done.err().or_else(|| location::warning(&target.settings));
                target.report(|report| report.notice = notice);
                Ok(pulse)
            });
            pulse = beaten.await.unwrap_or_default();
            sleep(Duration::from_millis(HEARTBEAT_MS)).await;
        }
    }
}
