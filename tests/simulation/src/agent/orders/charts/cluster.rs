//! Answers the agent's requests about add-ons from the model, which has one release and no manifests.

use super::helm::ModelHelm;
use super::{POLL, objects};
use crate::agent::orders::Worker;
use crate::application::Application;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use quorate_agent::addons::{AddonCluster, Stage};
use quorate_agent::deployed::data::holds_data_by_kind;
use quorate_agent::deployed::jobs::{Job, Outlook, Phase};
use quorate_agent::deployed::rollouts::WorkloadStatus;
use quorate_agent::helm::cluster::{Cluster, Dependents, Found, Helm, JobWatch, Wanted};
use quorate_agent::helm::revisions::{Content, Edit, Revision, Revisions};
use quorate_agent::kubeadm::address_pins::AddressPins;
use quorate_agent::kubernetes::health::addons::Addon;
use quorate_agent::kubernetes::health::pod::PodHealth;
use quorate_agent::kubernetes::health::workload::{Rollout, Workload};
use quorate_model::helm::{JobPhase, Kind, Pods, Status};
use quorate_proto::v1::{ApplyManifests, Code, Manifest, Problem};
use serde_json::{Value, from_value};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use tonic::async_trait;

#[async_trait]
impl Cluster for Worker {
    async fn helm<'a>(&'a self, wanted: &'a Wanted<'a>) -> Result<Box<dyn Helm + 'a>, Problem> {
        self.take_time(100, 1_000).await?;
        let mut versions = self.world.lock().application.versions.clone().into_iter();
        let version = versions.find(|version| version.archive == wanted.chart.archive);
        let version = version.ok_or_else(|| self.world.not_modelled("such chart"))?;
        Ok(Box::new(ModelHelm {
            worker: self,
            version,
        }))
    }

    async fn definitions(&self, _: &Wanted<'_>) -> Result<Vec<Value>, Problem> {
        Ok(Vec::new())
    }

    async fn history(&self, _: Revisions<'_>) -> Result<Vec<Revision>, Problem> {
        self.call(|application, _| {
            let revisions = application.release.history.values().map(objects::revision);
            revisions
                .map(application.procedure.reads_revision)
                .collect()
        })
        .await
    }

    async fn content(&self, of: Revisions<'_>, number: u64) -> Result<Content, Problem> {
        self.call(|application, _| {
            let revision = application.release.history.get(&number);
            Ok(objects::content(
                &revision.ok_or_else(|| of.deleted(number))?.chart,
            ))
        })
        .await?
    }

    async fn edit(&self, of: Revisions<'_>, number: u64, edit: Edit<'_>) -> Result<(), Problem> {
        if let Edit::ReplaceManifest(_) = edit {
            return Err(self.world.not_modelled("objects that cannot go back"));
        }
        self.world
            .trace(&format!("{}: {edit:?} revision {number}", self.name));
        self.call(|application, _| {
            let history = &mut application.release.history;
            match (edit, history.get_mut(&number)) {
                (Edit::Delete, _) => drop(history.remove(&number)),
                (Edit::MarkFailed, Some(revision)) => revision.set_status(Status::Failed),
                (Edit::MarkDeployed, Some(revision)) => revision.status_label = Status::Deployed,
                _ => return Err(of.deleted(number)),
            }
            Ok(())
        })
        .await?
    }

    async fn ensure_not_taken_over(&self, node: &str) -> Result<(), Problem> {
        let holder = self
            .call(|application, _| application.applied_by.clone())
            .await?;
        let lost = || {
            Problem::new(
                Code::NotReady,
                format!("{holder} has taken over the add-ons"),
            )
        };
        (holder == node).then_some(()).ok_or_else(lost)
    }

    fn watch(&self, timeout: Duration) -> Result<Box<dyn JobWatch + '_>, Problem> {
        Ok(Box::new(Watch::new(self, timeout)))
    }

    async fn phase(&self, job: &Job) -> Result<Phase, Problem> {
        self.call(|application, now_ms| phase(application, job, now_ms))
            .await
    }

    async fn interrupt(&self, job: &Job) -> Result<(), Problem> {
        self.call(|application, now_ms| application.release.interrupt_job(job.name(), now_ms))
            .await
    }

    async fn rollouts(&self, workloads: &[Workload]) -> Result<WorkloadStatus, Problem> {
        self.call(|application, now_ms| {
            let rollout = Rollout {
                desired: 1,
                available: (application.pods(now_ms) == Some(Pods::Serve)).into(),
                updated: true,
                ..Rollout::default()
            };
            let exists = |it: &&Workload| application.release.objects.contains_key(&it.name);
            let existing = workloads.iter().filter(exists);
            existing.map(|it| (it.clone(), rollout.clone())).collect()
        })
        .await
    }

    async fn delete_pod(&self, _: &PodHealth) -> Result<(), Problem> {
        Err(self.world.not_modelled("pods"))
    }

    async fn find(&self, object: &Value) -> Result<Option<Found>, Problem> {
        let name = objects::name(object);
        let live = self
            .call(|application, _| objects::live(&application.release, name))
            .await?;
        Ok(live.map(|live| Found {
            name: name.to_owned(),
            live: from_value(live).expect("an object"),
        }))
    }

    async fn patch(&self, _: &Value, _: &Value) -> Result<(), Problem> {
        Err(self.world.not_modelled("custom resources"))
    }

    async fn delete(&self, object: &Value, _: &str, _: Dependents) -> Result<(), Problem> {
        self.call(|application, now_ms| {
            application.release.delete(objects::name(object));
            application
                .release
                .delete_job(objects::name(object), now_ms);
        })
        .await
    }

    async fn claims(&self) -> Result<Vec<PersistentVolumeClaim>, Problem> {
        self.call(|application, _| {
            let all = application
                .release
                .objects
                .values()
                .map(|live| &live.object);
            let claims = all
                .filter(|object| object.kind == Kind::Claim)
                .map(objects::object);
            claims
                .map(|claim| from_value(claim).expect("a claim"))
                .collect()
        })
        .await
    }

    /// Each of the model's claims has a volume.
    async fn delete_unservable_claims(&self, _: &[Value]) -> Result<(), Problem> {
        Ok(())
    }

    /// The model's claims have no size.
    async fn grow_sets(&self, _: &str, _: &[Value]) -> Result<(), Problem> {
        Ok(())
    }

    async fn holders<'a>(&self, objects: &'a [Value]) -> Result<Vec<&'a Value>, Problem> {
        Ok(objects.iter().filter(|it| holds_data_by_kind(it)).collect())
    }

    async fn keep(&self, kept: Vec<&Value>) -> Result<(), Problem> {
        for object in kept {
            self.call(|application, _| {
                if application.procedure.keeps_data {
                    application.release.keep(objects::name(object));
                }
            })
            .await?;
        }
        Ok(())
    }

    /// The model's charts have no volumes.
    async fn ensure_not_held(&self, _: &[Value]) -> Result<(), Problem> {
        Ok(())
    }
}

