//! Keeps every pod off a claim by putting a placeholder in the place of its volume. The scheduler places no pod on such a claim, and the
//! kubelet, which asks the API server for the volume, starts none.

use super::users;
use crate::context::Context;
use crate::json::Verbatim;
use crate::kubernetes::api::{ATTEMPTS, Api, conflict};
use crate::kubernetes::claims::holds::{self, Flag, Record, is_placeholder};
use crate::kubernetes::claims::objects;
use crate::kubernetes::types::{PersistentVolume, VolumeClaim};
use crate::orders::problems::Problems;
use quorate_proto::v1::{Claim, Code, Problem};
use serde_json::{Value, json};

/// A volume is removed in three writes, and the next is created in one and then seen.
const MAX_READS: usize = 5 * ATTEMPTS;

enum Target {
    Held(Record),
    Unheld(Verbatim<PersistentVolume>),
}

/// Holds none of the claims if one is refused, because the pods of the others would be stopped in vain.
pub async fn run(context: &Context, api: &mut Api, items: &[Claim]) -> Result<(), Problem> {
    let mut targets = Vec::new();
    for item in items {
        targets.extend(target(api, item).await?);
    }
    let mut problems = Problems::default();
    let mut records = Vec::new();
    for target in targets {
        records.extend(match target {
            Target::Held(record) => Some(record),
            Target::Unheld(volume) => problems.note(holds::create(api, &volume, &[]).await),
        });
    }
    problems.note(finish(context, api, &records).await);
    problems.first()
}

/// `None` if the item is out of date.
async fn target(api: &mut Api, item: &Claim) -> Result<Option<Target>, Problem> {
    if let Some(record) = holds::of_claim(api, &item.uid).await? {
        let is_meant = record.volume.metadata.uid == item.volume_uid;
        return Ok(is_meant.then_some(Target::Held(record)));
    }
    let claim: VolumeClaim = api.get_or_empty(&objects::claim_path(&item.name)).await?;
    if claim.metadata.uid != item.uid {
        return Ok(None);
    }
    let name = match claim.spec.volume_name.as_str() {
        "" => objects::provisioned_name(&item.uid),
        name => name.to_owned(),
    };
    let volume: Verbatim<PersistentVolume> = api.get_or_empty(&objects::volume_path(&name)).await?;
    if volume.metadata.uid != item.volume_uid || !objects::serves(&volume, &claim) {
        return Ok(None);
    }
    users::ensure_replaceable(api, &claim.metadata).await?;
    Ok(Some(Target::Unheld(volume)))
}

/// Sets all the volumes aside first, so that a pod with several of them is stopped once.
pub async fn finish(context: &Context, api: &mut Api, records: &[Record]) -> Result<(), Problem> {
    let mut problems = Problems::default();
    let mut held = Vec::new();
    for record in records {
        if problems.note(set_aside(api, record).await) == Some(true) {
            held.push(record);
        }
    }
    let mut stopping = Vec::new();
    for record in held {
        let pods = problems.note(users::stop(context, api, record).await);
        stopping.extend(pods.map(|pods| (record, pods)));
    }
    for (record, pods) in stopping {
        if problems
            .note(users::await_end(context, api, record, &pods).await)
            .is_some()
        {
            problems.note(record.set(api, Flag::Stopped).await);
        }
    }
    problems.first()
}

/// Replaces the volume with the placeholder. Returns false if the hold has ended meanwhile.
pub async fn set_aside(api: &mut Api, record: &Record) -> Result<bool, Problem> {
    replace_volume(api, record, &record.placeholder()).await
}

/// Gives the volume's name to `new`. Returns true once a wanted placeholder has it, and false once the hold has ended.
///
/// Each write follows a new read, because another delivery of the order, or a chart, may take the name at any time.
pub async fn replace_volume(api: &mut Api, record: &Record, new: &Value) -> Result<bool, Problem> {
    let path = record.volume_path();
    let wants_placeholder = is_placeholder(&new.clone().into());
    for _ in 0..MAX_READS {
        let Some(object) = api.get::<Value>(&path).await? else {
            if !record.create_volume(api, new).await? {
                return Ok(false);
            }
            continue;
        };
        // Not read as a `ReclaimPolicy`, in which Recycle counts as Retain.
        let is_retained = object["spec"]["persistentVolumeReclaimPolicy"] == "Retain";
        let live = PersistentVolume::from(object);
        if record.has_ended_with(&live) {
            return Ok(false);
        }
        if wants_placeholder && is_placeholder(&live) {
            return Ok(true);
        }
        ensure_no_other_claim(record, &live)?;
        let patch = if !is_retained {
            // Otherwise its provisioner would delete the data with it.
            json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
        } else if live.metadata.is_terminating() {
            // Any earlier, a controller would put its finalizer back.
            json!({"metadata": {"finalizers": null}})
        } else {
            api.delete_unless_changed(&path, &live.metadata).await?;
            continue;
        };
        api.merge_if_present(&path, &live.metadata.unless_changed(patch))
            .await?;
    }
    Err(conflict(&path))
}

/// A chart or a person may have created a volume of that name again.
fn ensure_no_other_claim(record: &Record, live: &PersistentVolume) -> Result<(), Problem> {
    let owner = &live.spec.claim_ref;
    if owner.uid.is_empty() || owner.uid == record.claim().uid {
        return Ok(());
    }
    let name = &live.metadata.name;
    let what = format!(
        "the claim {} cannot get its volume {name} back",
        record.claim().qualified_name()
    );
    Err(Problem::new(Code::VolumeInUse, what)
        .at(format!("PersistentVolume {name}"))
        .because(format!(
            "a volume of that name now belongs to the claim {}",
            owner.qualified_name()
        ))
        .next("give that claim a volume of another name"))
}

/// Finishes the releases that were interrupted after they had created the volume.
pub async fn delete_ended(api: &mut Api) -> Result<(), Problem> {
    for record in holds::all(api).await? {
        let live: PersistentVolume = api.get_or_empty(&record.volume_path()).await?;
        if record.has_ended_with(&live) {
            record.delete(api).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;
    use hyper::Method;

    #[tokio::test]
    async fn a_volume_is_set_aside_while_another_delivery_replaces_it() {
        let fake = FakeApi::start().await;
        let mut api = fake.client();
        let path = objects::volume_path("data");
        let spec = json!({"claimRef": {"uid": "1"}, "persistentVolumeReclaimPolicy": "Delete"});
        fake.put(&path, json!({"metadata": {"name": "data"}, "spec": spec}));
        let volume = fake.get(&path).into();
        let record = holds::create(&mut api, &volume, &[]).await.unwrap();

        fake.before(Box::new(|method, path, objects| {
            if *method == Method::PATCH {
                objects.remove(path);
            }
        }));
        let mut placeholder = record.placeholder();
        placeholder["metadata"]["uid"] = json!("theirs");
        fake.after(Box::new(move |method, path, objects| {
            if *method == Method::PATCH {
                objects.insert(path.to_owned(), placeholder.clone());
            }
        }));
        assert_eq!(set_aside(&mut api, &record).await, Ok(true));
        assert_eq!(fake.get(&path)["metadata"]["uid"], "theirs");
    }
}
