//! The report that a node's agent sends. Only a ready control plane lists the Nodes; no other report grows with the number of workers.

use crate::kubernetes::{StaticPod, host_port};
use crate::{Model, Node};
use quorate_proto::kubeadm::LOCAL_PROXY;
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
            certificates: vec![node.certificate()],
            snapshots: node.snapshots.clone(),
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
            db_size: 1 << 20,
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
                })
            };
            view.api_version = node.kubeadm.static_pods[&StaticPod::ApiServer]
                .version
                .clone();
            view.nodes = objects.values().map(|it| it.node.clone()).collect();
            view.lives = pace.suspects.iter().filter_map(life).collect();
            view.dns.clone_from(&self.kubernetes.dns);
        }
        Some(view)
    }
}

impl<X> Node<X> {
    fn certificate(&self) -> CertificateInfo {
        CertificateInfo {
            not_before_unix: self.issued_unix - quorate_pki::SKEW.as_secs().cast_signed(),
            not_after_unix: self.expires_unix(),
            renewable: self.etcd.runs() || !self.kubeadm.etcd_servers.is_empty(),
            ..CertificateInfo::default()
        }
    }

    pub(crate) fn fingerprint(&self) -> String {
        format!("{}-{}", self.name, self.kubeadm.serial)
    }

    fn serving_certificate(&self) -> Option<ServingCertificate> {
        let listens = match self.kubeadm.kubelet {
            Some(_) => self.kubeadm.runs(StaticPod::ApiServer),
            None => self.etcd.runs(),
        };
        listens.then(|| ServingCertificate {
            names: self.serving.iter().cloned().collect(),
            fingerprint: self.fingerprint(),
            ..ServingCertificate::default()
        })
    }

    /// The components of a control plane use their local API server. Only its `admin.conf` follows the endpoint.
    fn endpoint_references(&self) -> Vec<EndpointRef> {
        let reference = |file: &str, kind: EndpointRefKind, value: &str| EndpointRef {
            location: format!("/etc/kubernetes/{file}.conf"),
            value: value.to_owned(),
            kind: kind.into(),
        };
        let follows = |file| reference(file, EndpointRefKind::Follows, &self.kubeadm.endpoint);
        let local = |file| {
            reference(
                file,
                EndpointRefKind::Local,
                &format!("{}:6443", self.address),
            )
        };
        match self.kubeadm.kubelet {
            None => Vec::new(),
            Some(_) if !self.has_ca => vec![follows("kubelet")],
            Some(_) => vec![
                follows("admin"),
                match self.kubeadm.endpoint.starts_with(LOCAL_PROXY.0) {
                    true => follows("kubelet"),
                    false => local("kubelet"),
                },
                local("controller-manager"),
                local("scheduler"),
            ],
        }
    }

    /// A worker's kubelet and every kube-proxy keep one connection each.
    fn dial_count(&self, endpoint: &Endpoint) -> DialCount {
        let (kubeadm, watched) = (&self.kubeadm, host_port(Some(endpoint)));
        let kubelet = (!self.has_ca && kubeadm.endpoint == watched).then_some("kubelet");
        let proxy = (kubeadm.proxy_endpoint == watched).then_some("kube-proxy");
        let programs: Vec<String> = kubelet.into_iter().chain(proxy).map(Into::into).collect();
        DialCount {
            endpoint: Some(endpoint.clone()),
            established: programs.len() as u32,
            programs,
        }
    }
}
