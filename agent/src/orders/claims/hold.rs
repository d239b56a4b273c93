//! Keeps every pod off a claim by putting a placeholder in the place of its volume. The scheduler places no pod on such a claim, and the
//! kubelet, which asks the API server for the volume, starts none.

use super::users;
use crate::context::Context;
use crate::kubernetes::calls::{ATTEMPTS, conflict};
use crate::kubernetes::claims::holds::{self, Flag, Record, is_placeholder};
use crate::kubernetes::claims::listing::find_claim;
use crate::kubernetes::claims::objects::{self, ClaimRef};
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use crate::orders::problems::Problems;
use k8s_openapi::api::core::v1::PersistentVolume;
use quorate_proto::v1::{Claim, Code, Problem};
use serde_json::{Value, json};

/// A volume is removed in three writes, and the next is created in one and then seen.
const MAX_READS: usize = 5 * ATTEMPTS;

enum Target {
    Held(Record),
    Unheld(Verbatim<PersistentVolume>),
}

/// Holds none of the claims if one is refused, because the pods of the others would be stopped in vain.
pub async fn run(context: &Context, client: &Client, items: &[Claim]) -> Result<(), Problem> {
    let mut targets = Vec::new();
    for item in items {
        targets.extend(target(client, item).await?);
    }
    let mut problems = Problems::default();
    let mut records = Vec::new();
    for target in targets {
        records.extend(match target {
            Target::Held(record) => Some(record),
            Target::Unheld(volume) => problems.note(holds::create(client, &volume, &[]).await),
        });
    }
    problems.note(finish(context, client, &records).await);
    problems.first()
}

/// `None` if the item is out of date.
async fn target(client: &Client, item: &Claim) -> Result<Option<Target>, Problem> {
    if let Some(record) = holds::of_claim(client, &item.uid).await? {
        let is_meant = record.volume.uid_str() == item.volume_uid;
        return Ok(is_meant.then_some(Target::Held(record)));
    }
    let Some(claim) = find_claim(client, ClaimRef::named(&item.name, &item.uid)).await? else {
        return Ok(None);
    };
    let name = match objects::volume_name(&claim) {
        "" => objects::provisioned_name(&item.uid),
        name => name.to_owned(),
    };
    let volumes = Api::<Verbatim<PersistentVolume>>::all(client.clone());
    let volume = volumes.find(&name).await?;
    let Some(volume) =
        volume.filter(|it| it.uid_str() == item.volume_uid && objects::serves(it, &claim))
    else {
        return Ok(None);
    };
    users::ensure_replaceable(client, ClaimRef::to(&claim)).await?;
    Ok(Some(Target::Unheld(volume)))
}

/// Sets all the volumes aside first, so that a pod with several of them is stopped once.
pub async fn finish(context: &Context, client: &Client, records: &[Record]) -> Result<(), Problem> {
    let mut problems = Problems::default();
    let mut held = Vec::new();
    for record in records {
        if problems.note(set_aside(client, record).await) == Some(true) {
            held.push(record);
        }
    }
    let mut stopping = Vec::new();
    for record in held {
        let pods = problems.note(users::stop(context, client, record).await);
        stopping.extend(pods.map(|pods| (record, pods)));
    }
    for (record, pods) in stopping {
        if problems
            .note(users::await_end(context, client, record, &pods).await)
            .is_some()
        {
            problems.note(record.set(client, Flag::Stopped).await);
        }
    }
    problems.first()
}

/// Replaces the volume with the placeholder. Returns false if the hold has ended meanwhile.
pub async fn set_aside(client: &Client, record: &Record) -> Result<bool, Problem> {
    replace_volume(client, record, &record.placeholder()).await
}

/// Gives the volume's name to `new`. Returns true once a wanted placeholder has it, and false once the hold has ended.
///
/// Each write follows a new read, because another delivery of the order, or a chart, may take the name at any time.
pub async fn replace_volume(
    client: &Client,
    record: &Record,
    new: &Value,
) -> Result<bool, Problem> {
    let volumes = Api::<PersistentVolume>::all(client.clone());
    let name = record.volume.name();
    let wants_placeholder = *new == record.placeholder();
    for _ in 0..MAX_READS {
        let Some(live) = volumes.find(name).await? else {
            if !record.create_volume(client, new).await? {
                return Ok(false);
            }
            continue;
        };
        // Not read as a `ReclaimPolicy`, in which Recycle counts as Retain.
        let is_retained = text(&live.spec().persistent_volume_reclaim_policy) == "Retain";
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
        } else if live.is_terminating() {
            // Any earlier, a controller would put its finalizer back.
            json!({"metadata": {"finalizers": null}})
        } else {
            volumes
                .delete_if_present(name, &live.if_unchanged())
                .await?;
            continue;
        };
        volumes
            .merge_if_present(name, &live.unless_changed(patch))
            .await?;
    }
    Err(conflict(&volumes.path(name)))
}

/// A chart or a person may have created a volume of that name again.
fn ensure_no_other_claim(record: &Record, live: &PersistentVolume) -> Result<(), Problem> {
    let owner = objects::owner(live);
    if owner.uid.is_empty() || owner.uid == record.claim().uid {
        return Ok(());
    }
    let name = live.name();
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
pub async fn delete_ended(client: &Client) -> Result<(), Problem> {
    for record in holds::all(client).await? {
        let live = record.live_volume(client).await?;
        if live.is_some_and(|live| record.has_ended_with(&live)) {
            record.delete(client).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::kubernetes::testing::FakeApi;
    use hyper::Method;

    #[tokio::test]
    async fn a_volume_is_set_aside_while_another_delivery_replaces_it() {
        let fake = FakeApi::start().await;
        let client = &fake.kube();
        let path = "/api/v1/persistentvolumes/data";
        let spec = json!({"claimRef": {"uid": "1"}, "persistentVolumeReclaimPolicy": "Delete"});
        fake.put(path, json!({"metadata": {"name": "data"}, "spec": spec}));
        let volume = testing::object(fake.get(path));
        let record = holds::create(client, &volume, &[]).await.unwrap();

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
        assert_eq!(set_aside(client, &record).await, Ok(true));
        assert_eq!(fake.get(path)["metadata"]["uid"], "theirs");
    }
}
