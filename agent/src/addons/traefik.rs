//! Keeps the add-ons of `ingress: traefik` from overwriting a Traefik that someone else has installed.

use crate::kubernetes::api::Api;
use crate::kubernetes::services::is_ours;
use crate::kubernetes::types::Object;
use quorate_proto::entrances::TRAEFIK_CRDS;
use quorate_proto::v1::{Code, Manifest, Problem};

const SIGNS: [&str; 2] = [
    "/apis/networking.k8s.io/v1/ingressclasses/traefik",
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ingressroutes.traefik.io",
];

pub async fn ensure_only_one(api: &mut Api, manifests: &[Manifest]) -> Result<(), Problem> {
    // A user's own add-on may have the same name.
    let is_generated = |it: &Manifest| it.name == TRAEFIK_CRDS && it.yaml.contains("\"quorate\"");
    for path in SIGNS.iter().filter(|_| manifests.iter().any(is_generated)) {
        let found = api.get::<Object>(path).await?;
        if found.is_some_and(|object| !is_ours(&object.metadata)) {
            let what = "the cluster has a Traefik that quorate has not installed";
            return Err(Problem::new(Code::TraefikExists, what)
                .at(*path)
                .next("remove `ingress` from the cluster file; with loadBalancer.services, your Traefik's Service gets its ports"));
        }
    }
    Ok(())
}
