//! Puts the trial's pod through admission, and chooses a namespace in which it takes no quota and meets no network policy.

use super::jobs::{NAMESPACES, jobs_in, pods_in};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Pod, ResourceQuota};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use quorate_proto::check::{fatal, inconclusive, ok, untried};
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const NAME: CheckName = CheckName::PodAdmission;
/// The API groups of Kubernetes' own network policies and those of pod networks and service meshes, with their resources.
const POLICIES: [(&str, &[&str]); 8] = [
    ("networking.k8s.io", &["networkpolicies"]),
    (
        "policy.networking.k8s.io",
        &[
            "adminnetworkpolicies",
            "baselineadminnetworkpolicies",
            "clusternetworkpolicies",
        ],
    ),
    (
        "crd.projectcalico.org",
        &["networkpolicies", "globalnetworkpolicies"],
    ),
    (
        "projectcalico.org",
        &["networkpolicies", "globalnetworkpolicies"],
    ),
    (
        "cilium.io",
        &["ciliumnetworkpolicies", "ciliumclusterwidenetworkpolicies"],
    ),
    (
        "crd.antrea.io",
        &["networkpolicies", "clusternetworkpolicies"],
    ),
    // Each subnet can be private.
    ("kubeovn.io", &["subnets"]),
    (
        "security.istio.io",
        &["authorizationpolicies", "peerauthentications"],
    ),
];
/// Stands for the namespace of a policy that applies to the whole cluster.
const EVERYWHERE: &str = "";

pub struct Place {
    pub namespace: &'static str,
    /// What admission gives the pod.
    pub priority: i32,
    pub is_restricted: bool,
}

/// A policy that refuses this pod may admit the user's, so only an admission that cannot decide is a fault.
pub async fn choose(client: &Client, job: &Value) -> Result<(Finding, Option<Place>), Problem> {
    let restricted = restricted_namespaces(client).await?;
    let mut places = Vec::new();
    let mut obstacles = Vec::new();
    let mut admits_users = false;
    for namespace in NAMESPACES {
        let pod = match admit(client, namespace, job).await {
            Ok(Ok(pod)) => pod.spec.unwrap_or_default(),
            Ok(Err(refusal)) => {
                obstacles.push(format!("in {namespace}, {refusal}"));
                continue;
            }
            Err(error) if error.code == Code::ApiRefused => {
                let problem = Problem::new(Code::PodRefused, format!("new pods or Jobs are not admitted in the namespace {namespace}"))
                    .because(error.what)
                    .next("if a webhook is named, bring its server back or delete it: kubectl get validatingwebhookconfigurations,mutatingwebhookconfigurations");
                return Ok((fatal(NAME, problem), None));
            }
            Err(error) => return Err(error),
        };
        // Most policies exempt kube-system.
        admits_users |= namespace != "kube-system";
        let quotas = Api::<Slim<ResourceQuota>>::namespaced(client.clone(), namespace);
        if !quotas.list_cached(&everything()).await?.is_empty() {
            obstacles.push(format!("{namespace} has a ResourceQuota"));
        } else if pod.containers.len() + items(&pod.init_containers).len() > 1
            || pod.runtime_class_name.is_some()
        {
            obstacles.push(format!("{namespace} adds a sidecar or a RuntimeClass"));
        } else {
            let is_restricted = restricted.contains(namespace) || restricted.contains(EVERYWHERE);
            places.push(Place {
                namespace,
                priority: pod.priority.unwrap_or_default(),
                is_restricted,
            });
            if !is_restricted {
                break;
            }
        }
    }
    let place = places.into_iter().min_by_key(|place| place.is_restricted);
    let finding = match place.as_ref().filter(|_| admits_users) {
        Some(place) => {
            obstacles.insert(0, format!("a new pod is admitted in {}", place.namespace));
            ok(NAME, obstacles.join("; "))
        }
        None if admits_users => untried(NAME, "", obstacles.join("; ")),
        None => inconclusive(NAME, "", obstacles.join("; ")),
    };
    Ok((finding, place))
}

/// The pod as admission would change it, or the refusal of the pod or its Job.
async fn admit(
    client: &Client,
    namespace: &str,
    job: &Value,
) -> Result<Result<Pod, String>, Problem> {
    let (mut job, mut pod) = (job.clone(), job["spec"]["template"].clone());
    // A repeated order finds the real name taken.
    for object in [&mut job, &mut pod] {
        object["metadata"]["name"] = json!(format!("quorate-check-{:x}", rand::random::<u64>()));
    }
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let pod = pods_in(client, namespace)
        .try_create(&dry_run, &pod)
        .await?;
    let job = jobs_in(client, namespace)
        .try_create(&dry_run, &job)
        .await?;
    Ok(pod.and_then(|pod| job.and(pod.ok_or_else(|| "the pod's name is taken".to_owned()))))
}

async fn restricted_namespaces(client: &Client) -> Result<BTreeSet<String>, Problem> {
    let discovery = client.list_api_groups().await.map_err(client::problem)?;
    let mut restricted = BTreeSet::new();
    for group in discovery.groups {
        let known = POLICIES.iter().filter(|it| group.name == it.0);
        for resource in known.flat_map(|it| it.1) {
            for version in &group.versions {
                let kind = GroupVersionKind::gvk(&group.name, &version.version, "");
                let resource = ApiResource::from_gvk_with_plural(&kind, resource);
                let policies = Api::<Slim<DynamicObject>>::all_with(client.clone(), &resource);
                match policies.list_if_served(&everything()).await {
                    Ok(all) => {
                        restricted.extend(all.iter().map(|it| it.namespace_name().to_owned()))
                    }
                    // An aggregated API may be down, and its policies still apply.
                    Err(_) => restricted.extend([EVERYWHERE.to_owned()]),
                }
            }
        }
    }
    Ok(restricted)
}
