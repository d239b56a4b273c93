//! KubeKey's `config-sample.yaml`, in the versions v1alpha1 and v1alpha2.

use super::draft::{Draft, Node};
use super::source::{self, Source};
use crate::file::Role;
use quorate_proto::kubeadm::documents::Kind;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

const GROUPS: [(&str, Role); 4] = [
    ("control-plane", Role::ControlPlane),
    ("master", Role::ControlPlane),
    ("worker", Role::Worker),
    ("etcd", Role::Etcd),
];
const FIELDS: [(&str, &str); 4] = [
    ("/metadata/name", "/name"),
    ("/spec/kubernetes/version", "/version"),
    ("/spec/network/kubePodsCIDR", "/kubernetes/podSubnet"),
    ("/spec/network/kubeServiceCIDR", "/kubernetes/serviceSubnet"),
];

pub fn convert(source: &mut Source, draft: &mut Draft) -> Result<(), Problem> {
    draft.take_texts(source, &FIELDS);
    nodes(source, draft)?;
    endpoint(source, draft);
    let domain = source.first(&["/spec/kubernetes/dnsDomain", "/spec/kubernetes/clusterName"]);
    draft.set("/kubernetes/dnsDomain", domain);
    draft.network = source.text("/spec/network/plugin");
    let mirrors = source.list("/spec/registry/registryMirrors");
    draft.set_list("/registries/docker.io/mirrors", mirrors);
    let max_pods = source.take("/spec/kubernetes/maxPods");
    draft.configure(Kind::Kubelet, "/maxPods", max_pods);
    let mode = source.text("/spec/kubernetes/proxyMode");
    draft.configure(Kind::KubeProxy, "/mode", mode);
    let masquerades = source.flag("/spec/kubernetes/masqueradeAll");
    draft.configure(Kind::KubeProxy, "/iptables/masqueradeAll", masquerades);
    for (list, component) in [
        ("apiserverArgs", "apiServer"),
        ("controllerManagerArgs", "controllerManager"),
        ("schedulerArgs", "scheduler"),
    ] {
        let arguments = source.list(&format!("/spec/kubernetes/{list}"));
        let arguments = Vec::from_iter(arguments.iter().map(|it| argument(it)));
        draft.set_arguments(component, arguments);
    }
    // quorate does these anyway.
    source.take_if("/spec/kubernetes/containerManager", "containerd");
    source.take_if("/spec/kubernetes/autoRenewCerts", true);
    source.take_if("/spec/etcd/type", "kubeadm");
    source.take_if("/spec/etcd/type", "kubekey");
    Ok(())
}

fn nodes(source: &mut Source, draft: &mut Draft) -> Result<(), Problem> {
    let hosts = source
        .value
        .pointer_mut("/spec/hosts")
        .and_then(Value::as_array_mut);
    for host in hosts.into_iter().flatten() {
        let Some(name) = source::text(host, "/name") else {
            continue;
        };
        // `address` is for SSH. `internalAddress` may have an address of each family.
        draft.nodes.push(Node {
            name,
            address: source::address(host, &["/internalAddress", "/address"]),
            labels: source::take(host, "/labels"),
            taints: source::take(host, "/taints"),
            roles: Vec::new(),
        });
    }
    for (group, role) in GROUPS {
        for pattern in source.list(&format!("/spec/roleGroups/{group}")) {
            let mut unknown = source::expand(&pattern)?;
            unknown.retain(|name| !draft.add_role(name, role));
            if let Some(first) = unknown.first() {
                let more = if unknown.len() > 1 {
                    format!(" and {} more", unknown.len() - 1)
                } else {
                    String::new()
                };
                draft.to_do.push(format!("roleGroups.{group} names hosts that spec.hosts lacks, which are left out: {first}{more}."));
            }
        }
    }
    Ok(())
}

/// What KubeKey itself runs in front of the API servers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Balancer {
    None,
    Haproxy,
    KubeVip,
}

impl Balancer {
    pub fn take(source: &mut Source, pointer: &str) -> Self {
        let known = [
            ("haproxy", Balancer::Haproxy),
            ("kube-vip", Balancer::KubeVip),
        ];
        let found = known.into_iter().find(|it| source.take_if(pointer, it.0));
        found.map_or(Balancer::None, |it| it.1)
    }
}

/// `port` points to the field, which stays if the endpoint does not use it.
pub fn set_endpoint(
    source: &mut Source,
    draft: &mut Draft,
    balancer: Balancer,
    host: Option<String>,
    port: &str,
) {
    source.take_if(port, 6443);
    draft.set(
        "/loadBalancer/nodeLocal",
        (balancer == Balancer::Haproxy).then_some(true),
    );
    match (balancer, host) {
        (Balancer::KubeVip, Some(address)) => draft.set_virtual_ip(&address),
        (Balancer::KubeVip, None) => draft
            .to_do
            .push("kube-vip has no address, so there is no virtual IP.".to_owned()),
        (Balancer::Haproxy | Balancer::None, Some(host)) => {
            let is_node = draft
                .nodes
                .iter()
                .any(|it| it.address.as_ref() == Some(&host));
            draft.set_endpoint(&host, &source.text(port).unwrap_or("6443".to_owned()));
            draft.set("/loadBalancer/mode", (!is_node).then_some("external"));
        }
        (Balancer::Haproxy | Balancer::None, None) => {}
    }
}

fn endpoint(source: &mut Source, draft: &mut Draft) {
    let at = |field: &str| format!("/spec/controlPlaneEndpoint/{field}");
    let balancer = Balancer::take(source, &at("internalLoadbalancer"));
    let domain = source.text(&at("domain"));
    // Unless the domain is in DNS, KubeKey writes it into /etc/hosts, which quorate leaves alone.
    let in_dns = source.flag(&at("externalDNS")) == Some(true) && balancer != Balancer::KubeVip;
    let host = domain
        .clone()
        .filter(|_| in_dns)
        .or_else(|| source.text(&at("address")));
    set_endpoint(source, draft, balancer, host, &at("port"));
    let mut names = source.list("/spec/kubernetes/apiserverCertExtraSans");
    names.extend(domain.filter(|it| !names.contains(it)));
    draft.set_list("/certificateNames", names);
}

/// From `name=value` or `--name=value`.
fn argument(text: &str) -> Value {
    let (name, value) = text.split_once('=').unwrap_or((text, "true"));
    json!({"name": name.trim_start_matches('-'), "value": value})
}
