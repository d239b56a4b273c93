//! Keeps the add-ons of `ingress: traefik` from overwriting a Traefik that someone else has installed, and from holding up the others.

use crate::kubernetes::health::pod::{PodHealth, START_SECONDS, State};
use crate::kubernetes::health::workload::Rollout;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::networking::v1::IngressClass;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Resource;
use quorate_proto::entrances::TRAEFIK_CRDS;
use quorate_proto::v1::{Code, Manifest, Problem};
use std::fmt::Debug;

pub fn is_among(manifests: &[Manifest]) -> bool {
    // A user's own add-on may have the same name.
    let is_generated = |it: &Manifest| it.name == TRAEFIK_CRDS && it.yaml.contains("\"quorate\"");
    manifests.iter().any(is_generated)
}

/// Whether the apply goes on without Traefik, because each of its unready pods has no node or a `lost` one.
///
/// A changed Traefik must have a pod that serves, and its pending pods get the time in which an old one may stop and make room.
pub fn is_excused(rollout: &Rollout, lost: &[&str], is_changed: bool) -> bool {
    let lacks_node = |pod: &&PodHealth| {
        let has_waited = !is_changed || pod.age >= START_SECONDS;
        let is_pending = matches!(pod.state, State::Unschedulable(_));
        (is_pending && has_waited) || lost.contains(&pod.node.as_str())
    };
    let (stuck, others): (Vec<&PodHealth>, Vec<&PodHealth>) =
        rollout.pods.iter().partition(lacks_node);
    let has_begun = rollout.newest > 0;
    has_begun
        && !stuck.is_empty()
        && others.iter().all(|pod| pod.state == State::Ready)
        && (!is_changed || !others.is_empty())
}

pub async fn ensure_only_one(client: &Client, manifests: &[Manifest]) -> Result<(), Problem> {
    if is_among(manifests) {
        ensure_own::<IngressClass>(client, "traefik").await?;
        ensure_own::<CustomResourceDefinition>(client, "ingressroutes.traefik.io").await?;
    }
    Ok(())
}

async fn ensure_own<K>(client: &Client, name: &str) -> Result<(), Problem>
where
    K: Resource<DynamicType = ()> + Clone + Debug,
{
    let api = Api::<Slim<K>>::all(client.clone());
    if api.find(name).await?.is_none_or(|object| object.is_own()) {
        return Ok(());
    }
    let what = "the cluster has a Traefik that quorate has not installed";
    Err(Problem::new(Code::TraefikExists, what)
        .at(api.path(name))
        .next("remove `ingress` from the cluster file; with loadBalancer.services, your Traefik's Service gets its ports"))
}
