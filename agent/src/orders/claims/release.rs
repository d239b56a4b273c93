//! Ends holds: creates each volume again, as it was or on another directory.

use super::hold;
use super::own_volume::OwnVolume;
use crate::context::{Context, malformed};
use crate::kubernetes::calls::{ATTEMPTS, conflict};
use crate::kubernetes::claims::holds::{self, RELEASED_FROM, Record, is_placeholder};
use crate::kubernetes::claims::listing::find_claim;
use crate::kubernetes::claims::objects::{self, ReclaimPolicy};
use crate::kubernetes::prelude::*;
use crate::orders::problems::Problems;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use quorate_proto::v1::{Claim, Problem};
use serde_json::{Value, json};
use std::time::Duration;

const POLICY: &str = "persistentVolumeReclaimPolicy";
/// The parts of a volume's metadata that the API server does not fill in.
const GIVEN_METADATA: [&str; 5] = [
    "name",
    "labels",
    "annotations",
    "finalizers",
    "ownerReferences",
];
/// The controller manager usually binds a claim within milliseconds, and by itself within 15 s.
const BIND_TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);

pub async fn run(context: &Context, client: &Client, items: &[Claim]) -> Result<(), Problem> {
    let mut problems = Problems::default();
    let mut released = Vec::new();
    let mut moves = Vec::new();
    for item in items {
        let Some(record) = problems.note(current_hold(client, item).await).flatten() else {
            continue;
        };
        if !item.path.is_empty() {
            moves.push((item, record));
        } else if problems.note(put_back(client, &record).await).is_some() {
            released.push(record);
        }
    }
    // A pod must not start with the new data of one claim and the old data of another.
    let records = Vec::from_iter(moves.iter().map(|(_, record)| record.clone()));
    if problems
        .note(hold::finish(context, client, &records).await)
        .is_some()
    {
        for (item, record) in moves {
            if problems
                .note(point_at(client, &record, item).await)
                .is_some()
            {
                released.push(record);
            }
        }
    }
    for record in &released {
        context.say(format!(
            "the claim {} has a volume again",
            record.claim().qualified_name()
        ));
    }
    let _ = tokio::time::timeout(BIND_TIMEOUT, hasten_binding(client, &released)).await;
    problems.first()
}

async fn current_hold(client: &Client, item: &Claim) -> Result<Option<Record>, Problem> {
    if !item.path.is_empty() && item.node.is_empty() {
        return Err(malformed(format!(
            "the new volume of {} has no node",
            item.name
        )));
    }
    let record = holds::of_claim(client, &item.uid).await?;
    Ok(record.filter(|record| item.hold.as_ref().is_some_and(|hold| hold.id == record.id)))
}

/// Works however far the hold has got, and stops no pod.
async fn put_back(client: &Client, record: &Record) -> Result<(), Problem> {
    let saved = record.volume.json();
    let volumes = Api::<PersistentVolume>::all(client.clone());
    let name = record.volume.name();
    for _ in 0..ATTEMPTS {
        match volumes.find(name).await? {
            Some(live) if record.has_ended_with(&live) => return record.delete(client).await,
            Some(live) if !is_placeholder(&live) && !live.is_terminating() => {
                let mut patch = json!({"metadata": {"annotations": {RELEASED_FROM: record.id}}});
                // A volume that something else has created keeps its own policy.
                if live.uid_str() == record.volume.uid_str() {
                    patch["spec"][POLICY] = saved["spec"][POLICY].clone();
                }
                volumes
                    .merge_if_present(name, &live.unless_changed(patch))
                    .await?;
            }
            Some(_) | None => {
                let metadata = GIVEN_METADATA.map(|key| (key, saved["metadata"][key].clone()));
                let volume = json!({"metadata": Value::from_iter(metadata), "spec": saved["spec"]});
                return end_with(client, record, volume).await;
            }
        }
    }
    Err(conflict(&volumes.path(name)))
}

async fn point_at(client: &Client, record: &Record, item: &Claim) -> Result<(), Problem> {
    let saved = &record.volume;
    let volume = OwnVolume {
        name: saved.name(),
        claim: record.claim(),
        class: text(&saved.spec().storage_class_name),
        policy: ReclaimPolicy::of_volume(saved),
        size: objects::capacity(saved),
        access_modes: items(&saved.spec().access_modes),
        node: &item.node,
        path: &item.path,
        is_host_path: saved.spec().host_path.is_some(),
    };
    let mut object = volume.object(client).await?;
    // The scheduler would take the labels of the old place for further constraints.
    let is_place = |key: &str| {
        ["/zone", "/region", "/hostname"]
            .iter()
            .any(|end| key.ends_with(end))
    };
    for (key, value) in saved.labels().iter().filter(|(key, _)| !is_place(key)) {
        object["metadata"]["labels"][key] = json!(value);
    }
    // Helm refuses a volume of its chart that lacks these.
    let annotations = saved.annotations().iter();
    for (key, value) in annotations.filter(|(key, _)| key.contains("helm.sh/")) {
        object["metadata"]["annotations"][key] = json!(value);
    }
    end_with(client, record, object).await
}

/// Gives the name to this volume, and deletes the record. Does nothing if another delivery of the order has ended the hold.
async fn end_with(client: &Client, record: &Record, mut volume: Value) -> Result<(), Problem> {
    volume["metadata"]["annotations"][RELEASED_FROM] = json!(record.id);
    hold::replace_volume(client, record, &volume).await?;
    record.delete(client).await
}

/// A new volume does not make the controller manager look at a Lost claim, and a change of the claim does. The claim's new phase then
/// makes the scheduler try its pods again.
async fn hasten_binding(client: &Client, released: &[Record]) -> Result<(), Problem> {
    let is_known = |volume: PersistentVolume| {
        text(&volume.status().phase) == "Bound" || objects::is_released(&volume)
    };
    for record in released {
        let owner = record.claim();
        let claim = find_claim(client, owner).await?;
        if claim.is_none_or(|it| text(&it.status().phase) == "Bound") {
            continue;
        }
        // The phase shows that the controller manager knows the volume.
        while !record.live_volume(client).await?.is_some_and(is_known) {
            tokio::time::sleep(POLL).await;
        }
        let patch = json!({"metadata": {"annotations": {RELEASED_FROM: record.id}}});
        let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), owner.namespace);
        claims.merge(owner.name, &patch).await?;
    }
    Ok(())
}
