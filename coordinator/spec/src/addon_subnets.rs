//! Warns if a network add-on has a pod subnet that differs from the cluster's. Pods would then get no network, or get addresses that
//! kube-proxy treats as external or that nodes have.

use super::syntax::items;
use super::{charts, subnets};
use quorate_proto::v1::{Manifest, NodeConfig};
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

/// The subnets that an object or a chart's values name.
struct Network {
    /// Where the user finds them.
    place: String,
    /// Flannel uses the subnets that Kubernetes gives to nodes, so its network has to contain the pod subnet.
    outer: Vec<String>,
    /// The others allocate from pools of their own, which have to lie within the pod subnet.
    pools: Vec<String>,
}

/// `pod_subnet` is empty if the cluster has none.
pub fn warnings(manifests: &[Manifest], pod_subnet: &str, nodes: &[&NodeConfig]) -> Vec<String> {
    let mut warnings = Vec::new();
    for manifest in manifests {
        for Network {
            place,
            outer,
            pools,
        } in networks(manifest)
        {
            let uses = |subnet| {
                format!(
                    "the add-on {} ({place}) uses the pod subnet {subnet}",
                    manifest.name
                )
            };
            let differs = |subnet, harm| {
                let uses = uses(subnet);
                (!pod_subnet.is_empty()).then(|| format!("{uses}, but kubernetes.podSubnet is {pod_subnet}; make them the same, or {harm}"))
            };
            for subnet in &outer {
                if !pod_subnet
                    .split(',')
                    .any(|it| subnets::contains(subnet, it))
                {
                    warnings.extend(differs(subnet, "pod networking will not work"));
                }
            }
            for pool in pools.iter().filter(|it| !subnets::contains(pod_subnet, it)) {
                warnings.extend(match nodes.iter().find(|it| subnets::has_address(pool, &it.address)) {
                    None => differs(pool, "pods may get addresses that kube-proxy treats as external and masquerades"),
                    Some(node) => Some(format!(
                        "{}, which contains the address {} of {}; change it to {}, or the nodes may lose contact with each other",
                        uses(pool),
                        node.address,
                        node.name,
                        match pod_subnet {
                            "" => "an unused subnet".to_owned(),
                            own => format!("kubernetes.podSubnet, {own}"),
                        }
                    )),
                });
            }
        }
    }
    warnings
}

fn networks(manifest: &Manifest) -> Vec<Network> {
    let values = manifest.chart.iter().flat_map(charts::values);
    let mut found = Vec::from_iter(values.flat_map(|(subchart, it)| of_values(subchart, &it)));
    let texts = manifest.yaml.split("\n---");
    let texts = texts.filter(|text| HINTS.iter().any(|hint| text.contains(hint)));
    for object in texts.flat_map(|text| charts::documents(text).unwrap_or_default()) {
        found.extend(items(&object["items"]).chain([&object]).map(of_object));
    }
    found
}

fn of_object(object: &Value) -> Network {
    let data = &object["data"];
    let spec = &object["spec"];
    let flannel = data["net-conf.json"].as_str().unwrap_or_default();
    let flannel: Value = serde_json::from_str(flannel).unwrap_or_default();
    let calico = items(&spec["calicoNetwork"]["ipPools"])
        .chain((object["kind"] == "IPPool").then_some(spec))
        .filter(|pool| pool["disabled"] != true)
        .map(|pool| &pool["cidr"]);
    let cilium = [
        &data["cluster-pool-ipv4-cidr"],
        &data["cluster-pool-ipv6-cidr"],
    ];
    let containers = items(&spec["template"]["spec"]["containers"]);
    let variables = containers.flat_map(|container| items(&container["env"]));
    let variables = variables.filter(|it| VARIABLES.iter().any(|name| it["name"] == *name));
    let place = [&object["kind"], &object["metadata"]["name"]];
    Network {
        place: place.map(|it| it.as_str().unwrap_or_default()).join(" "),
        outer: subnets_in([&flannel["Network"], &flannel["IPv6Network"]]),
        pools: subnets_in(calico.chain(cilium).chain(variables.map(|it| &it["value"]))),
    }
}

/// The values from which the charts of Flannel, Calico and Cilium make those objects.
fn of_values(subchart: Option<String>, values: &Value) -> Vec<Network> {
    let prefix = subchart.map(|it| it + ".").unwrap_or_default();
    let has_pool = values["ipam"]["mode"] == "cluster-pool";
    let is_flannel = values["flannel"].is_object();
    let settings = [
        ("podCidr", is_flannel),
        ("podCidrv6", is_flannel),
        (
            "installation.calicoNetwork.ipPools",
            values["installation"]["enabled"] != false,
        ),
        (
            "ipam.operator.clusterPoolIPv4PodCIDRList",
            has_pool && values["ipv4"]["enabled"] != false,
        ),
        (
            "ipam.operator.clusterPoolIPv6PodCIDRList",
            has_pool && values["ipv6"]["enabled"] == true,
        ),
    ];
    let network = |(path, _): (&str, bool)| {
        let value = path.split('.').fold(values, |it, key| &it[key]);
        let listed = items(value).map(|it| it.get("cidr").unwrap_or(it));
        let found = subnets_in(listed.chain([value]));
        let (outer, pools) = match is_flannel {
            true => (found, Vec::new()),
            false => (Vec::new(), found),
        };
        Network {
            place: format!("the value {prefix}{path}"),
            outer,
            pools,
        }
    };
    settings
        .into_iter()
        .filter(|it| it.1)
        .map(network)
        .collect()
}

