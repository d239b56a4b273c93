//! What agents discover of a running cluster, and what they record when it is adopted.

use crate::Model;
use quorate_proto::kubeadm::ours::KEY_ALGORITHM;
use quorate_proto::v1::*;

pub(crate) const CA_HASH: &str = "sha256:model";

impl<X> Model<X> {
    /// The cluster as this control plane describes it. It has quorate's defaults, and none of the user's documents.
    pub(crate) fn discover_cluster(&self, name: &str) -> Option<Box<DiscoveredCluster>> {
        let api = &self.kubernetes;
        let version = self.nodes.get(name)?.discover()?.server_version;
        let pods = &api.created.pod_subnet;
        let services = &api.created.service_subnet;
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
