//! A cluster with its present settings for backups. Other settings stop it, and with it all work for it.

use super::Sources;
use crate::application::is_settled;
use quorate_planner::history::Identity;
use quorate_planner::history::schedule::Facts;
use quorate_planner::model::Reading;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::storage::Storage;
use quorate_spec::backups::Backups;
use quorate_spec::settings::digest;
use quorate_state::ClusterRecord;
use quorate_state::backups::SiteReport;
use quorate_state::disclosure::has_application;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub struct Target {
    pub sources: Sources,
    pub settings: Backups,
    pub identity: Identity,
    pub stopped: CancellationToken,
}

impl Target {
    pub fn cluster(&self) -> &str {
        &self.identity.cluster
    }

    pub fn serves(&self, identity: &Identity, settings: &Backups) -> bool {
        self.identity == *identity && self.settings == *settings
    }

    pub fn stop(&self) {
        self.stopped.cancel();
    }

    /// Fails as soon as the target is stopped.
    pub async fn unless_stopped<T>(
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

    pub fn record(&self) -> Result<Arc<ClusterRecord>, Problem> {
        let cached = self.sources.engine.shared.cached_cluster(self.cluster())?;
        let record = cached.map(|it| it.record);
        let same = record.filter(|record| record.id == self.identity.cluster_id);
        same.ok_or_else(|| quorate_state::unknown_cluster(self.cluster()))
    }

    pub fn now(&self) -> Reading {
        self.sources.engine.shared.steady_clock().now()
    }

    /// A target that has been replaced reports nothing more.
    pub fn report(&self, change: impl FnOnce(&mut SiteReport)) {
        if !self.stopped.is_cancelled() {
            let reports = &self.sources.engine.shared.backups;
            reports.update(self.cluster(), change);
        }
    }

    pub async fn facts(&self) -> Result<Facts, Problem> {
        let engine = &self.sources.engine;
        let facts = engine.backup_facts(&*self.record()?).await;
        Ok(Facts {
            has_settled_application: is_settled(&engine.shared.store, self.cluster()),
            is_one_application: has_application(&engine.shared.store, self.cluster()),
            is_importing: self.sources.transfers.is_importing(),
            coordinator: digest(&self.sources.auth.pin()),
            ..facts
        })
    }

    pub fn open(&self) -> Result<Storage, Problem> {
        let storage = Storage::open(&self.settings.location)?;
        if !self.identity.is_rehearsal {
            storage.share(self.cluster());
        }
        Ok(storage)
    }
}
