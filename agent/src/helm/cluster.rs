//! What the steps of a release need of the cluster and of Helm. No implementation decides anything about the release.

use super::archive;
use super::overrides::Override;
use super::revisions::{Content, Edit, Labels, Revision, Revisions};
use crate::context::Context;
use crate::deployed::jobs::{Job, Outlook, Phase};
use crate::deployed::rollouts::WorkloadStatus;
use crate::host::files;
use crate::kubernetes::health::pod::PodHealth;
use crate::kubernetes::health::workload::Workload;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::DynamicObject;
use quorate_proto::v1::{ApplyManifests, Chart, Problem};
use serde_json::{Value, json};
use std::time::Duration;
use tonic::async_trait;

/// A label value has at most 63 characters.
const DIGEST_LENGTH: usize = 32;

/// An object is given as its manifest has it.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// Gets Helm ready for one chart.
    async fn helm<'a>(&'a self, wanted: &'a Wanted<'a>) -> Result<Box<dyn Helm + 'a>, Problem>;

    /// The objects in the chart's `crds` directories.
    async fn definitions(&self, wanted: &Wanted<'_>) -> Result<Vec<Value>, Problem>;

    /// The revisions of a release, oldest first.
    async fn history(&self, of: Revisions<'_>) -> Result<Vec<Revision>, Problem>;

    /// Fails if the revision does not exist.
    async fn content(&self, of: Revisions<'_>, number: u64) -> Result<Content, Problem>;

    async fn edit(&self, of: Revisions<'_>, number: u64, edit: Edit<'_>) -> Result<(), Problem>;

    /// Fails if another control plane has begun to apply the add-ons.
    async fn ensure_not_taken_over(&self, node: &str) -> Result<(), Problem>;

    /// Begins to follow Jobs that may each take this long.
    fn watch(&self, timeout: Duration) -> Result<Box<dyn JobWatch + '_>, Problem>;

    async fn phase(&self, job: &Job) -> Result<Phase, Problem>;

    /// Makes the Job fail.
    async fn interrupt(&self, job: &Job) -> Result<(), Problem>;

    /// The rollouts of those workloads that exist.
    async fn rollouts(&self, workloads: &[Workload]) -> Result<WorkloadStatus, Problem>;

    async fn delete_pod(&self, pod: &PodHealth) -> Result<(), Problem>;

    /// Returns `None` if the object does not exist.
    async fn find(&self, object: &Value) -> Result<Option<Found>, Problem>;

    /// Applies a merge patch to the object, if it exists.
    async fn patch(&self, object: &Value, patch: &Value) -> Result<(), Problem>;

    /// Deletes the object if it has this UID, and returns once it is gone.
    async fn delete(
        &self,
        object: &Value,
        uid: &str,
        dependents: Dependents,
    ) -> Result<(), Problem>;

    async fn claims(&self) -> Result<Vec<PersistentVolumeClaim>, Problem>;

    /// Deletes the claims of these objects that nothing can serve, because a claim cannot be corrected.
    async fn delete_unservable_claims(&self, objects: &[Value]) -> Result<(), Problem>;

    /// Enlarges the claims and the templates of the release's StatefulSets among these objects, which Helm cannot do.
    async fn grow_sets(&self, release: &str, objects: &[Value]) -> Result<(), Problem>;

    /// Those of the objects with which data would be deleted.
    async fn holders<'a>(&self, objects: &'a [Value]) -> Result<Vec<&'a Value>, Problem>;

    /// Keeps Helm from deleting the objects.
    async fn keep(&self, objects: Vec<&Value>) -> Result<(), Problem>;

    /// Fails if one of the objects is a volume whose claim waits for its data.
    async fn ensure_not_held(&self, objects: &[Value]) -> Result<(), Problem>;

    /// The content of the newest revision. It is empty if the release does not exist.
    async fn newest_content(&self, of: Revisions<'_>) -> Result<Content, Problem> {
        match self.history(of).await?.pop() {
            Some(newest) => self.content(of, newest.number).await,
            None => Ok(Content::default()),
        }
    }
}

/// Helm, set up for one chart. `number` is that of the revision which a command creates.
#[async_trait]
pub trait Helm: Send + Sync {
    /// Creates or widens the chart's CRDs. `installed` is when the release was first installed.
    async fn apply_definitions(&self, installed: Option<Timestamp>) -> Result<(), Problem>;

    async fn dry_run(&self, command: Command) -> Result<Content, Problem>;

    async fn deploy(
        &self,
        command: Command,
        number: u64,
        labels: Labels,
        overrides: &[Override],
    ) -> Result<(), Problem>;

    async fn roll_back(&self, to: u64, number: u64, hooks: Hooks) -> Result<Rollback, Problem>;
}

#[async_trait]
pub trait JobWatch: Send {
    /// A short loss of the API server counts as [`Outlook::Pending`].
    async fn look(&mut self, job: &Job) -> Result<Outlook, Problem>;
}

/// A chart with its values, as an order wants it released.
pub struct Wanted<'a> {
    pub context: &'a Context,
    pub action: &'a ApplyManifests,
    pub chart: &'a Chart,
    pub revisions: Revisions<'a>,
    /// What people call the chart.
    pub title: String,
    pub digest: String,
}

impl<'a> Wanted<'a> {
    pub fn new(
        context: &'a Context,
        action: &'a ApplyManifests,
        name: &'a str,
        chart: &'a Chart,
    ) -> Self {
        let mut digest = files::sha256(json!(chart).to_string().as_bytes()).unwrap_or_default();
        digest.truncate(DIGEST_LENGTH);
        Wanted {
            context,
            action,
            chart,
            revisions: Revisions {
                release: name,
                namespace: &chart.namespace,
            },
            title: archive::title(action, name, chart),
            digest,
        }
    }

    pub fn timeout(&self) -> Duration {
        Duration::from_secs(self.action.wait_seconds.into())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Install,
    Upgrade,
    /// It finishes a rollback, and so must not run the old version's migrations.
    UpgradeWithoutHooks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hooks {
    Run,
    Skip,
}

/// How Helm has ended a rollback.
pub enum Rollback {
    Done,
    FailedAtHook(Problem),
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependents {
    Delete,
    Keep,
}

pub struct Found {
    /// With its kind and namespace.
    pub name: String,
    pub live: DynamicObject,
}
