//! Acts as an external resizer. A directory has no size, so only the objects change.

use crate::context::Context;
use crate::kubernetes::calls::conflict;
use crate::kubernetes::claims::listing::find_claim;
use crate::kubernetes::claims::objects::{self, ClaimRef, bytes};
use crate::kubernetes::claims::size;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use quorate_proto::v1::{Claim, Problem, VolumeSource};
use serde_json::json;

pub async fn run(context: &Context, client: &Client, item: &Claim) -> Result<(), Problem> {
    let wanted = ClaimRef::named(&item.name, &item.uid);
    size::raise_request(client, wanted, item.requested_bytes).await?;
    let Some(claim) = find_claim(client, wanted).await? else {
        return Ok(());
    };
    let name = objects::volume_name(&claim);
    if name.is_empty() {
        return Ok(());
    }
    let volumes = Api::<PersistentVolume>::all(client.clone());
    let is_due = |volume: &PersistentVolume| {
        objects::source(volume) == VolumeSource::Own
            && objects::serves(volume, &claim)
            && objects::awaits_growth(&claim, volume)
    };
    let Some(volume) = volumes.find(name).await?.filter(is_due) else {
        return Ok(());
    };
    let sizes = [objects::capacity(&volume), objects::requested_size(&claim)];
    let size = sizes.into_iter().max_by_key(|size| bytes(size));
    let capacity = json!({"capacity": {"storage": size}});
    let patch = volume.unless_changed(json!({"spec": capacity}));
    let patched = volumes.merge(name, &patch).await?;
    patched.ok_or_else(|| conflict(&volumes.path(name)))?;
    // The kubelet states the claim's capacity only for a `local` volume that is mounted, and newer ones only at a resizer's request.
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), wanted.namespace);
    let patch = json!({"metadata": {"uid": wanted.uid}, "status": capacity});
    let patched = claims.merge_status(wanted.name, &patch).await?;
    patched.ok_or_else(|| conflict(&claims.path(wanted.name)))?;
    context.say(format!(
        "{} has grown to {}",
        item.name,
        size.unwrap_or_default()
    ));
    Ok(())
}
