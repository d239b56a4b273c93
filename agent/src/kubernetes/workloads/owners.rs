//! Groups the pods of a namespace by their owners, and judges each group.

use super::pods;
use crate::kubernetes::health::workload::{Controller, rollouts};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::batch::v1::{CronJob, Job, JobCondition};
use k8s_openapi::api::core::v1::Pod;
use kube::Resource;
use quorate_proto::v1::{PodInfo, Problem, WorkloadInfo, WorkloadState};
use serde::Deserialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const JOB: &str = "Job";
const CRON_JOB: &str = "CronJob";

/// A kind and a name.
type Owner = (String, String);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct BatchSpec {
    suspend: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct JobStatus {
    conditions: Option<Vec<JobCondition>>,
}

type SlimJob = Slim<Job, BatchSpec, JobStatus>;

/// What an owner's own object says.
#[derive(Default)]
struct Group {
    /// `None` unless the owner keeps a number of pods running.
    desired: Option<u32>,
    /// The state of a Job or a CronJob, unless one of its pods is in trouble.
    batch: Option<WorkloadState>,
    message: String,
    pods: Vec<PodInfo>,
}

/// Sorts what serves before what runs once.
pub fn rank(workload: &WorkloadInfo) -> (u8, String, String) {
    let kind = match workload.kind.as_str() {
        "Deployment" => 0,
        "StatefulSet" => 1,
        "DaemonSet" => 2,
        CRON_JOB => 4,
        JOB => 5,
        "Pod" => 6,
        _ => 3,
    };
    (kind, workload.namespace.clone(), workload.name.clone())
}

pub async fn read(
    client: &Client,
    namespace: &str,
    now: Timestamp,
) -> Result<Vec<WorkloadInfo>, Problem> {
    let mut groups = BTreeMap::<Owner, Group>::new();
    for kind in Controller::ALL {
        for (name, rollout) in rollouts(client, kind, namespace).await? {
            let group = groups.entry((format!("{kind:?}"), name)).or_default();
            group.desired = Some(u32::try_from(rollout.desired).unwrap_or(u32::MAX));
            group.message = rollout.message;
        }
    }
    let all = everything();
    let replica_sets = Api::<Slim<ReplicaSet>>::namespaced(client.clone(), namespace);
    let mut parents = BTreeMap::<Owner, Owner>::new();
    for set in replica_sets.list_cached(&all).await? {
        parents.extend(owner(&set).map(|parent| (named("ReplicaSet", &set), parent)));
    }
    let cron_jobs = Api::<Slim<CronJob, BatchSpec>>::namespaced(client.clone(), namespace);
    for cron_job in cron_jobs.list_cached(&all).await? {
        groups.entry(named(CRON_JOB, &cron_job)).or_default().batch =
            Some(match cron_job.spec.suspend {
                true => WorkloadState::Stopped,
                false => WorkloadState::Scheduled,
            });
    }
    let jobs = Api::<SlimJob>::namespaced(client.clone(), namespace);
    let mut jobs = jobs.list_cached(&all).await?;
    // A CronJob has the state of its newest Job.
    jobs.sort_by_key(|job| Reverse(job.metadata.creation_timestamp.timestamp()));
    let mut with_jobs = BTreeSet::<Owner>::new();
    for job in &jobs {
        let parent = owner(job).filter(|(kind, _)| kind == CRON_JOB);
        let is_newest = parent.clone().is_some_and(|it| with_jobs.insert(it));
        let group = groups.entry(parent.clone().unwrap_or(named(JOB, job)));
        let group = group.or_default();
        let (state, message) = job_state(job);
        if parent.is_none() || (is_newest && state != WorkloadState::Completed) {
            (group.batch, group.message) = (Some(state), message);
        }
        parents.extend(parent.map(|parent| (named(JOB, job), parent)));
    }
    let described = |pod: Pod| {
        let owner = owner(&pod).unwrap_or(named("Pod", &pod));
        Some((owner, pods::describe(&pod, now)))
    };
    let api = Api::<Pod>::namespaced(client.clone(), namespace);
    for (owner, pod) in api.list_map(&in_small_pages(), described).await? {
        let owner = parents.get(&owner).cloned().unwrap_or(owner);
        groups.entry(owner).or_default().pods.push(pod);
    }
    let workloads = groups.into_iter();
    Ok(Vec::from_iter(
        workloads.map(|(owner, group)| group.describe(namespace, owner)),
    ))
}

fn named(kind: &str, object: &impl Resource) -> Owner {
    (kind.to_owned(), object.name().to_owned())
}

/// Some operators do not mark themselves as the controller.
fn owner(object: &impl Resource) -> Option<Owner> {
    let owners = object.owner_references().iter();
    let owner = owners.min_by_key(|it| it.controller != Some(true))?;
    Some((owner.kind.clone(), owner.name.clone()))
}

/// The state, and why the Job has failed.
fn job_state(job: &SlimJob) -> (WorkloadState, String) {
    let conditions = items(&job.status.conditions);
    let holds = |kind: &str| {
        conditions
            .iter()
            .find(|it| it.type_ == kind && it.status == "True")
    };
    match (holds("Failed"), holds("Complete")) {
        (Some(failed), _) => (WorkloadState::Failed, text(&failed.message).to_owned()),
        (None, Some(_)) => (WorkloadState::Completed, String::new()),
        (None, None) if job.spec.suspend => (WorkloadState::Stopped, String::new()),
        (None, None) => (WorkloadState::Running, String::new()),
    }
}

impl Group {
    fn describe(mut self, namespace: &str, (kind, name): Owner) -> WorkloadInfo {
        (self.pods).sort_by_key(|pod| (pod.has_finished(), Reverse(pod.created_unix_ms)));
        let count = |states: &[WorkloadState]| {
            let pods = self.pods.iter().filter(|pod| states.contains(&pod.state()));
            u32::try_from(pods.count()).unwrap_or(u32::MAX)
        };
        let ready = count(&[WorkloadState::Ready, WorkloadState::Running]);
        let starting = count(&[WorkloadState::Starting]);
        let degraded = count(&[WorkloadState::Degraded]);
        let desired = self.desired.unwrap_or(ready + starting + degraded);
        let newest = self.pods.first().map(PodInfo::state);
        let state = match (self.batch, self.desired) {
            _ if degraded > 0 => WorkloadState::Degraded,
            (Some(state), _) => state,
            (None, Some(0)) => WorkloadState::Stopped,
            (None, Some(_)) if ready >= desired => WorkloadState::Ready,
            (None, _) if starting > 0 => WorkloadState::Starting,
            (None, Some(_)) => WorkloadState::Degraded,
            (None, None) if count(&[WorkloadState::Ready]) > 0 => WorkloadState::Ready,
            (None, None) => newest.unwrap_or(WorkloadState::Unknown),
        };
        WorkloadInfo {
            kind,
            namespace: namespace.to_owned(),
            name,
            state: state.to_string(),
            ready,
            desired,
            pods: self.pods,
            message: self.message,
            ingress: false,
        }
    }
}
