//! Keeps the add-ons of `ingress: traefik` from overwriting a Traefik that someone else has installed.

use crate::kubernetes::prelude::*;
use k8s_openapi::api::networking::v1::IngressClass;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Resource;
use quorate_proto::entrances::TRAEFIK_CRDS;
use quorate_proto::v1::{Code, Manifest, Problem};
use std::fmt::Debug;

pub async fn ensure_only_one(client: &Client, manifests: &[Manifest]) -> Result<(), Problem> {
    // A user's own add-on may have the same name.
    let is_generated = |it: &Manifest| it.name == TRAEFIK_CRDS && it.yaml.contains("\"quorate\"");
    if manifests.iter().any(is_generated) {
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
