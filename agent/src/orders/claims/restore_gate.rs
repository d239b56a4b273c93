//! Holds the volumes of a restored cluster that were on the disks of the lost machines, so that no pod starts on missing data.

use super::{hold, webhooks};
use crate::context::Context;
use crate::json::Verbatim;
use crate::kubeadm::static_pod::Component;
use crate::kubeadm::wait;
use crate::kubernetes::api::Api;
use crate::kubernetes::claims::holds::{self, Flag};
use crate::kubernetes::claims::objects::{self, CLAIMS, VOLUMES};
use crate::kubernetes::types::{PersistentVolume, VolumeClaim};
use quorate_proto::v1::{Problem, VolumeSource};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long attempts are repeated. An API server that has just started rejects some requests, and learns late of a changed webhook.
const RETRY_TIMEOUT: Duration = Duration::from_secs(45);
/// A restored cluster has no pods.
const FLAGS: [Flag; 2] = [Flag::AfterRestore, Flag::Stopped];

/// The caller starts the controllers only after this has succeeded, so their manifests record that it has. If a changed configuration
/// removes them, it runs again. That undoes no release, because a control plane reports no claims before it has finished.
pub async fn hold_local_volumes(context: &Context) -> Result<(), Problem> {
    let manifest = |component: Component| {
        context
            .paths
            .manifest(&format!("{}.yaml", component.name()))
    };
    if Component::ALL
        .into_iter()
        .any(|component| manifest(component).exists())
    {
        return Ok(());
    }
    let mut api = Api::new(&context.paths)?;
    let what = "the volumes of the lost machines to be set aside";
    let held = wait::until(context, what, RETRY_TIMEOUT, async || {
        hold_all(&mut api).await
    })
    .await;
    let what = "the admission webhooks to be as they were";
    let ended = wait::until(context, what, RETRY_TIMEOUT, async || {
        webhooks::end_exemption(&mut api).await
    })
    .await;
    let count = held.map_err(|problem| {
        problem.next("if an admission policy or webhook refuses it, delete that with kubectl on this node; then run `quorate cluster restore` again")
    })?;
    if count > 0 {
        context.say(format!("claims that wait for their data: {count}"));
    }
    ended
}

/// Returns how many claims are held.
async fn hold_all(api: &mut Api) -> Result<usize, Problem> {
    let volumes = claimed_local_volumes(api).await?;
    if volumes.is_empty() && holds::all(api).await?.is_empty() {
        return Ok(0);
    }
    webhooks::begin_exemption(api).await?;
    hold::delete_ended(api).await?;
    for volume in &volumes {
        holds::create(api, volume, &FLAGS).await?;
    }
    // These include the holds of the snapshot and of an interrupted attempt.
    let records = holds::all(api).await?;
    for record in &records {
        for flag in FLAGS {
            record.set(api, flag).await?;
        }
        hold::set_aside(api, record).await?;
    }
    Ok(records.len())
}

async fn claimed_local_volumes(api: &mut Api) -> Result<Vec<Verbatim<PersistentVolume>>, Problem> {
    let on_disk = [VolumeSource::Own, VolumeSource::Path, VolumeSource::Driver];
    let claims: Vec<VolumeClaim> = api.list_strictly(CLAIMS).await?;
    let claims = BTreeMap::from_iter(claims.iter().map(|claim| (&claim.metadata.uid, claim)));
    let mut volumes: Vec<Verbatim<PersistentVolume>> = api.list_strictly(VOLUMES).await?;
    volumes.retain(|volume| {
        let claim = claims.get(&volume.spec.claim_ref.uid);
        on_disk.contains(&objects::source(volume))
            && claim.is_some_and(|claim| objects::serves(volume, claim))
    });
    Ok(volumes)
}
