//! The calls of a restore. They are made as the admin who has asked for it, so a revocation stops it before it changes anything.

use crate::console::restore_jobs::{Job, Stage};
use crate::console::session::{Client, Session};
use crate::server::problem;
use quorate_proto::sync::lock;
use quorate_proto::v1::{
    ApplyResponse, ImportVolumeResponse, PlanSwitchResponse, Problem, RecreateClaimRequest,
    SwitchVolumesRequest, SwitchedVolume,
};
use quorate_setup::backup::import::{Importer, Meter, Parts, Step, Volume};
use quorate_setup::backup::restore_volumes::Restorer;
use std::sync::{Arc, Mutex};

pub struct Calls {
    client: Client,
    /// It gets the progress.
    pub job: Arc<Mutex<Job>>,
}

impl Calls {
    pub fn new(session: &Session, job: Arc<Mutex<Job>>) -> Self {
        let client = session.api();
        Calls { client, job }
    }

    pub fn announce(&self, activity: impl Into<String>) {
        lock(&self.job).stage = Stage::Running(activity.into());
    }

    pub async fn switch(&self, request: SwitchVolumesRequest) -> Result<ApplyResponse, Problem> {
        message(self.client.clone().switch_volumes(request).await)
    }
}

fn message<T>(answer: tonic::Result<tonic::Response<T>>) -> Result<T, Problem> {
    let message = answer.map(tonic::Response::into_inner);
    message.map_err(|status| problem(&status))
}

impl Importer for Calls {
    type Error = Problem;

    async fn import_volume(&self, parts: Parts) -> Result<ImportVolumeResponse, Problem> {
        message(self.client.clone().import_volume(parts).await)
    }

    fn begin(&self, volume: &Volume, step: Step) -> Meter {
        let activity = volume.describe(step);
        self.announce(activity.as_str());
        let mut job = lock(&self.job);
        match step {
            Step::Send | Step::Check => {}
            Step::Continue(_) => job.notes.push(activity),
            Step::Skip => {
                job.notes.push(activity);
                job.read_bytes += volume.data.bytes;
            }
        }
        let job = Arc::clone(&self.job);
        Box::new(move |bytes| lock(&job).read_bytes += bytes)
    }
}

impl Restorer for Calls {
    async fn plan_switch(
        &self,
        request: SwitchVolumesRequest,
    ) -> Result<PlanSwitchResponse, Problem> {
        message(self.client.clone().plan_switch(request).await)
    }

    async fn recreate_claim(
        &self,
        request: RecreateClaimRequest,
    ) -> Result<SwitchedVolume, Problem> {
        message(self.client.clone().recreate_claim(request).await)
    }
}
