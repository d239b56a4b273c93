//! Lists the hosts of the Ingresses that quorate's Traefik serves, and counts the ready pods of Services.

use crate::context::{Context, Done, Outcome};
use crate::json::lenient_structs;
use crate::kubernetes::api::{Api, percent_encode};
use crate::kubernetes::services::{LOAD_BALANCERS, is_ours};
use crate::kubernetes::types::{EndpointSlice, Metadata, Object};
use quorate_proto::entrances::TRAEFIK;
use quorate_proto::v1::{EntranceSurvey, IngressHost, Problem};
use std::collections::BTreeSet;

const INGRESSES: &str = "/apis/networking.k8s.io/v1/ingresses";
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const MAX_HOSTS: usize = 50;
const MAX_SERVICES: usize = 250;

lenient_structs! {
    struct Ingress { metadata: Metadata, spec: IngressSpec }
    struct IngressSpec { ingress_class_name: Option<String>, rules: Vec<Rule> }
    struct Rule { host: String, http: Paths }
    struct Paths { paths: Vec<RulePath> }
    struct RulePath { path: String, backend: RuleBackend }
    struct RuleBackend { service: NamedService }
    struct NamedService { name: String }
}

pub async fn run(context: &Context) -> Done {
    let mut api = Api::new(&context.paths)?;
    let mut survey = EntranceSurvey {
        hosts: hosts(&api.list(INGRESSES).await?),
        ..EntranceSurvey::default()
    };
    let balanced = api.list::<Object>(LOAD_BALANCERS).await?.into_iter();
    let balanced = balanced.map(|service| qualified(&service.metadata, &service.metadata.name));
    let behind_hosts = survey.hosts.iter().map(|host| host.service.clone());
    for service in BTreeSet::from_iter(behind_hosts.chain(balanced).take(MAX_SERVICES)) {
        let count = ready_pods(&mut api, &service).await?;
        survey.ready_pods.insert(service, count);
    }
    Ok(Outcome::with(|result| {
        result.entrances = Some(survey.into())
    }))
}

fn qualified(owner: &Metadata, name: &str) -> String {
    format!("{}/{name}", owner.namespace)
}

/// Each host once, with its shortest path. A wildcard or a pattern names nothing that could be visited.
fn hosts(ingresses: &[Ingress]) -> Vec<IngressHost> {
    let mut hosts = Vec::new();
    // The Ingress of Traefik's startup probe is not for visitors.
    let is_internal = |it: &Ingress| it.metadata.namespace == TRAEFIK && is_ours(&it.metadata);
    for Ingress { metadata, spec } in ingresses.iter().filter(|it| !is_internal(it)) {
        let class = spec.ingress_class_name.as_deref();
        let class = class.or(metadata.annotations.get(CLASS_ANNOTATION));
        let rules = spec.rules.iter().filter(|rule| !rule.host.contains('*'));
        for rule in rules.filter(|_| class.is_none_or(|class| class == TRAEFIK)) {
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte);
            let paths = rule.http.paths.iter();
            let paths = paths.filter(|it| it.path.bytes().all(is_plain));
            hosts.extend(paths.map(|it| IngressHost {
                ingress: qualified(metadata, &metadata.name),
                host: rule.host.clone(),
                path: it.path.clone(),
                service: qualified(metadata, &it.backend.service.name),
            }));
        }
    }
    hosts.sort_by_key(|it| (it.host.clone(), it.path.len()));
    hosts.dedup_by(|one, other| one.host == other.host);
    hosts.truncate(MAX_HOSTS);
    hosts
}

async fn ready_pods(api: &mut Api, service: &str) -> Result<u32, Problem> {
    let (namespace, name) = service.split_once('/').unwrap_or_default();
    let selector = percent_encode(&format!("kubernetes.io/service-name={name}"));
    let path = format!(
        "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector={selector}"
    );
    let slices = api.list::<EndpointSlice>(&path).await?;
    let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    let ready = endpoints.filter(|endpoint| endpoint.is_ready()).count();
    Ok(u32::try_from(ready).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_host_of_traefik_is_listed_with_its_shortest_plain_path() {
        let ingress = |class: Option<&str>, host: &str, path: &str| {
            let rule = json!({"host": host, "http": {"paths": [{"path": path}]}});
            Ingress::from(json!({"spec": {"ingressClassName": class, "rules": [rule]}}))
        };
        let found = hosts(&[
            ingress(None, "a.test", "/api"),
            ingress(Some(TRAEFIK), "a.test", "/"),
            ingress(Some("nginx"), "b.test", "/"),
            ingress(None, "*.c.test", "/"),
            ingress(None, "d.test", "/(.*)"),
            ingress(None, "", "/any"),
        ]);
        let found = Vec::from_iter(found.iter().map(|it| format!("{}{}", it.host, it.path)));
        assert_eq!(found, ["/any", "a.test/"]);
    }
}
