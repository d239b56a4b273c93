//! Chooses on each Ready node one pod that every other pod must be able to reach. A pod whose traffic may be restricted on purpose is
//! never chosen.

use crate::context::{Context, Done, Outcome};
use crate::json::array;
use crate::kube::api::{Api, cached};
use crate::kube::objects::is_ready;
use quorate_proto::v1::{NetworkNode, Problem};
use serde_json::Value;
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
    let nodes = api.get(&cached("/api/v1/nodes")).await?.unwrap_or_default();
    let pods = api.get(&cached(PODS)).await?.unwrap_or_default();
    let mut outcome = Outcome::done();
    outcome.result.network_nodes =
        choose(array(&nodes["items"]), array(&pods["items"]), &restricted);
    Ok(outcome)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

async fn restricted_namespaces(api: &mut Api) -> Result<BTreeSet<String>, Problem> {
    let groups = api.get("/apis").await?.unwrap_or_default();
    let mut restricted = BTreeSet::new();
    for group in array(&groups["groups"]) {
        let known = POLICIES.iter().filter(|it| group["name"] == it.0);
        for resource in known.flat_map(|it| it.1) {
            for version in array(&group["versions"]) {
                let path = format!("/apis/{}/{resource}", text(&version["groupVersion"]));
                match api.get(&cached(&path)).await {
                    Ok(list) => {
                        let list = list.unwrap_or_default();
                        let policies = array(&list["items"]).iter();
                        restricted.extend(
                            policies.map(|it| text(&it["metadata"]["namespace"]).to_owned()),
                        );
                    }
                    // An aggregated API may be down, and its policies still apply.
                    Err(_) => restricted.extend([EVERYWHERE.to_owned()]),
                }
            }
        }
    }
    Ok(restricted)
}

fn choose(nodes: &[Value], pods: &[Value], restricted: &BTreeSet<String>) -> Vec<NetworkNode> {
    let is_open = |pod: &&Value| {
        let scopes = [EVERYWHERE, text(&pod["metadata"]["namespace"])];
        !scopes.iter().any(|it| restricted.contains(*it)) && has_plain_network(pod)
    };
    let node = |node: &Value| {
        let name = text(&node["metadata"]["name"]);
        let own = || pods.iter().filter(|it| it["spec"]["nodeName"] == name);
        // The oldest pod is the least likely to end in the next seconds.
        let pod = own()
            .filter(is_open)
            .min_by_key(|it| text(&it["metadata"]["creationTimestamp"]));
        NetworkNode {
            name: name.to_owned(),
            pod_address: pod.map_or("", |it| text(&it["status"]["podIP"])).to_owned(),
            kube_proxy: own().any(|it| it["metadata"]["labels"]["k8s-app"] == "kube-proxy"),
        }
    };
    nodes.iter().filter(|it| is_ready(it)).map(node).collect()
}

/// False for a pod that may have its own network stack or packet filter, as a virtual machine, a VPN client or a sidecar proxy has.
fn has_plain_network(pod: &Value) -> bool {
    let (metadata, spec) = (&pod["metadata"], &pod["spec"]);
    let mut containers = array(&spec["containers"])
        .iter()
        .chain(array(&spec["initContainers"]));
    let may_filter = containers.any(|it| {
        let added = array(&it["securityContext"]["capabilities"]["add"]);
        it["securityContext"]["privileged"] == true
            || added
                .iter()
                .any(|it| text(it).ends_with("NET_ADMIN") || it == "ALL")
    });
    let mut keys = ["labels", "annotations"]
        .iter()
        .filter_map(|it| metadata[it].as_object())
        .flat_map(|it| it.keys());
    let is_special = keys.any(|key| {
        ["istio.io/", "linkerd.io/", "kubevirt.io", "default-network"]
            .iter()
            .any(|it| key.contains(it))
    });
    spec["hostNetwork"] != true
        && spec["runtimeClassName"].is_null()
        && metadata["deletionTimestamp"].is_null()
        && pod["status"]["podIP"].is_string()
        && !may_filter
        && !is_special
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::testing::FakeApi;
    use crate::testing::context::{FakeArtifacts, context_under};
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
