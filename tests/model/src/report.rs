//! The report that a node's agent sends. Only a ready control plane lists the Nodes; no other report grows with the number of workers.

use crate::kubernetes::StaticPod;
use crate::node::Data;
use crate::{Model, Node};
use quorate_proto::repair::NOSPACE;
use quorate_proto::v1::*;

impl<X> Model<X> {
    /// `pace` names the endpoints and the suspected nodes that the coordinator has asked about.
    pub fn report(&self, name: &str, pace: &Pace) -> NodeReport {
        let Some(node) = self.nodes.get(name) else {
            return NodeReport::default();
        };
        let api_ready = self.api_ready(name);
        NodeReport {
            unix_ms: i64::try_from(self.now_ms).unwrap_or(i64::MAX),
            host: Some(HostFacts {
                boot_id: node.boots.to_string(),
                ..HostFacts::default()
            }),
            markers: Some(node.markers.clone()),
            etcd: self.etcd_view(node, pace),
            kube: self.kube_view(node, pace, api_ready),
            load_balancer: self.balancer_view(node),
            local_proxy: node.local_proxy.clone(),
            endpoint: Some(EndpointView {
                references: node.endpoint_references(),
                serving: node.serving_certificate(),
                dials: pace.watch.iter().map(|it| node.dial_count(it)).collect(),
                objects: api_ready.then(|| self.kubernetes.objects.clone()),
                ..EndpointView::default()
            }),
            certificates: Vec::from_iter(
                [node.certificate()]
                    .into_iter()
                    .chain(node.wear.kubelet_certificate()),
            ),
            snapshots: node.snapshots.clone(),
            volumes: Some(node.volumes.view(pace.volumes.as_ref())),
            ..NodeReport::default()
        }
    }

    /// In each network partition, the first running load balancer holds the virtual IP.
    fn balancer_view(&self, node: &Node<X>) -> Option<LoadBalancerView> {
        let mut view = node.balancer.clone()?;
        if let Some(virtual_ip) = &mut view.virtual_ip {
            let competes = |it: &&Node<X>| {
                let runs = it
                    .balancer
                    .as_ref()
                    .is_some_and(|it| it.running && it.virtual_ip.is_some());
                runs && it.alive && it.partition == node.partition
            };
            virtual_ip.running = view.running;
            virtual_ip.held = self
                .nodes
                .values()
                .find(competes)
                .is_some_and(|it| it.name == node.name);
        }
        Some(view)
    }

    fn etcd_view(&self, node: &Node<X>, pace: &Pace) -> Option<EtcdView> {
        node.etcd.config.as_ref()?;
        let Some(via) = self.connections(&node.name) else {
            return Some(EtcdView::default());
        };
        let cluster = self.cluster(via.cluster)?;
        let serves = cluster.serves(&via).is_ok();
        let own = cluster.member(via.member);
        let applied = cluster.index - own.map_or(0, |it| it.lag);
        let members = cluster.members.iter().map(|member| EtcdMember {
            id: member.id,
            name: member.name.clone(),
            peer_urls: vec![member.peer_url.clone()],
            client_urls: Vec::new(),
            learner: member.learner,
        });
        let alarm = |data: Data| EtcdAlarm {
            member_id: data.member,
            kind: NOSPACE.to_owned(),
        };
        let peers_known = !pace.suspects.is_empty();
        let ids = cluster.members.iter().map(|it| it.id);
        Some(EtcdView {
            running: true,
            version: if node.kubeadm.kubelet.is_some() {
                node.etcd.pod_version.clone()
            } else {
                node.etcd.version.clone()
            },
            cluster_id: cluster.id,
            member_id: via.member,
            leader: cluster.leader.filter(|it| via.reaches(*it)).unwrap_or(0),
            term: cluster.term,
            raft_index: applied,
            applied_index: applied,
            db_size: if node.wear.fragmented {
                1 << 30
            } else {
                1 << 20
            },
            db_size_in_use: 1 << 20,
            db_quota: 2 << 30,
            alarms: self
                .etcd_nodes()
                .filter(|it| it.wear.full)
                .filter_map(|it| it.etcd.data)
                .map(alarm)
                .collect(),
            learner: own.is_some_and(|it| it.learner),
            linearizable: serves,
            members: members.filter(|_| serves).collect(),
            alarms_known: true,
            peers_known,
            peers_away: ids.filter(|it| peers_known && !via.reaches(*it)).collect(),
            ..EtcdView::default()
        })
    }

    fn kube_view(&self, node: &Node<X>, pace: &Pace, api_ready: bool) -> Option<KubeView> {
        let mut view = KubeView {
            kubelet_healthy: node.kubeadm.kubelet.as_ref()?.enabled,
            api_ready,
            nodes_known: api_ready,
            inventory: node.wear.inventory.clone(),
            secrets_in_clear: crate::rotation::has_secrets_in_clear(node),
            ..KubeView::default()
        };
        if api_ready {
            let objects = &self.kubernetes.nodes;
            let life = |name: &String| {
                objects.get(name).map(|it| NodeLife {
                    name: name.clone(),
                    lease_unix_us: it.lease_us,
                    ready: it.node.ready,
                    tainted: it.tainted,
                    terminating: it.terminating,
                    to_free: if it.tainted { it.pods } else { 0 },
                    ..NodeLife::default()
                })
            };
            view.api_version = node.kubeadm.static_pods[&StaticPod::ApiServer]
                .version
                .clone();
            view.nodes = objects.values().map(|it| it.node.clone()).collect();
            view.lives = pace.suspects.iter().filter_map(life).collect();
            view.dns.clone_from(&self.kubernetes.dns);
            view.services = pace.services.as_ref().map(|_| ServiceListing {
                services: self.kubernetes.services.clone(),
                ..ServiceListing::default()
            });
            let lists_claims = pace.storage.is_some() && !node.markers.finished.is_empty();
            view.storage = lists_claims.then(|| self.kubernetes.storage.view());
        }
        Some(view)
    }
}
