//! What a changed add-on waits for beyond its own workloads: its Jobs, the workloads that operators create for it, and volumes.

use super::replaced_images::ReplacedImages;
use crate::context::Context;
use crate::deployed::jobs::{Job, Outlook, Watch};
use crate::deployed::owners::{self, Owners};
use crate::deployed::rollouts::{self, WorkloadStatus};
use crate::deployed::{claims, objects};
use crate::helm::{Revisions, secrets};
use crate::kubernetes::health::causes::{explain, last_lines, read_pods};
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::workload::{Controller, Rollout, Workload};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DynamicObject, ObjectMeta, PartialObjectMeta};
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{Code, Problem};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long an operator that runs may take to create or change the workloads of a custom resource.
const OPERATOR_REACTS_WITHIN: Duration = Duration::from_secs(10);
/// How long a storage class or a volume may take to appear once nothing else is starting.
const STORAGE_GRACE: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub struct ChangedAddon {
    workloads: Vec<Workload>,
    release: String,
    namespace: String,
    jobs: Vec<Job>,
    /// The names of its custom resources.
    custom: BTreeSet<String>,
    /// What an operator has not touched since this time is no part of the change.
    changed_at: Option<Timestamp>,
    has_pending_job: bool,
}

impl ChangedAddon {
    /// A manifest's Jobs and custom resources may be meant to wait for something that comes much later.
    pub fn manifest(objects: &[Value]) -> Self {
        ChangedAddon {
            workloads: Workload::all_of(objects),
            ..ChangedAddon::default()
        }
    }

    pub fn release(
        objects: &[Value],
        revisions: Revisions<'_>,
        changed_at: Option<Timestamp>,
    ) -> Self {
        let custom = objects.iter().filter(|object| owners::is_custom(object));
        ChangedAddon {
            release: revisions.release.to_owned(),
            namespace: revisions.namespace.to_owned(),
            custom: custom.flat_map(objects::names).collect(),
            changed_at,
            ..ChangedAddon::manifest(objects)
        }
    }

    pub fn with_jobs(self, jobs: Vec<Job>) -> Self {
        ChangedAddon { jobs, ..self }
    }

    /// For a stage before the last. An operator's workloads may need a later add-on, such as the one with the storage.
    pub fn without_operators(mut self) -> Self {
        self.custom.clear();
        self
    }

    fn has_touched(&self, workload: &ObjectMeta) -> bool {
        let entries = items(&workload.managed_fields).iter();
        let of_spec = entries.filter(|entry| text(&entry.subresource).is_empty());
        let created = workload.creation_timestamp.timestamp();
        let mut times = of_spec.map(|entry| entry.time.timestamp()).chain([created]);
        times.any(|time| time >= self.changed_at)
    }

    /// The workloads other than `own` that exist.
    fn siblings<'s>(&self, own: &Workload, seen: &'s WorkloadStatus) -> Vec<&'s Rollout> {
        let is_sibling = |workload: &Workload| workload != own && self.workloads.contains(workload);
        let siblings = seen.iter().filter(|(workload, _)| is_sibling(workload));
        siblings.map(|(_, rollout)| rollout).collect()
    }
}

/// The changed add-ons up to one stage.
pub struct Changed<'a> {
    addons: Vec<ChangedAddon>,
    watch: Watch<'a>,
    owners: Owners,
    images: ReplacedImages<'a>,
    /// The workloads whose crashes were excused, and that have not been restarted since.
    excused: Vec<Workload>,
    restarted: Vec<Workload>,
    unservable_since: Option<Instant>,
}

impl<'a> Changed<'a> {
    pub fn new(
        context: &'a Context,
        addons: Vec<ChangedAddon>,
        timeout: Duration,
    ) -> Result<Self, Problem> {
        Ok(Changed {
            addons,
            watch: Watch::new(context, timeout)?,
            owners: Owners::default(),
            images: ReplacedImages::new(context),
            excused: Vec::new(),
            restarted: Vec::new(),
            unservable_since: None,
        })
    }

    pub fn includes(&self, workload: &Workload) -> bool {
        let mut addons = self.addons.iter();
        addons.any(|addon| addon.workloads.contains(workload))
    }

