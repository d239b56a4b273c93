//! Removes what a failed attempt has left and would make the next one fail. Nothing that holds data is among it.

use super::cluster::{Cluster, Dependents, Found};
use super::revisions::Content;
use crate::deployed::jobs::{Job, Phase};
use crate::deployed::{data, hooks, objects, owners};
use crate::kubernetes::prelude::*;
use quorate_proto::v1::Problem;
use serde_json::Value;

/// Deletes the hooks that Helm would not replace, and fail at with "already exists". None of them may still run.
pub async fn delete_hooks(cluster: &dyn Cluster, content: &Content) -> Result<(), Problem> {
    for hook in &content.hooks {
        let is_disposable = Job::from_object(hook).is_some()
            || (hooks::is_temporary(hook) && !data::is_storage(hook) && !owners::is_custom(hook));
        if hooks::runs_in_a_change(hook) && !hooks::is_replaced(hook) && is_disposable {
            delete(cluster, hook, Dependents::Delete).await?;
        }
    }
    Ok(())
}

/// Deletes the ended Jobs whose names the hooks of `next` need. An earlier version may have left them under another policy.
pub async fn delete_ended_namesakes(cluster: &dyn Cluster, next: &Content) -> Result<(), Problem> {
    for hook in next.hooks.iter().filter(|hook| !hooks::is_replaced(hook)) {
        if let Some(job) = Job::from_object(hook)
            && [Phase::Done, Phase::Failed].contains(&cluster.phase(&job).await?)
        {
            delete(cluster, hook, Dependents::Delete).await?;
        }
    }
    Ok(())
}

/// The ordinary Jobs that have failed. Helm creates one again only once it is deleted.
pub async fn failed_jobs<'a>(
    cluster: &dyn Cluster,
    content: &'a Content,
) -> Result<Vec<&'a Value>, Problem> {
    let mut failed = Vec::new();
    for object in &content.objects {
        if let Some(job) = Job::from_object(object)
            && cluster.phase(&job).await? == Phase::Failed
        {
            failed.push(object);
        }
    }
    Ok(failed)
}

pub async fn delete_all(cluster: &dyn Cluster, objects: Vec<&Value>) -> Result<(), Problem> {
    for object in objects {
        delete(cluster, object, Dependents::Delete).await?;
    }
    Ok(())
}

/// Leaves an object alone that has the name, but that Helm has not made, and one that it is told to keep.
pub async fn delete(
    cluster: &dyn Cluster,
    object: &Value,
    dependents: Dependents,
) -> Result<(), Problem> {
    let Some(Found { live, .. }) = cluster.find(object).await? else {
        return Ok(());
    };
    let marks = [hooks::EVENTS, objects::RELEASE_NAME];
    let is_helms = marks.iter().any(|mark| live.annotation(mark).is_some());
    let is_kept = data::is_kept(&live) && dependents == Dependents::Delete;
    if is_kept || !is_helms {
        return Ok(());
    }
    cluster
        .delete(object, text(&live.metadata.uid), dependents)
        .await
}
