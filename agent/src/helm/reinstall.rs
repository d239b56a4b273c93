//! Prepares the objects of a failed installation for the next one. Helm adopts them, but would neither remove a field from them, change
//! an immutable one, nor change a custom resource at all.

use super::crds;
use super::leftovers::{self, Dependents};
use super::revisions::Content;
use crate::deployed::objects::{self, Locator};
use crate::deployed::{claims, data, hooks, owners, rollouts};
use crate::kubernetes::api::Api;
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::workload::Workload;
use quorate_proto::v1::Problem;
use serde_json::{Map, Value};

/// The name of an object that the data needs, and that an installation would replace although an upgrade may not: an install hook, or
/// a Secret with a generated password. That differs when the chart is rendered again.
pub async fn endangered(
    api: &mut Api,
    next: &Content,
    render_again: impl Future<Output = Result<Content, Problem>>,
) -> Result<Option<String>, Problem> {
    let all = next.hooks.iter().chain(&next.objects);
    let namespaces = Vec::from_iter(all.filter_map(objects::namespace));
    let mut claims = claims::all(&api.kube()).await?;
    claims.retain(|claim| {
        namespaces.contains(&claim.metadata.namespace.as_deref().unwrap_or_default())
    });
    let has_data = claims.iter().any(claims::is_bound);
    let is_needed = |hook: &&Value| {
        hooks::runs_only_at_installation(hook)
            && !hooks::is_temporary(hook)
            && (owners::is_custom(hook) || (has_data && data::holds_data_by_kind(hook)))
    };
    let mut replaced = Vec::from_iter(next.hooks.iter().filter(is_needed));
    let secrets = next
        .objects
        .iter()
        .filter(|object| object["kind"] == "Secret");
    let secrets = Vec::from_iter(secrets);
    if has_data && !secrets.is_empty() {
        let again = render_again.await?;
        replaced.extend(
            secrets
                .into_iter()
                .filter(|secret| !again.objects.contains(secret)),
        );
    }
    let mut locator = Locator::default();
    for object in replaced {
        if let Some(place) = locator.locate(&api.kube(), object).await?
            && api.exists(&place.path).await?
        {
            return Ok(Some(place.name));
        }
    }
    Ok(None)
}

/// Deletes or updates the objects that differ from the `next` ones. What holds data is not deleted, and any custom resource may.
///
/// Part of the release may be in use, such as the pods of a pod network. So a workload's pods stay, and its successor rolls them.
pub async fn clear(api: &mut Api, failed: &Content, next: &Content) -> Result<(), Problem> {
    let holders = data::holders(&api.kube(), &failed.objects).await?;
    for object in &failed.objects {
        let is_same = |other: &&Value| objects::names(other) == objects::names(object);
        let successor = next.objects.iter().find(is_same);
        let adopts_pods = successor
            .is_some_and(|successor| successor["spec"]["selector"] == object["spec"]["selector"]);
        let is_custom = owners::is_custom(object) || object["kind"] == crds::KIND;
        match (successor, Workload::from_object(object)) {
            (Some(successor), _) if body(successor) == body(object) => {}
            (Some(successor), _) if is_custom => update(api, object, successor).await?,
            (_, Some(workload)) if adopts_pods => orphan_pods(api, object, workload).await?,
            _ if is_custom || holders.contains(&object) => {}
            _ => leftovers::delete(api, object, Dependents::Delete).await?,
        }
    }
    Ok(())
}

fn body(object: &Value) -> Vec<(&String, &Value)> {
    let fields = object.as_object().into_iter().flatten();
    fields.filter(|(key, _)| *key != "metadata").collect()
}

/// A pod that cannot run goes too, because a hook may wait for its successor.
async fn orphan_pods(api: &mut Api, object: &Value, workload: Workload) -> Result<(), Problem> {
    let cannot_run = |pod: &&PodHealth| {
        pod.is_between_attempts() || matches!(pod.state, State::Unschedulable(_))
    };
    let seen = rollouts::read_workloads(&api.kube(), &[workload]).await?;
    leftovers::delete(api, object, Dependents::Keep).await?;
    let pods = Vec::from_iter(
        seen.iter()
            .flat_map(|(_, rollout)| &rollout.pods)
            .filter(cannot_run),
    );
    for pod in pods {
        pod.delete(&api.kube()).await?;
    }
    Ok(())
}

/// Changes the object as an upgrade would.
async fn update(api: &mut Api, old: &Value, new: &Value) -> Result<(), Problem> {
    let Some(place) = Locator::default().locate(&api.kube(), new).await? else {
        return Ok(());
    };
    let mut patch = merge_patch(old, new);
    patch["metadata"] = Value::Object(Map::new());
    api.update(&place.path, |_: &Value| Ok(Some(patch.clone())))
        .await
        .map(drop)
}

/// The JSON merge patch that turns `old` into `new`.
fn merge_patch(old: &Value, new: &Value) -> Value {
    let Some((old, new)) = old.as_object().zip(new.as_object()) else {
        return new.clone();
    };
    let removed = old.keys().filter(|key| !new.contains_key(*key));
    let mut patch = Map::from_iter(removed.map(|key| (key.clone(), Value::Null)));
    for (key, value) in new {
        let before = old.get(key).unwrap_or(&Value::Null);
        if before != value {
            patch.insert(key.clone(), merge_patch(before, value));
        }
    }
    patch.into()
}
