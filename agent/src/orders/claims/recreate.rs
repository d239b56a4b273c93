//! Creates a deleted claim again, together with a volume that has its restored data. No pod sees the claim empty.

use super::own_volume::OwnVolume;
use crate::context::{Context, malformed};
use crate::kubernetes::claims::definition;
use crate::kubernetes::claims::objects::{self, ClaimRef, ReclaimPolicy};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use quorate_proto::v1::{Claim, Code, Problem};
use quorate_proto::volumes::DirectoryPath;
use serde_json::{Value, json};

pub async fn run(context: &Context, client: &Client, item: &Claim) -> Result<(), Problem> {
    let id = DirectoryPath::parse(&item.path).and_then(|path| path.id);
    let owner = ClaimRef::named(&item.name, "");
    let Some(id) = id.filter(|_| !owner.namespace.is_empty()) else {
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
        name => Api::<StorageClass>::all(client.clone()).find(name).await?,
    };

    let own = OwnVolume {
        name: &volume,
        claim: owner,
        class: &item.storage_class,
        policy: class
            .as_ref()
            .map_or(ReclaimPolicy::Retain, ReclaimPolicy::of_class),
        size: &size,
        access_modes: &definition.access_modes,
        node: &item.node,
        path: &item.path,
        is_host_path: false,
    };
    let of_volume = own.object(client).await?;
    let of_claim = json!({
        "metadata": {"name": owner.name, "labels": definition.labels, "annotations": definition.annotations},
        "spec": {
            "volumeName": volume,
            "storageClassName": item.storage_class,
            "accessModes": definition.access_modes,
            "resources": {"requests": {"storage": size}},
        },
    });

    // The volume comes first. It is reserved for the claim's name, so an interruption leaves no claim without its data.
    let volumes = Api::<PersistentVolume>::all(client.clone());
    volumes.create_from(&of_volume).await?;
    let uid = match create_claim(client, owner, &volume, &of_claim).await {
        Ok(uid) => uid,
        Err(problem) => {
            delete_unless_bound(&volumes, &volume).await?;
            return Err(problem);
        }
    };
    // Kubernetes may otherwise bind them only at its next resynchronization.
    volumes
        .merge(&volume, &json!({"spec": {"claimRef": {"uid": uid}}}))
        .await?;
    context.say(format!("created {} again on {}", item.name, item.node));
    Ok(())
}

/// Returns its UID. Fails if the name belongs to a claim with another volume.
async fn create_claim(
    client: &Client,
    claim: ClaimRef<'_>,
    volume: &str,
    object: &Value,
) -> Result<String, Problem> {
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), claim.namespace);
    claims.create_from(object).await?;
    let live = claims.find(claim.name).await?;
    let Some(live) = live.filter(|it| objects::volume_name(it) == volume) else {
        let what = format!(
            "something else has created {} meanwhile",
            claim.qualified_name()
        );
        return Err(Problem::new(Code::VolumeInUse, what).next("run the command again"));
    };
    Ok(live.uid_str().to_owned())
}

/// A request that has failed may still have created the claim.
async fn delete_unless_bound(volumes: &Api<PersistentVolume>, name: &str) -> Result<(), Problem> {
    if let Some(volume) = volumes.find(name).await?
        && objects::owner(&volume).uid.is_empty()
    {
        volumes
            .delete_if_present(name, &volume.if_unchanged())
            .await?;
    }
    Ok(())
}