fn subnets_in<'a>(values: impl IntoIterator<Item = &'a Value>) -> Vec<String> {
    let texts = values.into_iter().filter_map(Value::as_str);
    let words = texts.flat_map(|text| text.split([' ', ',']));
    let words = words.filter(|word| subnets::is_subnets(word));
    words.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::charts::testing::{archive, chart};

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
            let found = warnings(&[manifest], pod_subnet, &[]);
            assert_eq!(found.len(), named.iter().len(), "{yaml}: {found:?}");
            for (warning, named) in found.iter().zip(named) {
                let all = [named, pod_subnet, "cni.yaml"];
                assert!(all.iter().all(|it| warning.contains(it)), "{warning}");
                assert_eq!(warning.contains("will not work"), yaml.contains("flannel"));
            }
        }
    }

    const CILIUM_VALUES: &[u8] =
        b"ipam: {mode: cluster-pool, operator: {clusterPoolIPv4PodCIDRList: [10.0.0.0/8], \
                                   clusterPoolIPv6PodCIDRList: ['fd00::/104']}}";

    fn of_chart(files: &[(&str, &[u8])], values: &str, pod_subnet: &str) -> String {
        let manifest = Manifest {
            chart: Some(chart(files, values)),
            ..Default::default()
        };
        let node = NodeConfig {
            name: "cp1".into(),
            address: "10.0.0.11".into(),
            ..Default::default()
        };
        warnings(&[manifest], pod_subnet, &[&node]).join("\n")
    }

    #[test]
    fn a_chart_is_checked_with_its_defaults_and_the_given_values() {
        let flannel =
            b"{podCidr: 10.244.0.0/16, podCidrv6: '', flannel: {backend: vxlan}}".as_slice();
        let calico = "installation: {calicoNetwork: {ipPools: [{cidr: 192.168.0.0/16}]}}";
        let own_pool = "ipam: {operator: {clusterPoolIPv4PodCIDRList: 10.32.0.0/16}}";
        let commented = format!("other:\n{}{calico}", "  # an example\n".repeat(50));
        let own = "10.32.0.0/16";
        for (defaults, values, pod_subnet, expected) in [
            (commented.as_bytes(), "", own, "192.168.0.0/16"),
            (
                CILIUM_VALUES,
                "",
                own,
                "PodCIDRList) uses the pod subnet 10.0.0.0/8, which contains the address 10.0.0.11 of cp1",
            ),
            (CILIUM_VALUES, "", "", "change it to an unused subnet"),
            (CILIUM_VALUES, "ipam: {mode: kubernetes}", own, ""),
            (CILIUM_VALUES, own_pool, own, ""),
            (CILIUM_VALUES, own_pool, "", ""),
            (CILIUM_VALUES, "ipv6: {enabled: true}", own, "fd00::/104"),
            (flannel, "", "10.244.0.0/20", ""),
            (flannel, "", own, "will not work"),
            (b"", calico, own, "192.168.0.0/16"),
        ] {
            let found = of_chart(&[("values.yaml", defaults)], values, pod_subnet);
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{values}: {found}"
            );
        }
    }

    #[test]
    fn an_enabled_subchart_is_checked() {
        let metadata =
            b"dependencies: [{name: cilium, alias: cni, condition: cni.enabled}]".as_slice();
        let packed = archive(&[("values.yaml", CILIUM_VALUES)]);
        for subchart in [
            ("charts/cilium/values.yaml", CILIUM_VALUES),
            ("charts/cilium-1.19.6.tgz", &packed),
        ] {
            let found = |values| {
                of_chart(
                    &[("Chart.yaml", metadata), subchart],
                    values,
                    "10.32.0.0/16",
                )
            };
            assert!(found("").contains("the value cni.ipam.operator"));
            assert_eq!(found("cni: {enabled: false}"), "");
            assert_eq!(found("cni: {ipam: {mode: kubernetes}}"), "");
        }
    }

    #[test]
    fn the_manuals_recipe_for_cilium_resolves_without_warnings() {
        let manual = include_str!("../../../docs/addons.md");
        let (_, recipe) = manual
            .split_once("without kube-proxy\n\n```yaml\n")
            .unwrap();
        let (recipe, _) = recipe.split_once("```").unwrap();
        let head = "name: c\ndistribution: kubeadm\nversion: v1.34.3\nnodes: [{name: a, address: 10.0.0.11, roles: [control-plane, worker]}]\n";
        let key = crate::addons::sources(&format!("{head}{recipe}"))[0].key();
        let attachments = [(key, chart(&[("values.yaml", CILIUM_VALUES)], "").archive)].into();
        let warnings = |recipe: &str| {
            let examined =
                crate::resolve::examine(&format!("{head}{recipe}"), &attachments, &|_| None)
                    .unwrap();
            assert_eq!(examined.mistakes, []);
            examined.warnings.concat()
        };
        assert_eq!(warnings(recipe), "");
        assert!(warnings(&recipe.replace("mode: kubernetes", "")).contains("lose contact"));
    }
}
