//! Creates a deleted claim again, together with a volume that has its restored data. No pod sees the claim empty.

use super::own_volume::OwnVolume;
use crate::context::{Context, malformed};
use crate::kube::api::{Api, percent_encode};
use crate::kube::claims::definition;
use crate::kube::claims::objects::{self, VOLUMES};
use crate::kube::types::{Metadata, ReclaimPolicy, StorageClass, VolumeClaim};
use quorate_proto::v1::{Claim, Code, Problem};
use quorate_proto::volumes::DirectoryPath;
use serde_json::json;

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

    // The claim comes first, so that a refusal leaves no volume behind. Its pods wait for the volume that it names.
    let claims = format!(
        "/api/v1/namespaces/{}/persistentvolumeclaims",
        percent_encode(namespace)
    );
    api.create(&claims, &of_claim).await?;
    let live: VolumeClaim = api.get_or_empty(&objects::claim_path(&item.name)).await?;
    if live.spec.volume_name != volume {
        let what = format!("something else has created {} meanwhile", item.name);
        return Err(Problem::new(Code::VolumeInUse, what).next("run the command again"));
    }
    if api.create(VOLUMES, &of_volume).await?.is_some() {
        context.say(format!("created {} again on {}", item.name, item.node));
    }
    Ok(())
}
