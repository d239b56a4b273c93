//! Asks the API server, with dry runs, which changes of an upgrade it would refuse. Helm would find out only after the hooks have run.
//!
//! Only an immutable field and a claim that cannot grow count. Any other refusal may be due to what the upgrade has yet to bring.

use crate::deployed::jobs::{Job, Phase};
use crate::deployed::objects::{self, Locator, Place};
use crate::deployed::sizes::{self, Resize};
use crate::deployed::{claims, growth, held};
use crate::helm::merge_patch;
use crate::helm::revisions::Content;
use crate::kubernetes::claims::objects::PROVISIONED_BY;
use crate::kubernetes::claims::size;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::DynamicObject;
use kube::core::Status;
use quorate_proto::v1::{Problem, RefusedChange};
use quorate_proto::volumes::PROVISIONER;
use serde_json::Value;
use std::collections::BTreeSet;

/// The API has no reason of its own for an immutable field. These are the words of its validation.
const IMMUTABLE: [&str; 5] = [
    "immutable",
    "may not change",
    "may not be changed",
    "cannot change",
    "updates to",
];
const FORBIDDEN: u16 = 403;
const INVALID: u16 = 422;

pub async fn find(
    client: &Client,
    installed: &[Value],
    next: &Content,
) -> Result<Vec<RefusedChange>, Problem> {
    let all_claims = claims::all(client).await?;
    let unservable = claims::unservable(client).await?;
    let mut locator = Locator::default();
    let mut refused = Vec::new();
    for new in &next.objects {
        let is_same = |old: &&Value| objects::names(old) == objects::names(new);
        let Some(old) = installed.iter().find(is_same).filter(|old| *old != new) else {
            continue;
        };
        let Some(place) = locator.locate(client, new).await? else {
            continue;
        };
        let Some(live) = place.find().await? else {
            continue;
        };
        let is_left_out = unservable.iter().any(|it| it.uid_str() == live.uid_str())
            || is_managed_volume(new, &live)
            || next.hooks.iter().any(|hook| may_delete(hook, live.name()))
            || is_failed_job(client, new).await?;
        if is_left_out {
            continue;
        }
        let mut new = new.clone();
        for resize in sizes::resizes(&live.data, &new) {
            refused.extend(of_growth(client, &all_claims, &new, &resize).await?);
            // The sizes are dealt with apart from the other fields.
            if let Some(size) = new.pointer_mut(&resize.pointer) {
                *size = resize.live;
            }
        }
        refused.extend(of_change(place, old, &new).await?);
    }
    Ok(refused)
}

/// The upgrade leaves a volume as it is that quorate holds or has pointed elsewhere.
fn is_managed_volume(object: &Value, live: &DynamicObject) -> bool {
    object["kind"] == held::VOLUME_KIND
        && (live.is_own() || live.annotation(PROVISIONED_BY) == Some(PROVISIONER))
}

/// Some charts change an immutable field by deleting its object in a hook.
fn may_delete(hook: &Value, name: &str) -> bool {
    let script = hook["spec"].to_string();
    let script = script.replace(r"\n", " ").replace(r"\t", " ");
    let mut words = script.split(|letter: char| !letter.is_alphanumeric() && letter != '-');
    script.contains("kubectl") && script.contains(name) && words.any(|word| word == "delete")
}

/// The upgrade creates it again.
async fn is_failed_job(client: &Client, object: &Value) -> Result<bool, Problem> {
    match Job::from_object(object) {
        Some(job) => Ok(job.observe(client).await?.phase == Phase::Failed),
        None => Ok(false),
    }
}

