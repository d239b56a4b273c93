//! What agents discover of a running cluster, and what they record when it is adopted.

use crate::kubernetes::StaticPod;
use crate::{Model, Node};
use quorate_proto::kubeadm::ours::KEY_ALGORITHM;
use quorate_proto::v1::*;

const CA_HASH: &str = "sha256:model";

impl<X> Model<X> {
    /// The cluster as this control plane describes it. It has quorate's defaults, and none of the user's documents.
    pub(crate) fn discover_cluster(&self, name: &str) -> Option<Box<DiscoveredCluster>> {
        let api = &self.kubernetes;
        let version = self.nodes.get(name)?.discover()?.server_version;
        let (pods, services) = (&api.created.pod_subnet, &api.created.service_subnet);
        let document = format!(
            r#"{{"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "kubernetesVersion": "{version}",
                "encryptionAlgorithm": "{KEY_ALGORITHM}", "networking": {{"podSubnet": "{pods}", "serviceSubnet": "{services}"}}}}"#
        );
        let nodes = api.nodes.keys().filter_map(|it| self.nodes.get(it));
        Some(Box::new(DiscoveredCluster {
            documents: vec![document],
            nodes: nodes.filter_map(|it| it.discover()?.node).collect(),
            endpoint: api.objects.kubeadm_endpoint.clone(),
            ca_hash: CA_HASH.to_owned(),
            ..DiscoveredCluster::default()
        }))
    }
}

impl<X> Node<X> {
    /// `None` if the machine is neither a Kubernetes node nor a load balancer.
    pub(crate) fn discover(&self) -> Option<Box<DiscoveredNode>> {
        let mut found = DiscoveredNode {
            load_balancer: self.balancer.as_ref().map(|_| self.balancer_config.clone()),
            local_proxy: self.local_proxy.as_ref().map(|_| Default::default()),
            ..DiscoveredNode::default()
        };
        if let Some(kubelet) = &self.kubeadm.kubelet {
            let server = self.kubeadm.static_pods.get(&StaticPod::ApiServer);
            found.node = Some(NodeConfig {
                name: self.name.clone(),
                address: self.address.clone(),
                member: server.is_some(),
                worker: server.is_none(),
                ..NodeConfig::default()
            });
            found.ca_hash = CA_HASH.to_owned();
            found.kubelet_version.clone_from(&kubelet.version);
            found.server_version = server.map(|it| it.version.clone()).unwrap_or_default();
        }
        (found.node.is_some() || found.load_balancer.is_some()).then(|| Box::new(found))
    }

    /// Sets the markers that the node would have if quorate had joined it.
    pub(crate) fn adopt(&mut self, order: &Adopt, cluster: &str) {
        let markers = &mut self.markers;
        markers.install.clone_from(&order.install);
        markers.images.clone_from(&order.images);
        markers.packages.clone_from(&order.packages);
        if self.kubeadm.kubelet.is_none() {
            return;
        }
        cluster.clone_into(&mut markers.cluster_id);
        if self.has_ca {
            (markers.prepared, markers.finished) = (order.joined.clone(), order.joined.clone());
            markers.configured_nodes.clone_from(&order.configured_nodes);
        } else {
            markers.worker.clone_from(&order.joined);
        }
    }
}
