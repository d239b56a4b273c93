//! A kURL Installer. It lists add-ons and settings, but no machines.

use super::draft::Draft;
use super::source::Source;
use quorate_proto::kubeadm::documents::Kind;

/// Each pod network, with its field for the size of the pod subnet.
const NETWORKS: [(&str, &str); 3] = [
    ("flannel", "podCIDRRange"),
    ("weave", "podCidrRange"),
    ("antrea", "podCidrRange"),
];

pub fn convert(source: &mut Source, draft: &mut Draft) {
    draft.set(
        "/name",
        source.first(&["/spec/kubernetes/clusterName", "/metadata/name"]),
    );
    draft.set("/version", source.text("/spec/kubernetes/version"));
    source.take("/spec/kubernetes/HACluster");
    if let Some(endpoint) = source.text("/spec/kubernetes/loadBalancerAddress") {
        draft.set("/endpoint", Some(endpoint));
        draft.set("/loadBalancer/mode", Some("external"));
    }
    let is_internal = source.flag("/spec/ekco/enableInternalLoadBalancer");
    draft.set("/loadBalancer/nodeLocal", is_internal.filter(|it| *it));
    let services = subnet(
        source,
        "/spec/kubernetes/serviceCIDR",
        "/spec/kubernetes/serviceCidrRange",
    );
    draft.set("/kubernetes/serviceSubnet", services);
    for (network, range) in NETWORKS {
        if source.take(&format!("/spec/{network}/version")).is_some() {
            draft.network = Some(network.to_owned());
        }
        let pods = subnet(
            source,
            &format!("/spec/{network}/podCIDR"),
            &format!("/spec/{network}/{range}"),
        );
        draft.set("/kubernetes/podSubnet", pods);
    }
    for (name, field) in [
        ("maxPodsPerNode", "/maxPods"),
        ("containerLogMaxSize", "/containerLogMaxSize"),
        ("containerLogMaxFiles", "/containerLogMaxFiles"),
    ] {
        let value = source.take(&format!("/spec/kubernetes/{name}"));
        draft.configure(Kind::Kubelet, field, value);
    }
    draft.set("/proxy/http", source.text("/spec/kurl/proxyAddress"));
    draft.set_list(
        "/proxy/noProxy",
        source.list("/spec/kurl/additionalNoProxyAddresses"),
    );
    draft
        .to_do
        .push("An Installer lists no machines. Add yours to nodes.".to_owned());
}

/// The prefix length may be in a field of its own. Without a subnet, kURL picks a free one of that size.
fn subnet(source: &mut Source, subnet: &str, range: &str) -> Option<String> {
    let subnet = source.text(subnet)?;
    match (!subnet.contains('/'))
        .then(|| source.text(range))
        .flatten()
    {
        Some(range) => Some(format!("{subnet}/{}", range.trim_start_matches('/'))),
        None => Some(subnet),
    }
}
