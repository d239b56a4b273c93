//! Enlarges the claims of a StatefulSet. Its templates of claims are immutable, so a copy with the new sizes takes its place and adopts
//! its pods, which keep running.
//!
//! ```text
//!   enlarge the claims ─> save the copy ─> delete the StatefulSet without its pods ─> create the copy ─> delete what was saved
//! ```
//!
//! Whatever applies the add-ons next finishes an interrupted replacement first, also if it goes back to the earlier version.

use super::objects::{self, Locator};
use super::sizes::{self, Resize, SET_KIND};
use super::{POLL, claims};
use crate::context::Context;
use crate::kubernetes::calls::conflict;
use crate::kubernetes::claims::objects::{ClaimRef, bytes, requested_size};
use crate::kubernetes::claims::size;
use crate::kubernetes::fields::own_metadata;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::prelude::*;
use k8s_openapi::ByteString;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::DynamicObject;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// On the Secret that has the copy, whose pods may have passwords in their environment. Its value is the UID of the replaced StatefulSet.
const LABEL: &str = "quorate.dev/replaces";
const KEY: &str = "statefulset";
/// The garbage collector frees the pods first, and may have to wait for a new leader of the controller managers.
const DELETED_WITHIN: Duration = Duration::from_secs(90);

/// Gives the release's StatefulSets among `wanted` the larger sizes that they ask for.
pub async fn grow_sets(
    context: &Context,
    client: &Client,
    release: &str,
    wanted: &[Value],
) -> Result<(), Problem> {
    let mut locator = Locator::default();
    for set in wanted.iter().filter(|it| it["kind"] == SET_KIND) {
        let Some(place) = locator.locate(client, set).await? else {
            continue;
        };
        let is_own = |live: &DynamicObject| {
            live.annotation(objects::RELEASE_NAME) == Some(release) && !live.is_terminating()
        };
        let Some(live) = place.find().await?.filter(is_own) else {
            continue;
        };
        let mut resizes = sizes::resizes(&live.data, set);
        resizes.retain(Resize::grows);
        if resizes.is_empty() {
            continue;
        }
        let copy = copy_of(&live, &resizes);
        ensure_replaceable(client, &live, &copy).await?;
        let all = claims::all(client).await?;
        for resize in &resizes {
            for claim in smaller_claims(&all, set, resize) {
                size::raise_request(client, ClaimRef::to(claim), resize.wanted_bytes()).await?;
            }
        }
        let secret = saved(live.uid_str(), &copy);
        in_system::<Secret>(client)
            .create_if_absent(&secret)
            .await?;
        finish(client, &secret).await??;
        context.say(format!("enlarged the claims of {}", place.name));
    }
    Ok(())
}

/// A copy that the API server refuses stays saved, because the add-ons may bring what corrects that.
pub async fn finish_interrupted(context: &Context, client: &Client) -> Result<(), Problem> {
    let labelled = ListParams::default().labels(LABEL);
    for secret in in_system::<Secret>(client).list_all(&labelled).await? {
        if let Err(refusal) = finish(client, &secret).await? {
            context.warn(refusal);
        }
    }
    Ok(())
}

/// The claims that have to grow. A template's claim that has no volume yet keeps its size, because Kubernetes does not let it change.
pub fn smaller_claims<'a>(
    all: &'a [PersistentVolumeClaim],
    object: &Value,
    resize: &Resize,
) -> Vec<&'a PersistentVolumeClaim> {
    let is_due = |claim: &&PersistentVolumeClaim| {
        resize.applies_to(claim, object)
            && (claims::is_bound(claim) || resize.template.is_none())
            && bytes(requested_size(claim)) < resize.wanted_bytes()
    };
    all.iter().filter(is_due).collect()
}

/// It is made from the live object, so it keeps the replicas and the pod template that others have set.
fn copy_of(live: &DynamicObject, resizes: &[Resize]) -> Value {
    let mut copy = json!({
        "apiVersion": "apps/v1",
        "kind": SET_KIND,
        "metadata": {
            "name": live.name(),
            "namespace": live.namespace_name(),
            "labels": live.labels(),
            "annotations": live.annotations(),
            "ownerReferences": live.owner_references(),
        },
        "spec": live.data["spec"],
    });
    for resize in resizes {
        if let Some(size) = copy.pointer_mut(&resize.pointer) {
            size.clone_from(&resize.wanted);
        }
    }
    copy
}

fn sets_beside(client: &Client, copy: &Value) -> Api<Slim<StatefulSet>> {
    Api::namespaced(client.clone(), objects::namespace(copy).unwrap_or_default())
}

fn refused(copy: &Value, cause: String) -> Problem {
    let [_, name] = objects::names(copy);
    let what = format!("{name} cannot be replaced by one with larger claims");
    Problem::new(Code::ManifestsRefused, what)
        .because(cause)
        .next("keep the previous size, and enlarge each claim: quorate volume grow CLAIM SIZE")
}

async fn ensure_replaceable(
    client: &Client,
    live: &DynamicObject,
    copy: &Value,
) -> Result<(), Problem> {
    if let Some(finalizer) = live.finalizers().first() {
        return Err(refused(copy, format!("it has the finalizer {finalizer}")));
    }
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    // The API server admits an object before it finds that the name is taken.
    let tried = sets_beside(client, copy).try_create(&dry_run, copy).await?;
    tried.map(drop).map_err(|cause| refused(copy, cause))
}

fn saved(uid: &str, copy: &Value) -> Secret {
    let mut secret = Secret {
        metadata: own_metadata(&format!("quorate-statefulset-{uid}")),
        data: Some([(KEY.to_owned(), ByteString(copy.to_string().into_bytes()))].into()),
        ..Secret::default()
    };
    secret.labels_mut().insert(LABEL.to_owned(), uid.to_owned());
    secret
}

/// Works however far the replacement has got. The inner error says that the copy is invalid or refused.
async fn finish(client: &Client, secret: &Secret) -> Result<Result<(), Problem>, Problem> {
    let text = secret.data.as_ref().and_then(|data| data.get(KEY));
    let copy = text.and_then(|text| serde_json::from_slice::<Value>(&text.0).ok());
    let copy = copy.unwrap_or_default();
    let Some(name) = copy["metadata"]["name"].as_str() else {
        let what = "the saved copy of a StatefulSet is invalid";
        let problem = Problem::new(Code::ClusterObject, what).at(secret.qualified_name());
        return Ok(Err(problem.next("delete that Secret")));
    };
    let sets = sets_beside(client, &copy);
    let began = Instant::now();
    while let Some(live) = sets.find(name).await?
        && secret.label(LABEL) == Some(live.uid_str())
    {
        if began.elapsed() > DELETED_WITHIN {
            return Err(Problem {
                what: format!("the StatefulSet {name} is still being replaced"),
                ..conflict(&sets.path(name))
            });
        }
        if !live.is_terminating() {
            let without_pods = DeleteParams {
                preconditions: live.if_same().preconditions,
                ..DeleteParams::orphan()
            };
            sets.delete_if_present(name, &without_pods).await?;
        }
        tokio::time::sleep(POLL).await;
    }
    if let Err(cause) = sets.try_create(&PostParams::default(), &copy).await? {
        return Ok(Err(refused(&copy, cause)));
    }
    let secrets = in_system::<Secret>(client);
    let params = DeleteParams::default();
    secrets.delete_if_present(secret.name(), &params).await?;
    Ok(Ok(()))
}
