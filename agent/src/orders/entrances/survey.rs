//! Lists the hosts of the Ingresses that quorate's Traefik serves, and counts the ready pods of Services.

use crate::context::{Context, Done, Outcome};
use crate::kubernetes::prelude::*;
use crate::kubernetes::services::LOAD_BALANCERS;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::Endpoint;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::Ingress;
use quorate_proto::entrances::TRAEFIK;
use quorate_proto::v1::{EntranceSurvey, IngressHost, Problem};
use std::collections::BTreeSet;

const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const MAX_HOSTS: usize = 50;
const MAX_SERVICES: usize = 250;

pub async fn run(context: &Context) -> Done {
    let client = &client::admin(&context.paths)?;
    let ingresses = all_of::<Ingress>(client).await?;
    let mut survey = EntranceSurvey {
        hosts: hosts(&ingresses),
        ..EntranceSurvey::default()
    };
    let load_balancers = ListParams::default().fields(LOAD_BALANCERS);
    let services = Api::<Slim<Service>>::all(client.clone());
    let balanced = services
        .list_map(&load_balancers, |it| Some(it.qualified_name()))
        .await?;
    let behind_hosts = survey.hosts.iter().map(|host| host.service.clone());
    for service in BTreeSet::from_iter(behind_hosts.chain(balanced).take(MAX_SERVICES)) {
        let count = ready_pods(client, &service).await?;
        survey.ready_pods.insert(service, count);
    }
    Ok(Outcome::with(|result| {
        result.entrances = Some(survey.into())
    }))
}

/// Each host once, with its shortest path. A wildcard or a pattern names nothing that could be visited.
fn hosts(ingresses: &[Ingress]) -> Vec<IngressHost> {
    let mut hosts = Vec::new();
    // The Ingress of Traefik's startup probe is not for visitors.
    let is_internal = |it: &Ingress| it.namespace_name() == TRAEFIK && it.is_own();
    for ingress in ingresses.iter().filter(|it| !is_internal(it)) {
        let Some(spec) = &ingress.spec else { continue };
        let class = spec.ingress_class_name.as_deref();
        let class = class.or(ingress.annotation(CLASS_ANNOTATION));
        let rules = items(&spec.rules)
            .iter()
            .filter(|rule| !text(&rule.host).contains('*'));
        for rule in rules.filter(|_| class.is_none_or(|class| class == TRAEFIK)) {
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte);
            let paths = rule.http.iter().flat_map(|http| &http.paths);
            let paths = paths.filter(|it| text(&it.path).bytes().all(is_plain));
            hosts.extend(paths.map(|it| IngressHost {
                ingress: ingress.qualified_name(),
                host: text(&rule.host).to_owned(),
                path: text(&it.path).to_owned(),
                service: format!(
                    "{}/{}",
                    ingress.namespace_name(),
                    it.backend.service.as_ref().map_or("", |it| &it.name)
                ),
            }));
        }
    }
    hosts.sort_by_key(|it| (it.host.clone(), it.path.len()));
    hosts.dedup_by(|one, other| one.host == other.host);
    hosts.truncate(MAX_HOSTS);
    hosts
}

async fn ready_pods(client: &Client, service: &str) -> Result<u32, Problem> {
    let (namespace, name) = service.split_once('/').unwrap_or_default();
    let own = ListParams::default().labels(&format!("kubernetes.io/service-name={name}"));
    let slices = Api::<EndpointSlice>::namespaced(client.clone(), namespace)
        .list_all(&own)
        .await?;
    let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    // Kubernetes counts an unknown state as ready.
    let is_ready = |it: &&Endpoint| it.conditions.as_ref().and_then(|it| it.ready) != Some(false);
    let ready = endpoints.filter(is_ready).count();
    Ok(u32::try_from(ready).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::json;

    #[test]
    fn each_host_of_traefik_is_listed_with_its_shortest_plain_path() {
        let ingress = |class: Option<&str>, host: &str, path: &str| {
            let rule = json!({"host": host, "http": {"paths": [{"path": path}]}});
            testing::object::<Ingress>(
                json!({"spec": {"ingressClassName": class, "rules": [rule]}}),
            )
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
