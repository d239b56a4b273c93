//! Creates quorate's storage class, and ends its being a default.

use crate::context::Context;
use crate::kubernetes::api::Api;
use crate::kubernetes::claims::objects::{self, CLASSES, DEFAULT_CLASS};
use crate::kubernetes::types::{Metadata, StorageClass};
use quorate_proto::v1::{Code, LocalClass, Problem};
use quorate_proto::volumes::{CLASS, PROVISIONER};
use serde_json::{Value, json};

/// An existing class is never made a default, because a person may have chosen to have none.
pub async fn ensure(context: &Context, api: &mut Api, wanted: LocalClass) -> Result<(), Problem> {
    if wanted == LocalClass::Absent {
        return Ok(());
    }
    let change = |class: &StorageClass| {
        if class.provisioner != PROVISIONER {
            return Err(name_is_taken(class));
        }
        let removals = Value::from_iter(DEFAULT_CLASS.map(|key| (key, Value::Null)));
        let patch = json!({"metadata": {"annotations": removals}});
        let steps_down = wanted == LocalClass::Present && objects::is_default(class);
        Ok(steps_down.then(|| class.metadata.unless_changed(patch)))
    };
    if api.update(&objects::class_path(CLASS), change).await? {
        return Ok(());
    }
    let mut class = json!({
        "metadata": Metadata::own(CLASS),
        "provisioner": PROVISIONER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "WaitForFirstConsumer",
    });
    let others: Vec<StorageClass> = api.list_strictly(CLASSES).await?;
    if wanted == LocalClass::Default && !others.iter().any(objects::is_default) {
        class["metadata"]["annotations"] = json!({DEFAULT_CLASS[0]: "true"});
    }
    if api.create(CLASSES, &class).await?.is_some() {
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
