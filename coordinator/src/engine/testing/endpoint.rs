//! What of a pretended Kubernetes cluster carries its endpoint: kubeconfigs, objects and kube-proxy's pods.

use super::{Node, State};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;

pub fn carriers(node: &Node) -> Vec<Carrier> {
    let carrier = Carrier {
        place: "/etc/kubernetes/admin.conf".into(),
        value: node.follows.clone(),
        kind: CarrierKind::Follows as i32,
    };
    let some = (!node.follows.is_empty()).then_some(carrier);
    some.into_iter().collect()
}

/// As a control plane reads them.
pub fn objects(state: &State, name: &str) -> Option<ClusterObjects> {
    let serves = state.nodes.get(name).is_some_and(|node| node.etcd_started);
    (state.kubernetes && serves).then(|| state.carriers.clone())
}

pub fn change(state: &mut State, name: &str, action: &Action, order: &Order) {
    let cluster = order.cluster.clone().unwrap_or_default();
    let formed = text(cluster.endpoint.as_ref());
    let objects = &mut state.carriers;
    if let Action::Init(_) = action {
        let host = cluster.endpoint.iter().map(|it| it.host.clone());
        objects.kubeadm_names = host.chain(cluster.extra_names).collect();
        hold(objects, &formed);
    }
    if let Action::Init(_) | Action::PrepareMember(_) | Action::JoinWorker(_) = action {
        objects.proxies.insert(name.to_owned(), String::new());
        follow(state, name, formed);
    } else if let Action::SetClusterEndpoint(a) = action {
        objects.kubeadm_names.retain(|it| !a.drop.contains(it));
        let missing = a
            .names
            .iter()
            .filter(|it| !objects.kubeadm_names.contains(it));
        let missing: Vec<String> = missing.cloned().collect();
        objects.kubeadm_names.extend(missing);
        if a.endpoint.is_some() {
            hold(objects, &text(a.endpoint.as_ref()));
        }
    } else if let Action::SetNodeEndpoint(a) = action {
        follow(state, name, text(a.endpoint.as_ref()));
    } else if let Action::RestartKubeProxy(a) = action {
        let made_for = text(a.endpoint.as_ref());
        for name in &a.nodes {
            let before = objects.proxies.insert(name.clone(), made_for.clone());
            let anew = before.as_ref() != Some(&made_for) || a.strays.contains(name);
            if let Some(node) = state.nodes.get_mut(name).filter(|_| anew) {
                node.proxy_strays = false;
            }
        }
    }
}

fn hold(objects: &mut ClusterObjects, endpoint: &str) {
    endpoint.clone_into(&mut objects.kubeadm_endpoint);
    endpoint.clone_into(&mut objects.info_endpoint);
    endpoint.clone_into(&mut objects.proxy_endpoint);
    objects.info_signed = true;
}

fn follow(state: &mut State, name: &str, endpoint: String) {
    if let Some(node) = state.nodes.get_mut(name) {
        node.follows = endpoint;
    }
}

fn text(endpoint: Option<&Endpoint>) -> String {
    let endpoint = endpoint.cloned().unwrap_or_default();
    format!("{}:{}", endpoint.host, endpoint.port)
}
