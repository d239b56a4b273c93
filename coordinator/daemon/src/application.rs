//! A vendor's application: add-ons with a form.
//!
//! What runs is a [`Deployment`], which is stored with the cluster's desired state by the same apply. The `record` has only the draft and
//! the `change` in progress. `draft` takes files, settings and licences, `plan` admits a change, `steps` follows the planner through it,
//! `start` begins each step's operation or `errand`, and `stop` ends it early. `status` and `activity` describe it all, and `failures`
//! decides who sees why a change has failed. `keep_data` copies the `volumes` before an update, and `backups` sends them away
//! from the site. `https` has the host name and its certificate, and `link` finds out whether visitors get in. `workloads` and
//! `logs` ask the agents what its pods do, and `commands` runs the vendor's commands in them. `comeback` waits for it after a restore.
//! `history` remembers the changes, `fresh_start` sets a draft back to what runs, and `passwords` generates those that the vendor asks for.
//! `former_secrets` keeps replaced ones out of support bundles.

mod activity;
mod backups;
pub mod change;
mod cluster_file;
mod comeback;
pub mod commands;
mod describe;
mod draft;
mod errand;
mod expiry;
mod failures;
mod former_secrets;
mod fresh_start;
mod high_availability;
mod history;
mod https;
mod ingress;
mod keep_data;
mod licences;
mod link;
pub mod logs;
mod outbound;
mod passwords;
mod plan;
pub mod record;
pub mod remedy;
mod requirements;
mod start;
mod status;
mod steps;
mod stop;
#[cfg(test)]
mod tests;
mod volumes;
mod workloads;

pub use backups::is_settled;
pub use failures::is_admin;

use crate::coordinators::Coordinators;
use quorate_artifacts::Artifacts;
use quorate_engine::Engine;
use quorate_installer::deployment::Deployment;
use quorate_proto::v1::{
    ApplicationForm, ChangeCoordinatorsRequest, Code, Problem, UpgradeQuorateRequest,
};
use quorate_store::Store;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::Mutex;

pub struct Application {
    store: Arc<Store>,
    engine: Arc<Engine>,
    artifacts: Arc<Artifacts>,
    leader: Arc<dyn Leader>,
    off_site: Arc<dyn OffSite>,
    /// The file of an update, until it is deployed. As artifacts, its images and packages would take effect at once.
    staged: PathBuf,
    uploading: Mutex<()>,
    /// The forms that were last shown, with their deployment. They are cached because the status is polled, and making a form unpacks its chart.
    forms: std::sync::Mutex<(Deployment, Vec<ApplicationForm>)>,
    workloads: workloads::Cache,
    commands: commands::Running,
    watched: std::sync::Mutex<Option<comeback::Watched>>,
}

impl Application {
    pub fn new(
        engine: Arc<Engine>,
        artifacts: Arc<Artifacts>,
        leader: Arc<dyn Leader>,
        off_site: Arc<dyn OffSite>,
        state_dir: &Path,
    ) -> Arc<Self> {
        Arc::new(Application {
            store: Arc::clone(&engine.shared.store),
            engine,
            artifacts,
            leader,
            off_site,
            staged: state_dir.join("installer.staged"),
            uploading: Mutex::default(),
            forms: Default::default(),
            commands: Default::default(),
            workloads: Default::default(),
            watched: Default::default(),
        })
    }
}

/// What the application needs of the coordinators. A request returns the ID of its operation, which is empty if it has nothing to do.
#[tonic::async_trait]
pub trait Leader: Send + Sync {
    fn machine(&self) -> Option<String>;
    async fn upgrade_quorate(
        &self,
        who: &str,
        request: UpgradeQuorateRequest,
    ) -> Result<String, Problem>;
    async fn add_standbys(&self, who: &str, add: Vec<String>) -> Result<String, Problem>;
    async fn await_copies(&self) -> Result<(), Problem>;
}

#[tonic::async_trait]
impl Leader for Coordinators {
    fn machine(&self) -> Option<String> {
        Some(self.list().ok()?.coordinators.first()?.node.clone()).filter(|node| !node.is_empty())
    }

    async fn upgrade_quorate(
        &self,
        who: &str,
        request: UpgradeQuorateRequest,
    ) -> Result<String, Problem> {
        Ok(self.upgrade(who, request).await?.operation)
    }

    async fn add_standbys(&self, who: &str, add: Vec<String>) -> Result<String, Problem> {
        let request = ChangeCoordinatorsRequest {
            add,
            ..Default::default()
        };
        Ok(self.change(who, request).await?.operation)
    }

    async fn await_copies(&self) -> Result<(), Problem> {
        self.artifacts_copied().await
    }
}

/// What an update needs of the backups.
#[tonic::async_trait]
pub trait OffSite: Send + Sync {
    /// Returns once the location has a complete restore point from after the call. The call is dropped if the change is stopped.
    async fn back_up(&self, who: &str, cluster: &str) -> Result<(), Problem>;
}

fn refused(what: impl Into<String>, next: impl Into<String>) -> Problem {
    Problem::new(Code::RefusedApplication, what).next(next)
}
