//! Lists the hosts of the Ingresses that quorate's Traefik serves and their missing Secrets, and counts the ready pods of Services.

use crate::context::{Context, Done, Outcome};
use crate::kubernetes::calls::joined;
use crate::kubernetes::prelude::*;
use crate::kubernetes::services::LOAD_BALANCERS;
use k8s_openapi::api::core::v1::{Secret, Service};
use k8s_openapi::api::discovery::v1::Endpoint;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::{Ingress, IngressSpec};
use quorate_proto::entrances::TRAEFIK;
use quorate_proto::v1::{EntranceSurvey, IngressHost, MissingSecret, Problem};
use std::collections::{BTreeMap, BTreeSet};

const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const SERVICE_LABEL: &str = "kubernetes.io/service-name";
/// This is more than the coordinator tries, so that it can tell when it leaves some out.
const MAX_HOSTS: usize = 600;
/// The LoadBalancer Services whose pods are counted.
const MAX_SERVICES: usize = 250;
/// Each may become a finding. All Secrets are looked for, so an empty list means that none is missing.
const MAX_MISSING_SECRETS: usize = 500;

pub async fn run(context: &Context) -> Done {
    let client = &client::admin(&context.paths)?;
    let ingresses = all_of::<Ingress>(client).await?;
    let mut survey = EntranceSurvey {
        hosts: hosts(&ingresses),
        missing_secrets: missing_secrets(client, &ingresses).await?,
        ..EntranceSurvey::default()
    };
    let load_balancers = ListParams::default().fields(LOAD_BALANCERS);
    let services = Api::<Slim<Service>>::all(client.clone());
    let balanced = services
        .list_map(&load_balancers, |it| Some(it.qualified_name()))
        .await?;
    let behind_hosts = survey.hosts.iter().map(|host| host.service.clone());
    let wanted = BTreeSet::from_iter(balanced.into_iter().take(MAX_SERVICES).chain(behind_hosts));
    let counts = ready_pods(client, &wanted).await?;
    survey.ready_pods.extend(counts);
    Ok(Outcome::with(|result| {
        result.entrances = Some(survey.into())
    }))
}

/// The Ingresses that Traefik serves to visitors. That of its startup probe is not among them.
fn served(ingresses: &[Ingress]) -> impl Iterator<Item = (&Ingress, &IngressSpec)> {
    ingresses.iter().filter_map(|ingress| {
        let spec = ingress.spec.as_ref()?;
        let class = spec.ingress_class_name.as_deref();
        let class = class.or(ingress.annotation(CLASS_ANNOTATION));
        let is_internal = ingress.namespace_name() == TRAEFIK && ingress.is_own();
        (!is_internal && class.is_none_or(|class| class == TRAEFIK)).then_some((ingress, spec))
    })
}

/// Each TLS Secret once for each Ingress. An entry without a name asks for the default certificate.
fn named_secrets(ingresses: &[Ingress]) -> Vec<(&Ingress, &str)> {
    let mut named = Vec::new();
    for (ingress, spec) in served(ingresses) {
        let names = items(&spec.tls).iter().map(|it| text(&it.secret_name));
        let names = BTreeSet::from_iter(names.filter(|name| !name.is_empty()));
        named.extend(names.into_iter().map(|name| (ingress, name)));
    }
    named
}

async fn missing_secrets(
    client: &Client,
    ingresses: &[Ingress],
) -> Result<Vec<MissingSecret>, Problem> {
    let named = named_secrets(ingresses);
    let namespaces = BTreeSet::from_iter(named.iter().map(|it| it.0.namespace_name()));
    let lists = Vec::from_iter(namespaces.into_iter().map(|it| secrets_in(client, it)));
    let present = BTreeSet::from_iter(joined(lists).await?);
    let mut missing = Vec::new();
    for (ingress, name) in named {
        if !present.contains(&format!("{}/{name}", ingress.namespace_name())) {
            missing.push(MissingSecret {
                ingress: ingress.qualified_name(),
                secret: name.to_owned(),
            });
        }
    }
    missing.truncate(MAX_MISSING_SECRETS);
    Ok(missing)
}

async fn secrets_in(client: &Client, namespace: &str) -> Result<Vec<String>, Problem> {
    let secrets = Api::<Slim<Secret>>::namespaced(client.clone(), namespace);
    let params = in_small_pages();
    secrets
        .list_map(&params, |it| Some(it.qualified_name()))
        .await
}

