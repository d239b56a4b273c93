//! Warns if a network add-on's manifest has a pod subnet that differs from the cluster's. Pods would then get no network, or get addresses
//! that kube-proxy treats as external.

use super::subnets;
use quorate_proto::v1::Manifest;
use serde_json::Value;

/// Environment variables of Calico, Canal and Weave Net.
const VARIABLES: [&str; 3] = [
    "CALICO_IPV4POOL_CIDR",
    "CALICO_IPV6POOL_CIDR",
    "IPALLOC_RANGE",
];
/// Only documents that contain one of these words are parsed, because CRDs can make up megabytes of a manifest.
const HINTS: [&str; 6] = [
    "net-conf.json",
    "ipPools",
    "IPPool",
    "cluster-pool",
    "POOL_CIDR",
    "IPALLOC_RANGE",
];

pub fn warnings(manifests: &[Manifest], pod_subnet: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    for manifest in manifests {
        let texts = manifest.yaml.split("\n---");
        let texts = texts.filter(|text| HINTS.iter().any(|hint| text.contains(hint)));
        for object in texts.filter_map(|text| serde_saphyr::from_str::<Value>(text).ok()) {
            let items = object["items"].as_array().into_iter().flatten();
            for object in items.chain([&object]) {
                let harm = match object["data"]["net-conf.json"].is_string() {
                    true => "pod networking will not work",
                    false => {
                        "pods may get addresses that kube-proxy treats as external and masquerades"
                    }
                };
                let differing = differing(object, pod_subnet).into_iter();
                warnings.extend(differing.map(|subnet| {
                    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                    format!(
                        "the add-on {} ({} {}) uses the pod subnet {subnet}, but kubernetes.podSubnet is {pod_subnet}; make them the same, or \
                         {harm}",
                        manifest.name,
                        text(&object["kind"]),
                        text(&object["metadata"]["name"]),
                    )
                }));
            }
        }
    }
    warnings
}

fn differing(object: &Value, pod_subnet: &str) -> Vec<String> {
    let strings = |values: Vec<&Value>| -> Vec<String> {
        let texts = values.into_iter().filter_map(Value::as_str);
        let words = texts.flat_map(|text| text.split([' ', ',']));
        let words = words.filter(|word| subnets::is_subnets(word));
        words.map(str::to_owned).collect()
    };
    let (data, spec) = (&object["data"], &object["spec"]);
    // Flannel uses the subnets that Kubernetes gives to nodes, so its network has to contain the pod subnet.
    let flannel = data["net-conf.json"].as_str().unwrap_or_default();
    let flannel: Value = serde_json::from_str(flannel).unwrap_or_default();
    let mut networks = strings(vec![&flannel["Network"], &flannel["IPv6Network"]]);
    networks.retain(|network| {
        !pod_subnet
            .split(',')
            .any(|it| subnets::contains(network, it))
    });

    // The others allocate from pools of their own, which have to lie within the pod subnet.
    let mut pools: Vec<&Value> = list(&spec["calicoNetwork"]["ipPools"])
        .chain((object["kind"] == "IPPool").then_some(spec))
        .filter(|pool| pool["disabled"] != true)
        .map(|pool| &pool["cidr"])
        .collect();
    pools.extend([
        &data["cluster-pool-ipv4-cidr"],
        &data["cluster-pool-ipv6-cidr"],
    ]);
    let containers = list(&spec["template"]["spec"]["containers"]);
    let variables = containers.flat_map(|container| list(&container["env"]));
    let variables = variables.filter(|it| VARIABLES.iter().any(|name| it["name"] == *name));
    pools.extend(variables.map(|it| &it["value"]));
    let mut pools = strings(pools);
    pools.retain(|pool| !subnets::contains(pod_subnet, pool));
    [networks, pools].concat()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLANNEL: &str = "---\nkind: Namespace\n---\nkind: ConfigMap\nmetadata: {name: flannel}\ndata:\n  net-conf.json: |\n    \
                           {\"Network\": \"10.244.0.0/16\"}\n---\nkind: DaemonSet\n";
    const OPERATOR: &str =
        "kind: Installation\nspec: {calicoNetwork: {ipPools: [{cidr: 192.168.0.0/16}]}}\n";
    const CALICO: &str = "kind: DaemonSet\nspec: {template: {spec: {containers: [{env: [{name: CALICO_IPV4POOL_CIDR, value: 192.168.0.0/16}]}]}}}\n";
    const CILIUM: &str = "kind: ConfigMap\ndata: {cluster-pool-ipv4-cidr: 10.0.0.0/8}\n";

    #[test]
    fn a_warning_names_both_subnets() {
        let windows = FLANNEL.replace('\n', "\r\n");
        for (yaml, pod_subnet, named) in [
            (FLANNEL, "10.244.0.0/16", None),
            (FLANNEL, "10.244.0.0/20,fd00:1::/56", None),
            (FLANNEL, "10.224.0.0/16", Some("10.244.0.0/16")),
            (&windows, "10.224.0.0/16", Some("10.244.0.0/16")),
            (OPERATOR, "192.168.0.0/16", None),
            (OPERATOR, "192.168.0.0/15", None),
            (OPERATOR, "10.244.0.0/16", Some("192.168.0.0/16")),
            (CALICO, "10.244.0.0/16", Some("192.168.0.0/16")),
            (CILIUM, "10.244.0.0/16", Some("10.0.0.0/8")),
            ("# - name: CALICO_IPV4POOL_CIDR\n", "10.244.0.0/16", None),
        ] {
            let manifest = Manifest {
                name: "cni.yaml".into(),
                yaml: yaml.into(),
                ..Default::default()
            };
            let found = warnings(&[manifest], pod_subnet);
            assert_eq!(found.len(), named.iter().len(), "{yaml}: {found:?}");
            for (warning, named) in found.iter().zip(named) {
                let all = [named, pod_subnet, "cni.yaml"];
                assert!(all.iter().all(|it| warning.contains(it)), "{warning}");
                assert_eq!(warning.contains("will not work"), yaml.contains("flannel"));
            }
        }
    }
}
