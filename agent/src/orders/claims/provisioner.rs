//! Acts as an external provisioner: creates the volume of a scheduled claim, gives a claim back to the scheduler, and deletes the
//! volume of a deleted claim.

use super::own_volume::OwnVolume;
use crate::context::{Context, malformed};
use crate::kubernetes::calls::conflict;
use crate::kubernetes::claims::holds;
use crate::kubernetes::claims::listing::find_claim;
use crate::kubernetes::claims::objects::{self, ClaimRef, ReclaimPolicy, SELECTED_NODE};
use crate::kubernetes::prelude::*;
use crate::orders::problems::Problems;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use quorate_proto::v1::{Claim, Code, Problem};
use quorate_proto::volumes::DirectoryPath;
use serde_json::json;

pub async fn provision(context: &Context, client: &Client, item: &Claim) -> Result<(), Problem> {
    if DirectoryPath::parse(&item.path).is_none_or(|path| path.claim_uid != item.uid) {
        return Err(malformed(format!(
            "{:?} is no directory of the claim {}",
            item.path, item.name
        )));
    }
    let claim = still_waiting(client, item).await?;
    let Some(claim) = claim.filter(|claim| objects::refusal(claim).is_none()) else {
        return Ok(());
    };
    let class = objects::class_of(&claim).unwrap_or_default();
    let Some(settings) = Api::<StorageClass>::all(client.clone()).find(class).await? else {
        return Err(Problem::new(
            Code::VolumeUnserved,
            format!("the claim {} cannot get a volume", item.name),
        )
        .because(format!("its storage class {class} no longer exists"))
        .next("create the class again, or delete the claim"));
    };
    let volume = OwnVolume {
        name: &objects::provisioned_name(&item.uid),
        claim: ClaimRef::to(&claim),
        class,
        policy: ReclaimPolicy::of_class(&settings),
        size: objects::requested_size(&claim),
        access_modes: items(&claim.spec().access_modes),
        node: &item.node,
        path: &item.path,
        is_host_path: false,
    };
    let object = volume.object(client).await?;
    let volumes = Api::<PersistentVolume>::all(client.clone());
    if volumes.create_from(&object).await?.is_some() {
        context.say(format!(
            "created the volume of {} on {}",
            item.name, item.node
        ));
    }
    Ok(())
}

pub async fn reschedule(client: &Client, item: &Claim) -> Result<(), Problem> {
    let Some(claim) = still_waiting(client, item).await? else {
        return Ok(());
    };
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), claim.namespace_name());
    let patch = json!({"metadata": {"annotations": {SELECTED_NODE: null}}});
    let patched = claims
        .merge(claim.name(), &claim.unless_changed(patch))
        .await?;
    patched
        .map(drop)
        .ok_or_else(|| conflict(&claims.path(claim.name())))
}

/// The claim, if it waits for its first volume on the item's node.
async fn still_waiting(
    client: &Client,
    item: &Claim,
) -> Result<Option<PersistentVolumeClaim>, Problem> {
    let Some(claim) = find_claim(client, ClaimRef::named(&item.name, &item.uid)).await? else {
        return Ok(None);
    };
    let volumes = Api::<PersistentVolume>::all(client.clone());
    let waits = objects::awaited_node(&claim) == Some(&item.node)
        && !volumes
            .exists(&objects::provisioned_name(&item.uid))
            .await?
        && holds::of_claim(client, &item.uid).await?.is_none();
    Ok(waits.then_some(claim))
}

pub async fn forget(client: &Client, items: &[Claim]) -> Result<(), Problem> {
    if items.is_empty() {
        return Ok(());
    }
    let is_due = |volume: &&PersistentVolume| {
        items.iter().any(|item| item.volume_uid == volume.uid_str())
            && objects::is_provisioned_by_quorate(volume)
            && objects::is_released(volume)
            && ReclaimPolicy::of_volume(volume) == ReclaimPolicy::Delete
    };
    let all: Vec<PersistentVolume> = all_of(client).await?;
    let volumes = Api::<PersistentVolume>::all(client.clone());
    let mut problems = Problems::default();
    for volume in Vec::from_iter(all.iter().filter(is_due)) {
        problems.note(
            volumes
                .delete_if_present(volume.name(), &volume.if_unchanged())
                .await,
        );
    }
    problems.first()
}
