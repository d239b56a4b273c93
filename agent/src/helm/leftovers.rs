//! Removes what a failed attempt has left and would make the next one fail. Nothing that holds data is among it.

use super::revisions::Content;
use crate::deployed::jobs::{Job, Phase};
use crate::deployed::objects::{self, Locator};
use crate::deployed::{POLL, claims, data, hooks, owners};
use crate::kubernetes::api::{Api, conflict};
use crate::kubernetes::types::Object;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// A finalizer that takes longer waits for something else.
const DELETED_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub enum Dependents {
    Delete,
    Keep,
}

/// Deletes the hooks that Helm would not replace, and fail at with "already exists". None of them may still run.
pub async fn delete_hooks(api: &mut Api, content: &Content) -> Result<(), Problem> {
    for hook in &content.hooks {
        let is_disposable = Job::from_object(hook).is_some()
            || (hooks::is_temporary(hook) && !data::is_storage(hook) && !owners::is_custom(hook));
        if hooks::runs_in_a_change(hook) && !hooks::is_replaced(hook) && is_disposable {
            delete(api, hook, Dependents::Delete).await?;
        }
    }
    Ok(())
}

/// Deletes the ended Jobs whose names the hooks of `next` need. An earlier version may have left them under another policy.
pub async fn delete_ended_namesakes(api: &mut Api, next: &Content) -> Result<(), Problem> {
    for hook in next.hooks.iter().filter(|hook| !hooks::is_replaced(hook)) {
        if let Some(job) = Job::from_object(hook)
            && [Phase::Done, Phase::Failed].contains(&job.observe(&api.kube()).await?.phase)
        {
            delete(api, hook, Dependents::Delete).await?;
        }
    }
    Ok(())
}

/// The ordinary Jobs that have failed. Helm creates one again only once it is deleted.
pub async fn failed_jobs<'a>(
    api: &mut Api,
    content: &'a Content,
) -> Result<Vec<&'a Value>, Problem> {
    let mut failed = Vec::new();
    for object in &content.objects {
        if let Some(job) = Job::from_object(object)
            && job.observe(&api.kube()).await?.phase == Phase::Failed
        {
            failed.push(object);
        }
    }
    Ok(failed)
}

pub async fn delete_all(api: &mut Api, objects: Vec<&Value>) -> Result<(), Problem> {
    for object in objects {
        delete(api, object, Dependents::Delete).await?;
    }
    Ok(())
}

/// Deletes the claims of `next` that exist and that nothing can serve, because a claim cannot be corrected.
pub async fn delete_unservable_claims(api: &mut Api, next: &Content) -> Result<(), Problem> {
    for claim in claims::unservable(&api.kube()).await? {
        if next
            .objects
            .iter()
            .any(|object| claims::comes_from(&claim, object))
        {
            let Object { metadata } = json!(claim).into();
            let path = crate::kubernetes::claims::objects::claim_path(&metadata.qualified_name());
            api.delete_unless_changed(&path, &metadata).await?;
            await_gone(api, &path, &metadata.uid).await?;
        }
    }
    Ok(())
}

/// Leaves an object alone that has the name, but that Helm has not made, and one that it is told to keep.
pub async fn delete(api: &mut Api, object: &Value, dependents: Dependents) -> Result<(), Problem> {
    let Some(place) = Locator::default().locate(&api.kube(), object).await? else {
        return Ok(());
    };
    let Object { metadata } = api.get_or_empty(&place.path).await?;
    let marks = [hooks::EVENTS, objects::RELEASE_NAME];
    let is_helms = marks
        .iter()
        .any(|mark| metadata.annotations.get(mark).is_some());
    let is_kept = place.find().await?.is_some_and(|live| data::is_kept(&live))
        && matches!(dependents, Dependents::Delete);
    if is_kept || !is_helms {
        return Ok(());
    }
    let policy = match dependents {
        Dependents::Delete => "Background",
        Dependents::Keep => "Orphan",
    };
    let uid = metadata.uid.as_str();
    let options = json!({"propagationPolicy": policy, "preconditions": {"uid": uid}});
    api.delete_with_options(&place.path, &options).await?;
    await_gone(api, &place.path, uid).await
}

async fn await_gone(api: &mut Api, path: &str, uid: &str) -> Result<(), Problem> {
    let began = Instant::now();
    while let Some(live) = api.get::<Object>(path).await?
        && live.metadata.uid == uid
    {
        if began.elapsed() > DELETED_WITHIN {
            return Err(Problem {
                what: "an object of the failed attempt is still being deleted".to_owned(),
                ..conflict(path)
            });
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
