//! Creates quorate's storage class, lets its claims grow, and ends its being a default.

use crate::context::Context;
use crate::kubernetes::claims::objects::{self, DEFAULT_CLASS};
use crate::kubernetes::fields::own_metadata;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::storage::v1::StorageClass;
use quorate_proto::v1::{Code, LocalClass, Problem};
use quorate_proto::volumes::{CLASS, PROVISIONER};
use serde_json::{Value, json};

/// An existing class is never made a default, because a person may have chosen to have none.
pub async fn ensure(context: &Context, client: &Client, wanted: LocalClass) -> Result<(), Problem> {
    if wanted == LocalClass::Absent {
        return Ok(());
    }
    let change = |class: &StorageClass| {
        if class.provisioner != PROVISIONER {
            return Err(name_is_taken(class));
        }
        let mut patch = Value::Null;
        if wanted == LocalClass::Present && objects::is_default(class) {
            let removals = Value::from_iter(DEFAULT_CLASS.map(|key| (key, Value::Null)));
            patch["metadata"]["annotations"] = removals;
        }
        // Only a person sets it to false.
        if class.allow_volume_expansion.is_none() {
            patch["allowVolumeExpansion"] = json!(true);
        }
        Ok((!patch.is_null()).then(|| class.unless_changed(patch)))
    };
    let classes = Api::<StorageClass>::all(client.clone());
    if classes.update(CLASS, change).await? {
        return Ok(());
    }
    let mut class = StorageClass {
        metadata: own_metadata(CLASS),
        provisioner: PROVISIONER.to_owned(),
        allow_volume_expansion: Some(true),
        reclaim_policy: Some("Delete".to_owned()),
        volume_binding_mode: Some("WaitForFirstConsumer".to_owned()),
        ..StorageClass::default()
    };
    let others = classes.list_all(&everything()).await?;
    if wanted == LocalClass::Default && !others.iter().any(objects::is_default) {
        class
            .annotations_mut()
            .insert(DEFAULT_CLASS[0].to_owned(), "true".to_owned());
    }
    if classes.create_if_absent(&class).await?.is_some() {
        context.say(format!("created the storage class {CLASS}"));
    }
    Ok(())
}

fn name_is_taken(class: &StorageClass) -> Problem {
    Problem::new(
        Code::VolumeUnserved,
        format!("quorate cannot create the storage class {CLASS}"),
    )
    .at(format!("StorageClass {CLASS}"))
    .because(format!(
        "a class of that name exists, with the provisioner {}",
        class.provisioner
    ))
    .next("delete that class, or remove storage.local from the cluster file")
}
