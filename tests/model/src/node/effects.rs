//! The effects of a drill and of an adoption on one node.

use crate::Node;
use crate::adoption::CA_HASH;
use crate::kubeadm::StaticPod;
use quorate_proto::v1::*;

impl<X> Node<X> {
    /// Stops or starts what a drill takes down.
    pub fn run_part(&mut self, part: DrillPart, running: bool, now_ms: u64) {
        if matches!(part, DrillPart::Node | DrillPart::LoadBalancer) {
            self.run_balancer(running);
        }
        if matches!(part, DrillPart::Node | DrillPart::ControlPlane) {
            self.kubeadm.run_kubelet(running);
            match running {
                true => self.etcd.start(now_ms),
                false => self.etcd.stop(),
            }
        }
    }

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