    /// The workloads that the custom resources own and that were not known yet.
    pub async fn new_workloads(&mut self, client: &Client) -> Result<Vec<Workload>, Problem> {
        let mut found = Vec::new();
        if self.addons.iter().all(|addon| addon.custom.is_empty()) {
            return Ok(found);
        }
        for kind in [
            Controller::Deployment,
            Controller::DaemonSet,
            Controller::StatefulSet,
        ] {
            let api =
                Api::<PartialObjectMeta<DynamicObject>>::all_with(client.clone(), &kind.resource());
            for PartialObjectMeta { metadata, .. } in api.list_cached(&everything()).await? {
                let owners = self.owners.of(client, &metadata).await?;
                let mut addons = self.addons.iter_mut();
                let owner = addons.find(|addon| {
                    !addon.custom.is_disjoint(&owners) && addon.has_touched(&metadata)
                });
                let workload = Workload {
                    kind,
                    namespace: metadata.namespace.unwrap_or_default(),
                    name: metadata.name.unwrap_or_default(),
                };
                if let Some(addon) = owner.filter(|addon| !addon.workloads.contains(&workload)) {
                    addon.workloads.push(workload.clone());
                    found.push(workload);
                }
            }
        }
        Ok(found)
    }

    /// The first pod that is not ready among those that an operator has created itself for the custom resources.
    pub async fn unready_operator_pod(
        &mut self,
        client: &Client,
        secrets: &Secrets,
    ) -> Result<Option<Problem>, Problem> {
        if self.addons.iter().all(|addon| addon.custom.is_empty()) {
            return Ok(None);
        }
        let is_operators = |pod: &Slim<Pod>| {
            let mut owners = pod.owner_references().iter();
            owners.any(|owner| owners::is_custom_group(&owner.api_version))
        };
        let all = Api::<Slim<Pod>>::all(client.clone())
            .list_cached(&everything())
            .await?;
        for pod in all.into_iter().filter(is_operators) {
            let owners = self.owners.of(client, &pod.metadata).await?;
            // An operator may stop the old pod long before it creates the new one.
            let deleted = pod.metadata.deletion_timestamp.timestamp();
            let touched = pod.metadata.creation_timestamp.timestamp().max(deleted);
            let is_of_change = |addon: &ChangedAddon| {
                !addon.custom.is_disjoint(&owners) && touched >= addon.changed_at
            };
            if !self.addons.iter().any(is_of_change) {
                continue;
            }
            let near = Api::<Pod>::namespaced(client.clone(), pod.namespace_name());
            let runs_once =
                |pod: &Pod| matches!(text(&pod.spec().restart_policy), "Never" | "OnFailure");
            let Some(pod) = near
                .find_cached(pod.name())
                .await?
                .filter(|it| !runs_once(it))
            else {
                continue;
            };
            if pod.is_terminating() {
                let what = format!("pod {} is stopping", pod.qualified_name());
                return Ok(Some(Problem::new(Code::RolloutIncomplete, what)));
            }
            let health = read_pods(client, &[pod]).await?.pop();
            let Some(pod) = health.filter(|pod| pod.state != State::Ready) else {
                continue;
            };
            let what = format!("pod {}/{} is not ready", pod.namespace, pod.name);
            return Ok(Some(match pod.failure() {
                Some(failure) => explain(
                    &pod,
                    failure,
                    &last_lines(client, &pod, failure).await,
                    secrets,
                ),
                None => Problem::new(Code::RolloutIncomplete, what),
            }));
        }
        Ok(None)
    }

    /// Restarts the first workload that runs an image which its tag no longer names, and says so.
    pub async fn restart_outdated(
        &mut self,
        client: &Client,
        seen: &WorkloadStatus,
        lost: &[&str],
    ) -> Result<Option<Problem>, Problem> {
        for (workload, rollout) in seen {
            if self.includes(workload)
                && self
                    .images
                    .restart_if_outdated(client, workload, rollout, lost)
                    .await?
            {
                let what = format!("{workload} is being restarted");
                return Ok(Some(Problem::new(Code::RolloutIncomplete, what)));
            }
        }
        Ok(None)
    }

    /// What is left once the known workloads have been ready for this long.
    pub fn awaited_operator(&self, ready_for: Duration) -> Option<Problem> {
        let has_custom = self.addons.iter().any(|addon| !addon.custom.is_empty());
        let what = "an operator may still create workloads for the chart's custom resources";
        (has_custom && ready_for < OPERATOR_REACTS_WITHIN)
            .then(|| Problem::new(Code::RolloutIncomplete, what))
    }

