//! Creates a deleted claim again, together with a volume that has its restored data. No pod sees the claim empty.

use super::own_volume::OwnVolume;
use crate::context::{Context, malformed};
use crate::kubernetes::api::Api;
use crate::kubernetes::claims::definition;
use crate::kubernetes::claims::objects::{self, VOLUMES};
use crate::kubernetes::types::{
    Metadata, PersistentVolume, ReclaimPolicy, StorageClass, VolumeClaim,
};
use quorate_proto::v1::{Claim, Code, Problem};
use quorate_proto::volumes::DirectoryPath;
use serde_json::{Value, json};

pub async fn run(context: &Context, api: &mut Api, item: &Claim) -> Result<(), Problem> {
    let id = DirectoryPath::parse(&item.path).and_then(|path| path.id);
    let (Some(id), Some((namespace, name))) = (id, item.name.split_once('/')) else {
        return Err(malformed(format!(
            "{:?} is no restored directory",
            item.path
        )));
    };
    let volume = format!("pvc-{}-{}", item.uid, id.to_ascii_lowercase());
    let definition = definition::parse(&item.definition);
    let size = item.requested_bytes.to_string();
    let class = match item.storage_class.as_str() {
        "" => None,
        name => api.get::<StorageClass>(&objects::class_path(name)).await?,
    };
    let owner = Metadata {
        name: name.to_owned(),
        namespace: namespace.to_owned(),
        ..Metadata::default()
    };
    let own = OwnVolume {
        name: &volume,
        claim: &owner,
        class: &item.storage_class,
        policy: class.map_or(ReclaimPolicy::Retain, |class| class.reclaim_policy),
        size: &size,
        access_modes: &definition.access_modes,
        node: &item.node,
        path: &item.path,
        is_host_path: false,
    };
    let of_volume = own.object(api).await?;
    let of_claim = json!({
        "metadata": {"name": name, "labels": definition.labels, "annotations": definition.annotations},
        "spec": {
            "volumeName": volume,
            "storageClassName": item.storage_class,
            "accessModes": definition.access_modes,
            "resources": {"requests": {"storage": size}},
        },
    });

    // The volume comes first. It is reserved for the claim's name, so an interruption leaves no claim without its data.
    api.create(VOLUMES, &of_volume).await?;
    let path = objects::volume_path(&volume);
    let uid = match create_claim(api, item, &volume, &of_claim).await {
        Ok(uid) => uid,
        Err(problem) => {
            delete_unless_bound(api, &path).await?;
            return Err(problem);
        }
    };
    // Kubernetes may otherwise bind them only at its next resynchronization.
    api.merge(&path, &json!({"spec": {"claimRef": {"uid": uid}}}))
        .await?;
    context.say(format!("created {} again on {}", item.name, item.node));
    Ok(())
}

/// Returns its UID. Fails if the name belongs to a claim with another volume.
async fn create_claim(
    api: &mut Api,
    item: &Claim,
    volume: &str,
    object: &Value,
) -> Result<String, Problem> {
    let path = objects::claim_path(&item.name);
    let (claims, _) = path.rsplit_once('/').unwrap_or_default();
    api.create(claims, object).await?;
    let live: VolumeClaim = api.get_or_empty(&path).await?;
    if live.spec.volume_name != volume {
        let what = format!("something else has created {} meanwhile", item.name);
        return Err(Problem::new(Code::VolumeInUse, what).next("run the command again"));
    }
    Ok(live.metadata.uid)
}

/// A request that has failed may still have created the claim.
async fn delete_unless_bound(api: &mut Api, path: &str) -> Result<(), Problem> {
    match api.get::<PersistentVolume>(path).await? {
        Some(volume) if volume.spec.claim_ref.uid.is_empty() => api
            .delete_unless_changed(path, &volume.metadata)
            .await
            .map(drop),
        Some(_) | None => Ok(()),
    }
}
