//! Prepares the objects of a failed installation for the next one. Helm adopts them, but would neither remove a field from them, change
//! an immutable one, nor change a custom resource at all.

use super::cluster::{Cluster, Command, Dependents, Helm};
use super::revisions::Content;
use super::{crds, leftovers};
use crate::deployed::{claims, data, hooks, objects, owners};
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::prelude::*;
use quorate_proto::v1::Problem;
use serde_json::{Map, Value};

/// The name of an object that the data needs, and that an installation would replace although an upgrade may not: an install hook, or
/// a Secret with a generated password. That differs when the chart is rendered again.
pub async fn endangered(
    cluster: &dyn Cluster,
    helm: &dyn Helm,
    next: &Content,
) -> Result<Option<String>, Problem> {
    let all = next.hooks.iter().chain(&next.objects);
    let namespaces = Vec::from_iter(all.filter_map(objects::namespace));
    let mut claims = cluster.claims().await?;
    claims.retain(|claim| namespaces.contains(&claim.namespace_name()));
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
        let again = helm.dry_run(Command::Install).await?;
        replaced.extend(
            secrets
                .into_iter()
                .filter(|secret| !again.objects.contains(secret)),
        );
    }
    for object in replaced {
        if let Some(found) = cluster.find(object).await? {
            return Ok(Some(found.name));
        }
    }
    Ok(None)
}

/// Deletes or updates the objects that differ from the `next` ones. What holds data is not deleted, and any custom resource may.
///
/// Part of the release may be in use, such as the pods of a pod network. So a workload's pods stay, and its successor rolls them.
pub async fn clear(cluster: &dyn Cluster, failed: &Content, next: &Content) -> Result<(), Problem> {
    let holders = cluster.holders(&failed.objects).await?;
    for object in &failed.objects {
        let is_same = |other: &&Value| objects::names(other) == objects::names(object);
        let successor = next.objects.iter().find(is_same);
        let adopts_pods = successor
            .is_some_and(|successor| successor["spec"]["selector"] == object["spec"]["selector"]);
        let is_custom = owners::is_custom(object) || object["kind"] == crds::KIND;
        match (successor, Workload::from_object(object)) {
            (Some(successor), _) if body(successor) == body(object) => {}
            (Some(successor), _) if is_custom => update(cluster, object, successor).await?,
            (_, Some(workload)) if adopts_pods => orphan_pods(cluster, object, workload).await?,
            _ if is_custom || holders.contains(&object) => {}
            _ => leftovers::delete(cluster, object, Dependents::Delete).await?,
        }
    }
    Ok(())
}

fn body(object: &Value) -> Vec<(&String, &Value)> {
    let fields = object.as_object().into_iter().flatten();
    fields.filter(|(key, _)| *key != "metadata").collect()
}

/// A pod that cannot run goes too, because a hook may wait for its successor.
async fn orphan_pods(
    cluster: &dyn Cluster,
    object: &Value,
    workload: Workload,
) -> Result<(), Problem> {
    let cannot_run = |pod: &&PodHealth| {
        pod.is_between_attempts() || matches!(pod.state, State::Unschedulable(_))
    };
    let seen = cluster.rollouts(&[workload]).await?;
    leftovers::delete(cluster, object, Dependents::Keep).await?;
    let pods = Vec::from_iter(
        seen.iter()
            .flat_map(|(_, rollout)| &rollout.pods)
            .filter(cannot_run),
    );
    for pod in pods {
        cluster.delete_pod(pod).await?;
    }
    Ok(())
}

/// Changes the object as an upgrade would.
async fn update(cluster: &dyn Cluster, old: &Value, new: &Value) -> Result<(), Problem> {
    let mut patch = merge_patch(old, new);
    patch["metadata"] = Value::Object(Map::new());
    cluster.patch(new, &patch).await
}

/// The JSON merge patch that turns `old` into `new`.
pub fn merge_patch(old: &Value, new: &Value) -> Value {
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