    /// The first Job that has not ended. If one has failed or is stuck, its revision fails too, because the Job may not be kept.
    pub async fn pending_job(&mut self, client: &Client) -> Result<Option<Problem>, Problem> {
        let mut pending = None;
        for addon in &mut self.addons {
            addon.has_pending_job = false;
            for job in &addon.jobs {
                match self.watch.look(job).await? {
                    Outlook::Over => continue,
                    Outlook::Pending => {
                        addon.has_pending_job = true;
                        let what = format!("{job} has not ended");
                        pending.get_or_insert(Problem::new(Code::RolloutIncomplete, what));
                        continue;
                    }
                    Outlook::Stuck => self.watch.interrupt(job).await?,
                    Outlook::Failed => {}
                }
                let revisions = Revisions {
                    release: &addon.release,
                    namespace: &addon.namespace,
                };
                secrets::mark_newest_failed(client, revisions).await?;
                return Err(self.watch.known_failure(job));
            }
        }
        Ok(pending)
    }

    /// Whether the time does not count, because a Job may be migrating data. A Job has its own limits.
    pub fn has_pending_job(&self) -> bool {
        self.addons.iter().any(|addon| addon.has_pending_job)
    }

    /// The workloads that may crash for want of a Job or another workload of their add-on, which is still starting.
    ///
    /// Once the others are ready, it restarts the crashing pods, for which the kubelet would wait up to five minutes.
    pub async fn excuse(
        &mut self,
        client: &Client,
        seen: &WorkloadStatus,
        lost: &[&str],
    ) -> Result<Vec<Workload>, Problem> {
        let mut excused = Vec::new();
        for status in seen {
            let (workload, rollout) = status;
            let mut addons = self.addons.iter();
            let Some(addon) = addons.find(|addon| addon.workloads.contains(workload)) else {
                continue;
            };
            let siblings = addon.siblings(workload, seen);
            let mut pods = siblings.iter().flat_map(|sibling| &sibling.pods);
            // A Job is more likely to wait for a database than the other way round.
            let has_data = rollout.pods.iter().any(|pod| !pod.claims.is_empty());
            if (addon.has_pending_job && !has_data) || pods.any(|pod| is_starting(pod, lost)) {
                excused.push(workload.clone());
                let is_failing = rollout.pods.iter().any(|pod| pod.failure().is_some());
                if is_failing && !self.excused.contains(workload) {
                    self.excused.push(workload.clone());
                }
            } else if self.excused.contains(workload) && !self.restarted.contains(workload) {
                self.restarted.push(workload.clone());
                excused.push(workload.clone());
                rollouts::replace_failing(client, std::slice::from_ref(status)).await?;
            }
        }
        Ok(excused)
    }

    /// Fails if a pod waits for a claim that nothing can serve. A node that is missing or a pod that starts may still bring storage.
    pub async fn ensure_storage(
        &mut self,
        client: &Client,
        seen: &WorkloadStatus,
        nodes_missing: bool,
    ) -> Result<(), Problem> {
        let since = self.unservable_since.take();
        let all = || seen.iter().flat_map(|(_, rollout)| &rollout.pods);
        let is_changed = |workload: &Workload| {
            self.addons
                .iter()
                .any(|addon| addon.workloads.contains(workload))
        };
        let changed = seen.iter().filter(|(workload, _)| is_changed(workload));
        let mut waiting = Vec::from_iter(changed.flat_map(|(_, rollout)| &rollout.pods));
        waiting
            .retain(|pod| matches!(pod.state, State::Unschedulable(_)) && !pod.claims.is_empty());
        if waiting.is_empty() || nodes_missing || all().any(rollouts::is_starting) {
            return Ok(());
        }
        let unservable = claims::unservable(client).await?;
        let Some(claim) = unservable.iter().find(|claim| {
            let mounts = |pod: &&PodHealth| {
                pod.namespace == claim.namespace_name() && pod.claims.contains(&claim.name_any())
            };
            waiting.iter().any(mounts)
        }) else {
            return Ok(());
        };
        let since = since.unwrap_or_else(Instant::now);
        self.unservable_since = Some(since);
        match since.elapsed() < STORAGE_GRACE {
            true => Ok(()),
            false => Err(claims::unservable_problem(claim)),
        }
    }
}

/// `lost` has the nodes that no longer report.
fn is_starting(pod: &PodHealth, lost: &[&str]) -> bool {
    match pod.state {
        State::Creating | State::Running { ready: false } => !lost.contains(&pod.node.as_str()),
        // Its volume is being provisioned.
        State::Unschedulable(_) => !pod.claims.is_empty() && lost.is_empty(),
        State::Ready | State::Running { ready: true } | State::Failing(_) => false,
    }
}
