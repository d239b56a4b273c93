//! Holds the volumes of a restored cluster that were on the disks of the lost machines, so that no pod starts on missing data.

use super::{hold, webhooks};
use crate::context::Context;
use crate::kubeadm::static_pod::Component;
use crate::kubeadm::wait;
use crate::kubernetes::claims::holds::{self, Flag};
use crate::kubernetes::claims::objects;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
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
    let client = &client::admin(&context.paths)?;
    let what = "the volumes of the lost machines to be set aside";
    let held = wait::until(context, what, RETRY_TIMEOUT, async || {
        hold_all(client).await
    })
    .await;
    let what = "the admission webhooks to be as they were";
    let ended = wait::until(context, what, RETRY_TIMEOUT, async || {
        webhooks::end_exemption(client).await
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
async fn hold_all(client: &Client) -> Result<usize, Problem> {
    let volumes = claimed_local_volumes(client).await?;
    if volumes.is_empty() && holds::all(client).await?.is_empty() {
        return Ok(0);
    }
    webhooks::begin_exemption(client).await?;
    hold::delete_ended(client).await?;
    for volume in &volumes {
        holds::create(client, volume, &FLAGS).await?;
    }
    // These include the holds of the snapshot and of an interrupted attempt.
    let records = holds::all(client).await?;
    for record in &records {
        for flag in FLAGS {
            record.set(client, flag).await?;
        }
        hold::set_aside(client, record).await?;
    }
    Ok(records.len())
}

async fn claimed_local_volumes(
    client: &Client,
) -> Result<Vec<Verbatim<PersistentVolume>>, Problem> {
    let on_disk = [VolumeSource::Own, VolumeSource::Path, VolumeSource::Driver];
    let claims: Vec<PersistentVolumeClaim> = all_of(client).await?;
    let claims = BTreeMap::from_iter(claims.iter().map(|claim| (claim.uid_str(), claim)));
    let keep = |volume: Verbatim<PersistentVolume>| {
        let claim = claims.get(objects::owner(&volume).uid)?;
        let is_due = on_disk.contains(&objects::source(&volume)) && objects::serves(&volume, claim);
        is_due.then_some(volume)
    };
    Api::all(client.clone())
        .list_map(&in_small_pages(), keep)
        .await
}
