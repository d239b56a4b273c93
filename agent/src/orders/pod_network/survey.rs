//! Chooses on each Ready node one pod that every other pod must be able to reach. A pod whose traffic may be restricted on purpose is
//! never chosen.

use crate::context::{Context, Done, Outcome};
use crate::kube::api::{Api, cached};
use crate::kube::objects::nodes::NODES;
use crate::kube::types::{ApiGroups, Node, Object, Pod};

use quorate_proto::v1::{NetworkNode, Problem};
use std::collections::BTreeSet;

const PODS: &str = "/api/v1/pods?fieldSelector=status.phase%3DRunning";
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

pub async fn run(context: &Context) -> Done {
    let mut api = Api::new(&context.paths)?;
    let restricted = restricted_namespaces(&mut api).await?;
    let nodes = api.list(&cached(NODES)).await?;
    let pods = api.list(&cached(PODS)).await?;
    let mut outcome = Outcome::done();
    outcome.result.network_nodes = choose(&nodes, &pods, &restricted);
    Ok(outcome)
}

async fn restricted_namespaces(api: &mut Api) -> Result<BTreeSet<String>, Problem> {
    let discovery: ApiGroups = api.get_or_empty("/apis").await?;
    let mut restricted = BTreeSet::new();
    for group in discovery.groups {
        let known = POLICIES.iter().filter(|it| group.name == it.0);
        for resource in known.flat_map(|it| it.1) {
            for version in &group.versions {
                let path = format!("/apis/{}/{resource}", version.group_version);
                match api.list::<Object>(&cached(&path)).await {
                    Ok(policies) => {
                        restricted.extend(policies.into_iter().map(|it| it.metadata.namespace))
                    }
                    // An aggregated API may be down, and its policies still apply.
                    Err(_) => restricted.extend([EVERYWHERE.to_owned()]),
                }
            }
        }
    }
    Ok(restricted)
}

fn choose(nodes: &[Node], pods: &[Pod], restricted: &BTreeSet<String>) -> Vec<NetworkNode> {
    let is_open = |pod: &&Pod| {
        let scopes = [EVERYWHERE, &pod.metadata.namespace];
        !scopes.iter().any(|it| restricted.contains(*it)) && has_plain_network(pod)
    };
    let node = |node: &Node| {
        let name = node.metadata.name.as_str();
        let own = || pods.iter().filter(|it| it.spec.node_name == name);
        // The oldest pod is the least likely to end in the next seconds.
        let pod = own()
            .filter(is_open)
            .min_by_key(|it| it.metadata.creation_timestamp);
        NetworkNode {
            name: name.to_owned(),
            pod_address: pod.map(|it| it.status.pod_ip.clone()).unwrap_or_default(),
            kube_proxy: own().any(|it| it.metadata.labels.text("k8s-app") == "kube-proxy"),
        }
    };
    nodes.iter().filter(|it| it.is_ready()).map(node).collect()
}

/// False for a pod that may have its own network stack or packet filter, as a virtual machine, a VPN client or a sidecar proxy has.
fn has_plain_network(pod: &Pod) -> bool {
    let (metadata, spec) = (&pod.metadata, &pod.spec);
    let containers = spec.containers.iter().chain(&spec.init_containers);
    let may_filter = containers.map(|it| &it.security_context).any(|it| {
        let mut added = it.capabilities.add.iter();
        it.privileged || added.any(|it| it.ends_with("NET_ADMIN") || it == "ALL")
    });
    let mut keys = metadata
        .labels
        .0
        .keys()
        .chain(metadata.annotations.0.keys());
    let is_special = keys.any(|key| {
        ["istio.io/", "linkerd.io/", "kubevirt.io", "default-network"]
            .iter()
            .any(|it| key.contains(it))
    });
    !spec.host_network
        && spec.runtime_class_name.is_none()
        && !metadata.is_terminating()
        && !pod.status.pod_ip.is_empty()
        && !may_filter
        && !is_special
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::testing::FakeApi;
    use crate::testing::context::{FakeArtifacts, context_under};
    use serde_json::Value;
    use serde_json::json;

    #[tokio::test]
    async fn only_pods_that_nothing_restricts_are_chosen() {
        let api = FakeApi::start().await;
        let (context, _) = context_under(api.paths.clone(), FakeArtifacts::of(&[]));
        let node = |name, ready| json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        api.put(
            "/api/v1/nodes",
            json!({"items": [node("n1", "True"), node("n2", "Unknown")]}),
        );
        let pod = |namespace, address, mut spec: Value| {
            spec["nodeName"] = json!("n1");
            json!({"metadata": {"namespace": namespace}, "spec": spec, "status": {"podIP": address}})
        };
        let vpn =
            json!({"containers": [{"securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}}]});
        api.put(
            PODS,
            json!({"items": [
                pod("a", "10.0.0.1", json!({"hostNetwork": true})),
                pod("a", "10.244.0.2", json!({"runtimeClassName": "kata"})),
                pod("a", "10.244.0.3", vpn),
                pod("a", "10.244.0.4", json!({})),
                pod("b", "10.244.0.5", json!({})),
            ]}),
        );
        let group =
            |name| json!({"name": name, "versions": [{"groupVersion": format!("{name}/v1")}]});
        api.put(
            "/apis",
            json!({"groups": [group("networking.k8s.io"), group("crd.projectcalico.org")]}),
        );
        for (policies, namespace, expected) in [
            (
                "networking.k8s.io/v1/networkpolicies",
                json!("c"),
                "10.244.0.4",
            ),
            (
                "networking.k8s.io/v1/networkpolicies",
                json!("a"),
                "10.244.0.5",
            ),
            (
                "crd.projectcalico.org/v1/globalnetworkpolicies",
                Value::Null,
                "",
            ),
        ] {
            api.put(
                &format!("/apis/{policies}"),
                json!({"items": [{"metadata": {"namespace": namespace}}]}),
            );
            let nodes = run(&context).await.unwrap().result.network_nodes;
            let chosen = Vec::from_iter(
                nodes
                    .iter()
                    .map(|it| (it.name.as_str(), it.pod_address.as_str())),
            );
            assert_eq!(chosen, [("n1", expected)]);
        }
    }
}