async fn of_growth(
    client: &Client,
    all: &[PersistentVolumeClaim],
    object: &Value,
    resize: &Resize,
) -> Result<Vec<RefusedChange>, Problem> {
    let patch = Patch::Merge(size::request(resize.wanted_bytes()));
    let mut refused = Vec::new();
    let due = growth::smaller_claims(all, object, resize);
    for claim in due.into_iter().filter(|_| resize.grows()) {
        let api = Api::<PersistentVolumeClaim>::namespaced(client.clone(), claim.namespace_name());
        let params = PatchParams::default().dry_run();
        let tried = api.patch(claim.name(), &params, &patch).await;
        if client::unless(&[FORBIDDEN, INVALID], tried)?.is_none() {
            refused.push(RefusedChange {
                object: format!("{} {}", claims::KIND, claim.qualified_name()),
                fields: Vec::new(),
                cannot_grow: true,
            });
        }
    }
    Ok(refused)
}

async fn of_change(
    place: Place,
    old: &Value,
    new: &Value,
) -> Result<Option<RefusedChange>, Problem> {
    let change = merge_patch(old, new);
    // The lists of a pod have entries that the API server has added, which Helm keeps.
    let patch = match new["kind"] == "Pod" {
        true => Patch::Strategic(&change),
        false => Patch::Merge(&change),
    };
    let params = PatchParams::default().dry_run();
    let fields = match place.api.patch(&place.own_name, &params, &patch).await {
        Ok(_) => Vec::new(),
        Err(kube::Error::Api(status)) => immutable_fields(&status, &change),
        Err(error) => return Err(client::problem(error)),
    };
    Ok((!fields.is_empty()).then_some(RefusedChange {
        object: place.name,
        fields,
        cannot_grow: false,
    }))
}

/// Only the paths are used, because the messages quote values, which may be secret.
fn immutable_fields(status: &Status, change: &Value) -> Vec<String> {
    let causes = status.details.iter().flat_map(|it| &it.causes);
    let mut fields = BTreeSet::new();
    for cause in causes.filter(|it| IMMUTABLE.iter().any(|words| it.message.contains(words))) {
        // A refusal of the whole spec names the fields that may change, in quotes or after "except".
        let reason = cause.message.lines().next().unwrap_or_default();
        let changed = change["spec"].as_object().into_iter().flatten();
        let changed = changed.filter(|(key, _)| cause.field == "spec" && !may_change(reason, key));
        let changed = Vec::from_iter(changed.map(|(key, _)| format!("spec.{key}")));
        match changed.is_empty() {
            true => fields.extend([cause.field.clone()]),
            false => fields.extend(changed),
        }
    }
    Vec::from_iter(fields)
}

fn may_change(reason: &str, key: &str) -> bool {
    let mut words = reason.split(|letter: char| !letter.is_alphanumeric());
    words.any(|word| word == key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_immutable_fields_are_named() {
        let change = json!({"spec": {"replicas": 2, "serviceName": "b"}});
        let of_set = "Forbidden: updates to statefulset spec for fields other than 'replicas' and 'template' are forbidden";
        for (field, message, expected) in [
            ("spec", of_set, &["spec.serviceName"][..]),
            (
                "spec.selector",
                "Invalid value: secret: field is immutable",
                &["spec.selector"],
            ),
            ("spec.strategy", "Forbidden: may not be specified", &[]),
        ] {
            let status =
                json!({"code": 422, "details": {"causes": [{"field": field, "message": message}]}});
            let status = serde_json::from_value(status).unwrap();
            assert_eq!(immutable_fields(&status, &change), expected);
        }
    }

    #[test]
    fn a_hook_that_deletes_the_object_is_recognized() {
        let hook = |line: &str| json!({"spec": {"template": {"args": [line]}}});
        assert!(may_delete(
            &hook("kubectl delete sts db --cascade=orphan"),
            "db"
        ));
        let args = ["delete", "statefulset", "db", "--cascade=orphan"];
        let container = json!({"image": "registry.k8s.io/kubectl", "args": args});
        assert!(may_delete(
            &json!({"spec": {"containers": [container]}}),
            "db"
        ));
        assert!(may_delete(&hook("kubectl \\\ndelete sts db"), "db"));
        assert!(!may_delete(&hook("kubectl wait deleted db"), "db"));
        assert!(!may_delete(&hook("kubectl delete sts cache"), "db"));
        assert!(!may_delete(&hook("psql -h db -c 'x; delete from a'"), "db"));
    }
}
