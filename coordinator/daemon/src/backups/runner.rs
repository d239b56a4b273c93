//! Drives the site of one cluster for as long as its settings stay the same.

use super::contents::Contents;
use super::{Sources, location};
use crate::application::is_settled;
use quorate_engine::api::backups::endpoint;
use quorate_planner::history::schedule::Facts;
use quorate_planner::history::{HEARTBEAT_MS, Identity};
use quorate_planner::model::{ClaimUid, Reading};
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::blocking;
use quorate_setup::backup::heartbeat::Pulse;
use quorate_setup::backup::site::{Outcome, Site};
use quorate_setup::backup::storage::Storage;
use quorate_spec::backups::Backups;
use quorate_spec::settings::digest;
use quorate_state::ClusterRecord;
use quorate_state::backups::{Failures, SiteReport};
use quorate_state::records::COORDINATOR;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How many requests may wait for the running backup.
const MAX_REQUESTS: usize = 4;

pub struct Runner {
    pub(super) sources: Sources,
    pub(super) settings: Backups,
    identity: Identity,
    site: Arc<Mutex<Site>>,
    slots: Arc<Semaphore>,
    requests: Semaphore,
    stopped: CancellationToken,
}

impl Runner {
    pub fn start(
        sources: Sources,
        identity: Identity,
        settings: Backups,
        slots: Arc<Semaphore>,
        stopped: CancellationToken,
    ) -> Arc<Self> {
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
            sources,
            settings,
            identity,
            slots,
            stopped,
        });
        let own = Arc::clone(&runner);
        let work = async move { tokio::join!(own.follow_schedule(), own.beat()) };
        tokio::spawn(runner.stopped.clone().run_until_cancelled_owned(work));
        runner
    }

    pub fn cluster(&self) -> &str {
        &self.identity.cluster
    }

    pub fn serves(&self, identity: &Identity, settings: &Backups) -> bool {
        self.identity == *identity && self.settings == *settings
    }

    pub fn stop(&self) {
        self.stopped.cancel();
    }

    /// Fails as soon as the runner is stopped.
    pub(super) async fn unless_stopped<T>(
        &self,
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let interrupted = || {
            Problem::new(Code::OrderInterrupted, "the backup was interrupted")
                .because("its settings have changed, or the coordinator is stopping")
                .next("try again")
        };
        tokio::select! {
            biased;
            () = self.stopped.cancelled() => Err(interrupted()),
            done = work => done,
        }
    }

    pub(super) fn record(&self) -> Result<Arc<ClusterRecord>, Problem> {
        let cached = self.sources.engine.shared.cached_cluster(self.cluster())?;
        let record = cached.map(|it| it.record);
        let same = record.filter(|record| record.id == self.identity.cluster_id);
        same.ok_or_else(|| quorate_state::unknown_cluster(self.cluster()))
    }

    pub(super) fn now(&self) -> Reading {
        self.sources.engine.shared.steady_clock().now()
    }

    /// A runner that has been replaced reports nothing more.
    pub(super) fn report(&self, change: impl FnOnce(&mut SiteReport)) {
        if !self.stopped.is_cancelled() {
            let reports = &self.sources.engine.shared.backups;
            reports.update(self.cluster(), change);
        }
    }

    pub(super) async fn facts(&self) -> Result<Facts, Problem> {
        let engine = &self.sources.engine;
        let facts = engine.backup_facts(&*self.record()?).await;
        Ok(Facts {
            has_settled_application: is_settled(&engine.shared.store, self.cluster()),
            coordinator: digest(&self.sources.auth.pin()),
            ..facts
        })
    }

    async fn follow_schedule(self: &Arc<Self>) {
        loop {
            if let Ok(facts) = self.facts().await
                && let Ok(mut site) = self.site.try_lock()
            {
                let has_work = site.has_work(&facts, self.now());
                let is_due = site.is_due(&facts, self.now());
                drop(site);
                self.report(|report| report.is_due = is_due);
                if has_work {
                    drop(self.attempt(COORDINATOR, None).await);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A backup that is running goes first. If it finds the location at fault, that is the answer.
    pub async fn request(
        self: &Arc<Self>,
        who: &str,
        claims: Vec<ClaimUid>,
    ) -> Result<Outcome, Problem> {
        let _waiting = self.requests.try_acquire().map_err(|_| {
            Problem::new(
                Code::ExhaustedBackups,
                "several backups have been requested already",
            )
            .next(format!("wait for them: quorate status {}", self.cluster()))
        })?;
        let reports = &self.sources.engine.shared.backups;
        if reports.read(self.cluster(), |it| it.progress.is_some()) == Some(true) {
            drop(self.site.lock().await);
            let failure = reports.read(self.cluster(), |it| it.failures.point.clone());
            if let Some(problem) = failure
                .flatten()
                .filter(|it| it.code == Code::BackupLocation)
            {
                return Err(problem);
            }
        }
        self.attempt(who, Some(claims)).await
    }

    async fn attempt(
        self: &Arc<Self>,
        who: &str,
        requested: Option<Vec<ClaimUid>>,
    ) -> Result<Outcome, Problem> {
        let mut site = Arc::clone(&self.site).lock_owned().await;
        let slot = Arc::clone(&self.slots).acquire_owned().await;
        let contents = Contents {
            runner: Arc::clone(self),
            runtime: Handle::current(),
            who: who.to_owned(),
        };
        let outcome = blocking(move || {
            let _slot = slot;
            let open = || contents.runner.open();
            Ok(site.attempt(open, &contents, requested.as_deref()))
        })
        .await?;
        for problem in &outcome.problems {
            tracing::warn!(cluster = self.cluster(), %problem, "a backup has failed");
        }
        if let Some(point) = &outcome.point {
            let location = &self.settings.location;
            let detail = format!("{}: {} to {location}", self.cluster(), point.id);
            let shared = &self.sources.engine.shared;
            shared.audit(who, "upload-backup", detail).await?;
        }
        Ok(outcome)
    }

    fn open(&self) -> Result<Storage, Problem> {
        let storage = Storage::open(&self.settings.location)?;
        if !self.identity.is_rehearsal {
            storage.share(self.cluster());
        }
        Ok(storage)
    }

    /// A restored coordinator has the cluster's record long before it has the cluster, and must not look like a running site.
    async fn beat(self: &Arc<Self>) {
        let mut pulse = Pulse::default();
        loop {
            let engine = &self.sources.engine;
            let Some(record) = self.record().ok().filter(|it| engine.is_running(it)) else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            let runner = Arc::clone(self);
            let beaten = blocking(move || {
                let done = Storage::open(&runner.settings.location).and_then(|storage| {
                    pulse.beat(&storage, &runner.identity, &endpoint(&record), runner.now())
                });
                let notice = done.err().or_else(|| location::warning(&runner.settings));
                runner.report(|report| report.notice = notice);
                Ok(pulse)
            });
            pulse = beaten.await.unwrap_or_default();
            sleep(Duration::from_millis(HEARTBEAT_MS)).await;
        }
    }
}
