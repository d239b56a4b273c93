//! What the orders of a key rotation do to the keys, and which of them the cluster would refuse.

use crate::effects::require;
use crate::keys::{ALL, FIRST, KeyEffect, Rings};
use crate::kubernetes::StaticPod;
use crate::{Execution, Model, Node};
use quorate_proto::kubeadm::security::{self, ENCRYPTION_CONFIG};
use quorate_proto::repair::{KUBELET_CAS, KUBELET_CERTIFICATE};
use quorate_proto::v1::ClusterKey::{self, *};
use quorate_proto::v1::{Distribution, JoinMaterial, KeyStage, Problem};
use std::collections::BTreeSet;

pub(crate) fn has_secrets_in_clear<X>(node: &Node<X>) -> bool {
    let server = node.kubeadm.static_pods.get(&StaticPod::ApiServer);
    server.is_some_and(|it| it.config.contains(ENCRYPTION_CONFIG))
        && node.keys.server.used(Encryption) == FIRST
}

impl<X> Model<X> {
    pub(crate) fn apply_to_keys(
        &mut self,
        run: &mut Execution<'_>,
        effect: KeyEffect<'_>,
    ) -> Result<(), Problem> {
        let node = self
            .nodes
            .get_mut(run.node)
            .ok_or_else(|| run.unknown_node())?;
        let keys = &mut node.keys;
        let published = &mut self.kubernetes.keys;
        let sealed = |name: &str| str::from_utf8(run.sealed(name)?).ok();
        let is_kubeadm = run.cluster.distribution() == Distribution::Kubeadm;
        let concerns = |key: &ClusterKey| is_kubeadm || *key == EtcdCa;
        match effect {
            KeyEffect::Receive => {
                let rings = ALL
                    .into_iter()
                    .filter(concerns)
                    .filter_map(|key| Some((key, sealed(key.as_str_name())?.to_owned())));
                keys.server = Rings(rings.collect());
                let is_first = sealed("sa.key").is_none();
                if is_first && security::names(&run.cluster.kubeadm_documents, ENCRYPTION_CONFIG) {
                    keys.server.set(Encryption, &format!("initial,{FIRST}"));
                    published.set(Encryption, keys.server.bundle(Encryption));
                }
            }
            KeyEffect::Create(order) => keys
                .created
                .extend(order.keys().map(|it| (order.id.clone(), it))),
            KeyEffect::Export(order) => {
                let mut material = JoinMaterial::default();
                for key in order.keys() {
                    let is_here = keys.created.contains(&(order.id.clone(), key))
                        || keys.server.accepted(key).contains(&&*order.id);
                    require(is_here, "key-rotation", "the node lacks the new keys")?;
                    material
                        .files
                        .insert(key.as_str_name().to_owned(), order.id.clone().into_bytes());
                }
                material.token = crate::JOIN_SECRET.to_owned();
                run.exported = Some(material);
            }
            KeyEffect::Install(order) => {
                for key in order.keys().filter(concerns) {
                    let has_key = order.stage() != KeyStage::Trust
                        || sealed(key.as_str_name()) == Some(&order.id);
                    require(has_key, "order-malformed", "the new keys are missing")?;
                    keys.server.advance(key, &order.id, order.stage())?;
                }
            }
            KeyEffect::Publish(order) => {
                for key in order
                    .keys()
                    .filter(|it| *it != Encryption || order.stage() == KeyStage::Sign)
                {
                    published.set(key, keys.server.bundle(key));
                }
            }
            KeyEffect::InstallKubeletCa => {
                let cas = sealed(KUBELET_CERTIFICATE).and(sealed(KUBELET_CAS));
                require(cas.is_some(), "not-signed", "the certificate is missing")?;
                keys.kubelet.set(KubernetesCa, cas.unwrap_or_default());
                keys.pods
                    .set(ServiceAccount, published.used(ServiceAccount));
            }
            KeyEffect::RestartPods(target) => {
                if let Some(node) = self.nodes.get_mut(target) {
                    node.keys.pods.clone_from(published);
                }
            }
        }
        Ok(())
    }

    /// The keys of this kind that a server, a kubelet or an object accepts. `takes_part` selects the nodes.
    pub fn accepted_keys(
        &self,
        key: ClusterKey,
        takes_part: impl Fn(&Node<X>) -> bool,
    ) -> BTreeSet<&str> {
        let mut holders = Vec::new();
        for node in self.nodes.values().filter(|it| takes_part(it)) {
            let has_kubelet = node.kubeadm.kubelet.is_some();
            holders.extend(
                (node.has_ca && (has_kubelet || key == EtcdCa)).then_some(&node.keys.server),
            );
            holders.extend((has_kubelet && key == KubernetesCa).then_some(&node.keys.kubelet));
        }
        if holders.is_empty() || [KubernetesCa, FrontProxyCa].contains(&key) {
            holders.push(&self.kubernetes.keys);
        }
        holders.iter().flat_map(|it| it.accepted(key)).collect()
    }

    /// Describes a certificate, token or ciphertext that a part of the cluster would refuse. One that is down counts, since it may return.
    pub fn refused_key(&self, takes_part: impl Fn(&Node<X>) -> bool) -> Option<String> {
        let nodes = Vec::from_iter(self.nodes.values().filter(|it| takes_part(it)));
        let serves = |node: &Node<X>| node.kubeadm.static_pods.contains_key(&StaticPod::ApiServer);
        let mut first = None;
        let mut check = |key, (from, shown): (&str, &Rings), (by, accepted): (&str, &Rings)| {
            let used = shown.used(key);
            if first.is_none() && !accepted.accepted(key).contains(&used) {
                first = Some(format!("{by} would refuse the {key:?} {used} of {from}"));
            }
        };
        let mut servers = nodes.clone();
        servers.retain(|node| serves(node) || node.etcd.data.is_some());
        for server in &servers {
            let own = (server.name.as_str(), &server.keys.server);
            for other in &servers {
                let both_serve = serves(server) && serves(other);
                for key in ALL.into_iter().filter(|key| *key == EtcdCa || both_serve) {
                    check(key, own, (&other.name, &other.keys.server));
                }
            }
            if !serves(server) {
                continue;
            }
            let objects = ("the cluster's objects", &self.kubernetes.keys);
            check(KubernetesCa, own, objects);
            check(FrontProxyCa, own, objects);
            check(ServiceAccount, objects, own);
            check(Encryption, objects, own);
            for node in nodes.iter().filter(|node| node.kubeadm.kubelet.is_some()) {
                let kubelet = format!("the kubelet on {}", node.name);
                let pods = format!("the pods on {}", node.name);
                let kubelet = (&*kubelet, &node.keys.kubelet);
                let pods = (&*pods, &node.keys.pods);
                check(KubernetesCa, own, kubelet);
                check(KubernetesCa, kubelet, own);
                check(KubernetesCa, own, pods);
                check(ServiceAccount, pods, own);
            }
        }
        first
    }
}
