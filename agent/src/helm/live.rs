//! The real cluster, which is reached through this node's API server, and the real Helm.

use super::cluster::{Cluster, Dependents, Found, Helm, JobWatch, Wanted};
use super::commands::Commands;
use super::program::Program;
use super::revisions::{Content, Edit, Revision, Revisions};
use super::{archive, crds, secrets};
use crate::context::Context;
use crate::deployed::jobs::{Job, Outlook, Phase, Watch};
use crate::deployed::objects::{Locator, Place};
use crate::deployed::rollouts::{self, WorkloadStatus};
use crate::deployed::{POLL, claims, data, growth, held};
use crate::kubernetes::calls::conflict;
use crate::kubernetes::health::addons::ensure_not_taken_over;
use crate::kubernetes::health::pod::PodHealth;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::Preconditions;
use quorate_proto::v1::Problem;
use serde_json::Value;
use std::time::{Duration, Instant};
use tonic::async_trait;

/// A finalizer that takes longer waits for something else.
const DELETED_WITHIN: Duration = Duration::from_secs(30);

pub struct LiveCluster<'a> {
    pub context: &'a Context,
    pub client: Client,
}

impl<'a> LiveCluster<'a> {
    pub fn new(context: &'a Context) -> Result<Self, Problem> {
        let client = client::admin(&context.paths)?;
        Ok(LiveCluster { context, client })
    }

    /// It reads the discovery anew each time, because a chart may just have added the kind.
    async fn locate(&self, object: &Value) -> Result<Option<Place>, Problem> {
        Locator::default().locate(&self.client, object).await
    }
}

#[async_trait]
impl Cluster for LiveCluster<'_> {
    async fn helm<'a>(&'a self, wanted: &'a Wanted<'a>) -> Result<Box<dyn Helm + 'a>, Problem> {
        Ok(Box::new(Commands {
            client: &self.client,
            wanted,
            program: Program::fetch(wanted).await?,
        }))
    }

    async fn definitions(&self, wanted: &Wanted<'_>) -> Result<Vec<Value>, Problem> {
        match crds::chart_of_definitions(&archive::decode(wanted.chart)?)? {
            Some(chart) => {
                crds::render(
                    self.context,
                    &self.client,
                    &Program::fetch(wanted).await?,
                    &chart,
                )
                .await
            }
            None => Ok(Vec::new()),
        }
    }

    async fn history(&self, of: Revisions<'_>) -> Result<Vec<Revision>, Problem> {
        secrets::history(&self.client, of).await
    }

    async fn content(&self, of: Revisions<'_>, number: u64) -> Result<Content, Problem> {
        let content = secrets::content(&self.context.paths, &self.client, of, number).await?;
        content.ok_or_else(|| of.deleted(number))
    }

    async fn edit(&self, of: Revisions<'_>, number: u64, edit: Edit<'_>) -> Result<(), Problem> {
        // After a takeover, the revision may be one that the other control plane's Helm is working on.
        ensure_not_taken_over(&self.client, &self.context.node()?.name).await?;
        secrets::edit(&self.client, of, number, edit).await
    }

    async fn ensure_not_taken_over(&self, node: &str) -> Result<(), Problem> {
        ensure_not_taken_over(&self.client, node).await
    }

    fn watch(&self, timeout: Duration) -> Result<Box<dyn JobWatch + '_>, Problem> {
        Ok(Box::new(Watch::new(self.context, timeout)?))
    }

    async fn phase(&self, job: &Job) -> Result<Phase, Problem> {
        Ok(job.observe(&self.client).await?.phase)
    }

    async fn interrupt(&self, job: &Job) -> Result<(), Problem> {
        job.interrupt(&self.client).await
    }

    async fn rollouts(&self, workloads: &[Workload]) -> Result<WorkloadStatus, Problem> {
        rollouts::read_workloads(&self.client, workloads).await
    }

    async fn delete_pod(&self, pod: &PodHealth) -> Result<(), Problem> {
        pod.delete(&self.client).await
    }

    async fn find(&self, object: &Value) -> Result<Option<Found>, Problem> {
        let Some(place) = self.locate(object).await? else {
            return Ok(None);
        };
        let live = place.find().await?;
        Ok(live.map(|live| Found {
            name: place.name,
            live,
        }))
    }

    async fn patch(&self, object: &Value, patch: &Value) -> Result<(), Problem> {
        if let Some(Place { api, own_name, .. }) = self.locate(object).await? {
            api.update(&own_name, |_| Ok(Some(patch.clone()))).await?;
        }
        Ok(())
    }

    async fn delete(
        &self,
        object: &Value,
        uid: &str,
        dependents: Dependents,
    ) -> Result<(), Problem> {
        let Some(Place { api, own_name, .. }) = self.locate(object).await? else {
            return Ok(());
        };
        let params = match dependents {
            Dependents::Delete => DeleteParams::background(),
            Dependents::Keep => DeleteParams::orphan(),
        };
        let params = params.preconditions(Preconditions {
            uid: Some(uid.to_owned()),
            resource_version: None,
        });
        api.delete_if_present(&own_name, &params).await?;
        await_gone(&api, &own_name, uid).await
    }

    async fn claims(&self) -> Result<Vec<PersistentVolumeClaim>, Problem> {
        claims::all(&self.client).await
    }

    async fn delete_unservable_claims(&self, objects: &[Value]) -> Result<(), Problem> {
        for claim in claims::unservable(&self.client).await? {
            if objects
                .iter()
                .any(|object| claims::comes_from(&claim, object))
            {
                let api = Api::<PersistentVolumeClaim>::namespaced(
                    self.client.clone(),
                    claim.namespace_name(),
                );
                // It stays if it has got a volume since it was read.
                api.delete_if_present(claim.name(), &claim.if_unchanged())
                    .await?;
                await_gone(&api, claim.name(), text(&claim.metadata.uid)).await?;
            }
        }
        Ok(())
    }

    async fn grow_sets(&self, release: &str, objects: &[Value]) -> Result<(), Problem> {
        growth::grow_sets(self.context, &self.client, release, objects).await
    }

    async fn holders<'a>(&self, objects: &'a [Value]) -> Result<Vec<&'a Value>, Problem> {
        data::holders(&self.client, objects).await
    }

    async fn keep(&self, objects: Vec<&Value>) -> Result<(), Problem> {
        data::keep(&self.client, objects).await
    }

    async fn ensure_not_held(&self, objects: &[Value]) -> Result<(), Problem> {
        held::ensure_none_among(&self.client, objects).await
    }
}

#[async_trait]
impl JobWatch for Watch<'_> {
    async fn look(&mut self, job: &Job) -> Result<Outlook, Problem> {
        Watch::look(self, job).await
    }
}

async fn await_gone<K: kube::Resource>(
    api: &impl ApiExt<K>,
    name: &str,
    uid: &str,
) -> Result<(), Problem> {
    let began = Instant::now();
    while let Some(live) = api.find(name).await?
        && text(&live.meta().uid) == uid
    {
        if began.elapsed() > DELETED_WITHIN {
            return Err(Problem {
                what: "an object of the failed attempt is still being deleted".to_owned(),
                ..conflict(&api.path(name))
            });
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
