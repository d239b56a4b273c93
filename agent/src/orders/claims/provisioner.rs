//! Acts as an external provisioner: creates the volume of a scheduled claim, gives a claim back to the scheduler, and deletes the
//! volume of a deleted claim.

use super::own_volume::OwnVolume;
use crate::context::{Context, malformed};
use crate::kubernetes::api::{Api, conflict};
use crate::kubernetes::claims::holds;
use crate::kubernetes::claims::objects::{self, SELECTED_NODE, VOLUMES};
use crate::kubernetes::types::{
    PersistentVolume, ReclaimPolicy, StorageClass, StoragePhase, VolumeClaim,
};
use crate::orders::problems::Problems;
use quorate_proto::v1::{Claim, Code, Problem};
use quorate_proto::volumes::DirectoryPath;
use serde_json::json;

pub async fn provision(context: &Context, api: &mut Api, item: &Claim) -> Result<(), Problem> {
    if DirectoryPath::parse(&item.path).is_none_or(|path| path.claim_uid != item.uid) {
        return Err(malformed(format!(
            "{:?} is no directory of the claim {}",
            item.path, item.name
        )));
    }
    let claim = still_waiting(api, item).await?;
    let Some(claim) = claim.filter(|claim| objects::refusal(claim).is_none()) else {
        return Ok(());
    };
    let class = objects::class_of(&claim).unwrap_or_default();
    let Some(settings) = api.get::<StorageClass>(&objects::class_path(class)).await? else {
        return Err(Problem::new(
            Code::VolumeUnserved,
            format!("the claim {} cannot get a volume", item.name),
        )
        .because(format!("its storage class {class} no longer exists"))
        .next("create the class again, or delete the claim"));
    };
    let volume = OwnVolume {
        name: &objects::provisioned_name(&item.uid),
        claim: &claim.metadata,
        class,
        policy: settings.reclaim_policy,
        size: claim.spec.resources.requests.text("storage"),
        access_modes: &claim.spec.access_modes,
        node: &item.node,
        path: &item.path,
        is_host_path: false,
    };
    let object = volume.object(api).await?;
    if api.create(VOLUMES, &object).await?.is_some() {
        context.say(format!(
            "created the volume of {} on {}",
            item.name, item.node
        ));
    }
    Ok(())
}

pub async fn reschedule(api: &mut Api, item: &Claim) -> Result<(), Problem> {
    let Some(claim) = still_waiting(api, item).await? else {
        return Ok(());
    };
    let path = objects::claim_path(&item.name);
    let patch = json!({"metadata": {"annotations": {SELECTED_NODE: null}}});
    let patched = api
        .merge(&path, &claim.metadata.unless_changed(patch))
        .await?;
    patched.map(drop).ok_or_else(|| conflict(&path))
}

/// The claim, if it waits for its first volume on the item's node.
async fn still_waiting(api: &mut Api, item: &Claim) -> Result<Option<VolumeClaim>, Problem> {
    let claim: VolumeClaim = api.get_or_empty(&objects::claim_path(&item.name)).await?;
    let volume = objects::volume_path(&objects::provisioned_name(&item.uid));
    let waits = claim.metadata.uid == item.uid
        && objects::awaited_node(&claim) == Some(&item.node)
        && !api.exists(&volume).await?
        && holds::of_claim(api, &item.uid).await?.is_none();
    Ok(waits.then_some(claim))
}

pub async fn forget(api: &mut Api, items: &[Claim]) -> Result<(), Problem> {
    if items.is_empty() {
        return Ok(());
    }
    let is_due = |volume: &&PersistentVolume| {
        items
            .iter()
            .any(|item| item.volume_uid == volume.metadata.uid)
            && objects::is_provisioned_by_quorate(volume)
            && volume.status.phase == StoragePhase::Released
            && volume.spec.persistent_volume_reclaim_policy == ReclaimPolicy::Delete
    };
    let volumes: Vec<PersistentVolume> = api.list(VOLUMES).await?;
    let mut problems = Problems::default();
    for PersistentVolume { metadata, .. } in Vec::from_iter(volumes.iter().filter(is_due)) {
        let path = objects::volume_path(&metadata.name);
        problems.note(api.delete_unless_changed(&path, metadata).await);
    }
    problems.first()
}