/// Each host once, with its shortest path. A wildcard or a pattern names nothing that could be visited.
fn hosts(ingresses: &[Ingress]) -> Vec<IngressHost> {
    let mut hosts = Vec::new();
    for (ingress, spec) in served(ingresses) {
        let rules = items(&spec.rules)
            .iter()
            .filter(|rule| !text(&rule.host).contains('*'));
        for rule in rules {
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

/// Lists each namespace once, because the API server reads all of its slices to select those of one Service.
async fn ready_pods(
    client: &Client,
    services: &BTreeSet<String>,
) -> Result<BTreeMap<String, u32>, Problem> {
    let mut counts = BTreeMap::from_iter(services.iter().map(|it| (it.clone(), 0_u32)));
    let namespaces =
        BTreeSet::from_iter(services.iter().filter_map(|it| Some(it.split_once('/')?.0)));
    let lists = Vec::from_iter(namespaces.into_iter().map(|it| slices_in(client, it)));
    for (service, ready) in joined(lists).await? {
        if let Some(count) = counts.get_mut(&service) {
            *count = count.saturating_add(ready);
        }
    }
    Ok(counts)
}

async fn slices_in(client: &Client, namespace: &str) -> Result<Vec<(String, u32)>, Problem> {
    let slices = Api::<EndpointSlice>::namespaced(client.clone(), namespace);
    let params = in_small_pages();
    slices.list_map(&params, |it| ready_in(&it)).await
}

/// The slice's Service, and how many of its endpoints are ready.
fn ready_in(slice: &EndpointSlice) -> Option<(String, u32)> {
    let service = format!("{}/{}", slice.namespace_name(), slice.label(SERVICE_LABEL)?);
    // Kubernetes counts an unknown state as ready.
    let is_ready = |it: &&Endpoint| it.conditions.as_ref().and_then(|it| it.ready) != Some(false);
    let ready = slice.endpoints.iter().filter(is_ready).count();
    Some((service, u32::try_from(ready).unwrap_or(u32::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::json;

    #[tokio::test]
    async fn the_secrets_of_a_namespace_are_read_as_one_list() {
        let api = testing::FakeApi::start().await;
        let secrets = json!({"items": [{"metadata": {"namespace": "a", "name": "own"}}]});
        api.put("/api/v1/namespaces/a/secrets", secrets);
        let named = [("a", "own"), ("a", "../own"), ("b", "own")];
        let ingresses = named.map(|(namespace, secret)| {
            let metadata = json!({"namespace": namespace, "name": "web"});
            let spec = json!({"tls": [{"secretName": secret}]});
            testing::object::<Ingress>(json!({"metadata": metadata, "spec": spec}))
        });
        let missing = missing_secrets(&api.kube(), &ingresses).await.unwrap();
        let missing = Vec::from_iter(missing.iter().map(|it| (&*it.ingress, &*it.secret)));
        assert_eq!(missing, [("a/web", "../own"), ("b/web", "own")]);
    }

    #[tokio::test]
    async fn only_the_secrets_that_are_missing_count_towards_the_limit() {
        let api = testing::FakeApi::start().await;
        let names = Vec::from_iter((0..=MAX_MISSING_SECRETS).map(|it| format!("s{it:04}")));
        let (last, present) = names.split_last().unwrap();
        let secret = |name: &String| json!({"metadata": {"namespace": "a", "name": name}});
        let secrets = Vec::from_iter(present.iter().map(secret));
        api.put("/api/v1/namespaces/a/secrets", json!({"items": secrets}));
        let tls = Vec::from_iter(names.iter().map(|name| json!({"secretName": name})));
        let ingresses = ["a", "b"].map(|namespace| {
            let metadata = json!({"namespace": namespace, "name": "web"});
            testing::object::<Ingress>(json!({"metadata": metadata, "spec": {"tls": tls}}))
        });
        let missing = missing_secrets(&api.kube(), &ingresses).await.unwrap();
        assert_eq!(missing[0].ingress, "a/web");
        assert_eq!(&missing[0].secret, last);
        assert_eq!(missing.len(), MAX_MISSING_SECRETS);
    }

    #[tokio::test]
    async fn the_pods_of_a_namespace_are_counted_from_one_list() {
        let api = testing::FakeApi::start().await;
        let slice = |service: &str, ready: Option<bool>| {
            let metadata = json!({"namespace": "a", "labels": {SERVICE_LABEL: service}});
            let endpoint = json!({"addresses": ["10.244.0.2"], "conditions": {"ready": ready}});
            json!({"metadata": metadata, "addressType": "IPv4", "endpoints": [endpoint]})
        };
        let slices = [
            slice("web", Some(true)),
            slice("web", None),
            slice("db", Some(false)),
            slice("other", Some(true)),
        ];
        let path = "/apis/discovery.k8s.io/v1/namespaces/a/endpointslices";
        api.put(path, json!({"items": slices}));
        let services = BTreeSet::from(["a/db", "a/web", "b/web"].map(String::from));
        let counts = ready_pods(&api.kube(), &services).await.unwrap();
        let counts = Vec::from_iter(counts.iter().map(|(name, count)| (name.as_str(), *count)));
        assert_eq!(counts, [("a/db", 0), ("a/web", 2), ("b/web", 0)]);
    }

    #[test]
    fn only_the_secrets_that_traefik_would_load_are_looked_for() {
        let ingress = |class: &str, secret: &str| {
            let tls =
                json!([{"secretName": secret}, {"secretName": secret}, {"hosts": ["a.test"]}]);
            testing::object::<Ingress>(json!({"spec": {"ingressClassName": class, "tls": tls}}))
        };
        let ingresses = [ingress(TRAEFIK, "own"), ingress("nginx", "other")];
        let names = Vec::from_iter(named_secrets(&ingresses).into_iter().map(|it| it.1));
        assert_eq!(names, ["own"]);
    }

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
