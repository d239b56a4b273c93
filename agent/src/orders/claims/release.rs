//! Ends holds: creates each volume again, as it was or on another directory.

use super::hold;
use super::own_volume::OwnVolume;
use crate::context::{Context, malformed};
use crate::kubernetes::api::{ATTEMPTS, Api, conflict};
use crate::kubernetes::claims::holds::{self, RELEASED_FROM, Record, is_placeholder};
use crate::kubernetes::claims::objects;
use crate::kubernetes::types::{PersistentVolume, StoragePhase, VolumeClaim};
use crate::orders::problems::Problems;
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

pub async fn run(context: &Context, api: &mut Api, items: &[Claim]) -> Result<(), Problem> {
    let mut problems = Problems::default();
    let mut released = Vec::new();
    let mut moves = Vec::new();
    for item in items {
        let Some(record) = problems.note(current_hold(api, item).await).flatten() else {
            continue;
        };
        if !item.path.is_empty() {
            moves.push((item, record));
        } else if problems.note(put_back(api, &record).await).is_some() {
            released.push(record);
        }
    }
    // A pod must not start with the new data of one claim and the old data of another.
    let records = Vec::from_iter(moves.iter().map(|(_, record)| record.clone()));
    if problems
        .note(hold::finish(context, api, &records).await)
        .is_some()
    {
        for (item, record) in moves {
            if problems.note(point_at(api, &record, item).await).is_some() {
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
    let _ = tokio::time::timeout(BIND_TIMEOUT, hasten_binding(api, &released)).await;
    problems.first()
}

async fn current_hold(api: &mut Api, item: &Claim) -> Result<Option<Record>, Problem> {
    if !item.path.is_empty() && item.node.is_empty() {
        return Err(malformed(format!(
            "the new volume of {} has no node",
            item.name
        )));
    }
    let record = holds::of_claim(api, &item.uid).await?;
    Ok(record.filter(|record| item.hold.as_ref().is_some_and(|hold| hold.id == record.id)))
}

/// Works however far the hold has got, and stops no pod.
async fn put_back(api: &mut Api, record: &Record) -> Result<(), Problem> {
    let saved = Value::from(record.volume.clone());
    let path = record.volume_path();
    for _ in 0..ATTEMPTS {
        match api.get::<PersistentVolume>(&path).await? {
            Some(live) if record.has_ended_with(&live) => return record.delete(api).await,
            Some(live) if !is_placeholder(&live) && !live.metadata.is_terminating() => {
                let mut patch = json!({"metadata": {"annotations": {RELEASED_FROM: record.id}}});
                // A volume that something else has created keeps its own policy.
                if live.metadata.uid == record.volume.metadata.uid {
                    patch["spec"][POLICY] = saved["spec"][POLICY].clone();
                }
                api.merge_if_present(&path, &live.metadata.unless_changed(patch))
                    .await?;
            }
            Some(_) | None => {
                let metadata = GIVEN_METADATA.map(|key| (key, saved["metadata"][key].clone()));
                let volume = json!({"metadata": Value::from_iter(metadata), "spec": saved["spec"]});
                return end_with(api, record, volume).await;
            }
        }
    }
    Err(conflict(&path))
}

async fn point_at(api: &mut Api, record: &Record, item: &Claim) -> Result<(), Problem> {
    let saved = &record.volume;
    let volume = OwnVolume {
        name: &saved.metadata.name,
        claim: record.claim(),
        class: &saved.spec.storage_class_name,
        policy: saved.spec.persistent_volume_reclaim_policy,
        size: saved.spec.capacity.text("storage"),
        access_modes: &saved.spec.access_modes,
        node: &item.node,
        path: &item.path,
        is_host_path: saved.spec.host_path.is_some(),
    };
    let mut object = volume.object(api).await?;
    // The scheduler would take the labels of the old place for further constraints.
    let is_place = |key: &str| {
        ["/zone", "/region", "/hostname"]
            .iter()
            .any(|end| key.ends_with(end))
    };
    for (key, value) in saved
        .metadata
        .labels
        .0
        .iter()
        .filter(|(key, _)| !is_place(key))
    {
        object["metadata"]["labels"][key] = json!(value);
    }
    // Helm refuses a volume of its chart that lacks these.
    let annotations = saved.metadata.annotations.0.iter();
    for (key, value) in annotations.filter(|(key, _)| key.contains("helm.sh/")) {
        object["metadata"]["annotations"][key] = json!(value);
    }
    end_with(api, record, object).await
}

/// Gives the name to this volume, and deletes the record. Does nothing if another delivery of the order has ended the hold.
async fn end_with(api: &mut Api, record: &Record, mut volume: Value) -> Result<(), Problem> {
    volume["metadata"]["annotations"][RELEASED_FROM] = json!(record.id);
    hold::replace_volume(api, record, &volume).await?;
    record.delete(api).await
}

/// A new volume does not make the controller manager look at a Lost claim, and a change of the claim does. The claim's new phase then
/// makes the scheduler try its pods again.
async fn hasten_binding(api: &mut Api, released: &[Record]) -> Result<(), Problem> {
    for record in released {
        let path = objects::claim_path(&record.claim().qualified_name());
        let is_lost = |claim: &VolumeClaim| {
            claim.metadata.uid == record.claim().uid && claim.status.phase != StoragePhase::Bound
        };
        if !is_lost(&api.get_or_empty(&path).await?) {
            continue;
        }
        // The phase shows that the controller manager knows the volume.
        loop {
            let volume: PersistentVolume = api.get_or_empty(&record.volume_path()).await?;
            if volume.status.phase != StoragePhase::Other {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        api.merge(
            &path,
            &json!({"metadata": {"annotations": {RELEASED_FROM: record.id}}}),
        )
        .await?;
    }
    Ok(())
}
