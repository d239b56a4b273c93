//! How the orders of a kubeadm cluster with external etcd describe the cluster to each node.

use crate::observe::View;
use quorate_planner::controllers::external_etcd::{client_url, servers};
use quorate_proto::v1::{ClusterConfig, Distribution, NodeConfig, Order};
use quorate_spec::Spec;

/// An etcd node sees a standalone etcd cluster, and a control plane sees the client URLs of all etcd nodes.
pub fn adapt(spec: &Spec, cluster: &mut ClusterConfig, node: &mut NodeConfig) {
    if node.etcd {
        node.member = true;
        cluster.set_distribution(Distribution::Etcd);
        // The version and the names are those of Kubernetes.
        cluster.version.clear();
        cluster.extra_names.clear();
        cluster.node_local = false;
        cluster.endpoint.take_if(|_| !node.load_balancer);
    } else if node.member && spec.has_external_etcd() {
        let members = spec.etcd_members();
        cluster.etcd_servers = members.map(|it| client_url(&it.peer_url())).collect();
    }
}

/// Narrows a control plane's client URLs to the voters that stay, if they are known.
pub fn use_voters(view: &View, order: &mut Order) {
    if let Some(cluster) = order
        .cluster
        .as_mut()
        .filter(|it| !it.etcd_servers.is_empty())
    {
        let voters = servers(view.inputs());
        if !voters.is_empty() {
            cluster.etcd_servers = voters.into_iter().collect();
        }
    }
}