#[async_trait]
impl AddonCluster for Worker {
    async fn take_over(&self, node: &str) -> Result<(), Problem> {
        self.call(|application, _| node.clone_into(&mut application.applied_by))
            .await
    }

    async fn records(&self) -> Result<Vec<Addon>, Problem> {
        self.call(|application, _| application.records.clone())
            .await
    }

    async fn record(&self, addons: &[Addon]) -> Result<(), Problem> {
        self.call(|application, _| application.records = addons.to_vec())
            .await
    }

    async fn admit(&self, addons: &[Manifest]) -> Result<(), Problem> {
        match addons {
            [Manifest { chart: Some(_), .. }] => Ok(()),
            _ => Err(self.world.not_modelled("other add-ons than one chart")),
        }
    }

    async fn prepare(&self, _: &[Manifest]) -> Result<AddressPins, Problem> {
        Ok(AddressPins::default())
    }

    async fn adjust(&self, _: &Manifest, _: &[Value], _: AddressPins) -> Result<(), Problem> {
        Ok(())
    }

    async fn roll_out(
        &self,
        action: &ApplyManifests,
        stage: Stage<'_>,
    ) -> Result<Vec<Workload>, Problem> {
        let timeout = Duration::from_secs(action.wait_seconds.into());
        let began = Instant::now();
        let mut watch = Watch::new(self, timeout);
        while !stage.workloads.is_empty() {
            match watch
                .ask(|application, now_ms| application.pods(now_ms))
                .await?
                .flatten()
            {
                Some(Pods::Serve) => break,
                Some(Pods::Crash) => {
                    return Err(Problem::new(Code::CrashLoop, "a pod keeps crashing"));
                }
                None if began.elapsed() < timeout => tokio::time::sleep(POLL).await,
                Some(Pods::Invalid) | None => {
                    return Err(Problem::new(Code::RolloutIncomplete, "no pod is ready"));
                }
            }
        }
        Ok(Vec::new())
    }

    /// Nothing puts the model's objects back, so none is recorded.
    async fn present(&self, _: &[Value]) -> Result<BTreeMap<String, String>, Problem> {
        self.call(|_, _| BTreeMap::new()).await
    }
}

fn phase(application: &Application, job: &Job, now_ms: u64) -> Phase {
    match application
        .release
        .job(job.name())
        .map(|it| it.phase(now_ms))
    {
        None => Phase::Absent,
        Some(JobPhase::Running) => Phase::Running,
        Some(JobPhase::Succeeded) => Phase::Done,
        Some(JobPhase::Failed) => Phase::Failed,
    }
}

/// Repeats requests, and fails only if the API server does not answer for the whole timeout.
struct Watch<'a> {
    worker: &'a Worker,
    timeout: Duration,
    answered: Instant,
}

impl<'a> Watch<'a> {
    fn new(worker: &'a Worker, timeout: Duration) -> Self {
        Watch {
            worker,
            timeout,
            answered: Instant::now(),
        }
    }

    async fn ask<T>(
        &mut self,
        request: impl FnOnce(&mut Application, u64) -> T,
    ) -> Result<Option<T>, Problem> {
        match self.worker.call(request).await {
            Ok(answer) => {
                self.answered = Instant::now();
                Ok(Some(answer))
            }
            Err(_) if self.worker.is_alive() && self.answered.elapsed() < self.timeout => Ok(None),
            Err(problem) => Err(problem),
        }
    }
}

#[async_trait]
impl JobWatch for Watch<'_> {
    async fn look(&mut self, job: &Job) -> Result<Outlook, Problem> {
        let outlook = self.ask(
            |application, now_ms| match phase(application, job, now_ms) {
                Phase::Idle | Phase::Running if application.procedure.awaits_hooks => {
                    Outlook::Pending
                }
                Phase::Idle | Phase::Running | Phase::Absent | Phase::Done => Outlook::Over,
                Phase::Failed => Outlook::Failed,
            },
        );
        Ok(outlook.await?.unwrap_or(Outlook::Pending))
    }
}
