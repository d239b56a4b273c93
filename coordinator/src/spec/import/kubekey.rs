//! KubeKey's `config-sample.yaml`, in the versions v1alpha1 and v1alpha2.

use super::draft::{CLUSTER, Draft, KUBE_PROXY, KUBELET, Node};
use super::source::{self, Source};
use crate::spec::file::Role;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

const GROUPS: [(&str, Role); 4] = [
    ("control-plane", Role::ControlPlane),
    ("master", Role::ControlPlane),
    ("worker", Role::Worker),
    ("etcd", Role::Etcd),
];

pub fn convert(source: &mut Source, draft: &mut Draft) -> Result<(), Problem> {
    draft.set(&["name"], source.text("/metadata/name"));
    draft.set(&["version"], source.text("/spec/kubernetes/version"));
    nodes(source, draft)?;
    endpoint(source, draft);
    let domains =
        ["dnsDomain", "clusterName"].map(|it| source.text(&format!("/spec/kubernetes/{it}")));
    draft.set(
        &["kubernetes", "dnsDomain"],
        domains.into_iter().flatten().next(),
    );
    draft.set(
        &["kubernetes", "podSubnet"],
        source.text("/spec/network/kubePodsCIDR"),
    );
    draft.set(
        &["kubernetes", "serviceSubnet"],
        source.text("/spec/network/kubeServiceCIDR"),
    );
    draft.network = source.text("/spec/network/plugin");
    draft.set_list(
        &["registries", "docker.io", "mirrors"],
        source.list("/spec/registry/registryMirrors"),
    );
    draft.configure(
        KUBELET,
        &["maxPods"],
        source.take("/spec/kubernetes/maxPods"),
    );
    draft.configure(
        KUBE_PROXY,
        &["mode"],
        source.text("/spec/kubernetes/proxyMode"),
    );
    draft.configure(
        KUBE_PROXY,
        &["iptables", "masqueradeAll"],
        source.flag("/spec/kubernetes/masqueradeAll"),
    );
    for (list, component) in [
        ("apiserverArgs", "apiServer"),
        ("controllerManagerArgs", "controllerManager"),
        ("schedulerArgs", "scheduler"),
    ] {
        let arguments = source.list(&format!("/spec/kubernetes/{list}"));
        let arguments = Vec::from_iter(arguments.iter().map(|it| argument(it)));
        draft.configure(
            CLUSTER,
            &[component, "extraArgs"],
            Some(arguments).filter(|it| !it.is_empty()),
        );
    }
    // quorate does these anyway.
    for (pointer, value) in [
        ("/spec/kubernetes/containerManager", json!("containerd")),
        ("/spec/kubernetes/autoRenewCerts", json!(true)),
        ("/spec/etcd/type", json!("kubeadm")),
        ("/spec/etcd/type", json!("kubekey")),
    ] {
        if source.value.pointer(pointer) == Some(&value) {
            source.take(pointer);
        }
    }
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
        let addresses =
            ["/internalAddress", "/address"].map(|it| source::list(source::take(host, it)));
        draft.nodes.push(Node {
            name,
            address: addresses.into_iter().flatten().next(),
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

fn endpoint(source: &mut Source, draft: &mut Draft) {
    let mut text = |field: &str| source.text(&format!("/spec/controlPlaneEndpoint/{field}"));
    let (domain, address, internal) = (
        text("domain"),
        text("address"),
        text("internalLoadbalancer"),
    );
    let port = text("port").unwrap_or("6443".to_owned());
    // Unless the domain is in DNS, KubeKey writes it into /etc/hosts, which quorate leaves alone.
    let in_dns = source.flag("/spec/controlPlaneEndpoint/externalDNS") == Some(true);
    let host = domain.clone().filter(|_| in_dns).or(address.clone());
    match (internal.as_deref(), host) {
        (Some("kube-vip"), _) if address.is_some() => {
            draft.set_virtual_ip(&address.unwrap_or_default())
        }
        (Some(_), _) => draft.set(&["loadBalancer", "nodeLocal"], Some(true)),
        (None, Some(host)) => {
            let is_node = draft
                .nodes
                .iter()
                .any(|it| it.address.as_ref() == Some(&host));
            draft.set_endpoint(&host, &port);
            draft.set(&["loadBalancer", "mode"], (!is_node).then_some("external"));
        }
        (None, None) => {}
    }
    let mut names = source.list("/spec/kubernetes/apiserverCertExtraSans");
    names.extend(domain.filter(|it| !names.contains(it)));
    draft.set_list(&["certificateNames"], names);
}

/// From `name=value` or `--name=value`.
fn argument(text: &str) -> Value {
    let (name, value) = text.split_once('=').unwrap_or((text, "true"));
    json!({"name": name.trim_start_matches('-'), "value": value})
}
