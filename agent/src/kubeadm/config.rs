//! Builds kubeadm's configuration for one node from the cluster's settings, the node's, and the user's documents.

use super::documents::{self, Kind, merge};
use super::{control_plane_role, reserved_memory};
use crate::context::Context;
use crate::kubernetes::objects::kubeadm_config::cert_sans;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::Taint;
use quorate_proto::kubeadm::{guard, ours};
use quorate_proto::v1::{ClusterConfig, Defaults, MemberAddress, NodeConfig, Problem};
use serde::Deserialize;
use serde_json::{Value, json};

/// The documents of one node, ready for kubeadm.
#[derive(Clone, Debug)]
pub struct Config {
    init: Value,
    cluster: Value,
    join: Value,
    kubelet: Value,
    kube_proxy: Value,
    user_tokens: bool,
    user_algorithm: bool,
    /// Whether the node has the worker role, alone or in addition to control-plane.
    worker: bool,
}

impl Config {
    /// The configuration for the order's cluster and node, on this machine.
    pub fn of(context: &Context) -> Result<Self, Problem> {
        Config::on(&context.paths, context.cluster()?, context.node()?)
    }

    fn on(paths: &Paths, cluster: &ClusterConfig, node: &NodeConfig) -> Result<Self, Problem> {
        let mut config = Config::build(cluster, node)?;
        if cluster.defaults() == Defaults::Protective {
            let own = match node.member {
                true => &mut config.init,
                false => &mut config.join,
            };
            let flags = reserved_memory::arguments(paths, own, &config.kubelet, node.member);
            merge(
                own,
                &json!({"nodeRegistration": {"kubeletExtraArgs": flags}}),
            );
        }
        Ok(config)
    }

    /// The configuration without what depends on the machine.
    pub fn build(cluster: &ClusterConfig, node: &NodeConfig) -> Result<Self, Problem> {
        if cluster.version.is_empty() {
            return Err(documents::refused("the cluster has no Kubernetes version"));
        }
        let ours = |kind| ours::document(kind, cluster, node);
        let mut config = Config {
            init: ours(Kind::Init),
            cluster: ours(Kind::Cluster),
            join: ours(Kind::Join),
            kubelet: ours(Kind::Kubelet),
            kube_proxy: ours(Kind::KubeProxy),
            user_tokens: false,
            user_algorithm: false,
            worker: node.worker,
        };
        for (kind, user) in documents::parse(&cluster.kubeadm_documents)? {
            if let Some(problem) = guard::check(kind, &ours(kind), &user).into_iter().next() {
                return Err(problem);
            }
            config.user_algorithm |= user["encryptionAlgorithm"].is_string();
            merge(config.document_mut(kind), &user);
        }
        if !cluster.etcd_servers.is_empty() {
            let file = |name: &str| format!("{}/{name}", ours::CERTIFICATES);
            // This replaces the user's `etcd.local`, which kubeadm refuses beside `etcd.external`.
            config.cluster["etcd"] = json!({"external": {
                "endpoints": cluster.etcd_servers,
                "caFile": file("etcd/ca.crt"),
                "certFile": file("apiserver-etcd-client.crt"),
                "keyFile": file("apiserver-etcd-client.key"),
            }});
        }
        config.user_tokens = config.init["bootstrapTokens"].is_array();
        Ok(config)
    }

    fn document_mut(&mut self, kind: Kind) -> &mut Value {
        match kind {
            Kind::Init => &mut self.init,
            Kind::Cluster => &mut self.cluster,
            Kind::Join => &mut self.join,
            Kind::Kubelet => &mut self.kubelet,
            Kind::KubeProxy => &mut self.kube_proxy,
        }
    }

    /// For `kubeadm init` and its phases.
    pub fn for_init(&self) -> String {
        documents::render([&self.init, &self.cluster, &self.kubelet, &self.kube_proxy])
    }

    /// Adds quorate's static pod patches. kubeadm accepts only one patch directory, so the user's takes precedence.
    pub fn with_patches(&self, folder: &str) -> Self {
        let mut config = self.clone();
        if config.init["patches"].is_null() {
            config.init["patches"] = json!({"directory": folder});
        }
        config
    }

    /// For `kubeadm init phase certs`, with a staging directory as the output.
    pub fn for_certificates(&self, folder: &str) -> String {
        let mut cluster = self.cluster.clone();
        cluster["certificatesDir"] = json!(folder);
        documents::render([&self.init, &cluster, &self.kubelet, &self.kube_proxy])
    }

    /// For `kubeadm init phase certs sa`. The key that signs service account tokens is RSA, as with kubeadm alone, unless the user chose
    /// an algorithm: some OIDC verifiers accept only RS256.
    pub fn for_service_account_key(&self, folder: &str) -> String {
        let mut config = self.clone();
        if !self.user_algorithm {
            config.cluster["encryptionAlgorithm"] = json!("RSA-2048");
        }
        config.for_certificates(folder)
    }

    /// For the etcd manifest of a node that joins the given members.
    pub fn for_existing_etcd(&self, members: &[MemberAddress]) -> String {
        let arguments = json!({"etcd": {"local": {"extraArgs": [
            {"name": "initial-cluster", "value": MemberAddress::initial_cluster(members)},
            {"name": "initial-cluster-state", "value": "existing"},
        ]}}});
        let mut cluster = self.cluster.clone();
        merge(&mut cluster, &arguments);
        documents::render([&self.init, &cluster, &self.kubelet, &self.kube_proxy])
    }

    /// For the phases that call the API server. kubeadm creates a 24-hour token unless it is given one,
    /// so it gets a token that has no permissions and expires after a minute.
    pub fn for_cluster_objects(&self, throwaway_token: &str) -> String {
        let mut init = self.init.clone();
        if !self.user_tokens {
            init["bootstrapTokens"] = json!([{
                "token": throwaway_token,
                "ttl": "1m0s",
                "usages": ["authentication"],
                "groups": ["system:bootstrappers:unused"],
                "description": "unused",
            }]);
        }
        documents::render([&init, &self.cluster, &self.kubelet, &self.kube_proxy])
    }

    /// For a running cluster, in which kubeadm would create the user's expired tokens again.
    pub fn without_user_tokens(mut self) -> Self {
        self.user_tokens = false;
        self
    }

    /// Makes the `init` phases configure the kubelet as `kubeadm join` does.
    pub fn with_join_settings(mut self) -> Self {
        for field in ["nodeRegistration", "patches"] {
            self.init[field] = self.join[field].clone();
        }
        self
    }

    pub fn has_cert_san(&self, name: &str) -> bool {
        cert_sans(&self.cluster).iter().any(|it| it == name)
    }

    /// Whether the user configured bootstrap tokens. quorate does not change those.
    pub fn has_user_tokens(&self) -> bool {
        self.user_tokens
    }

    /// For `kubeadm join` of a worker.
    pub fn for_join(&self, token: &str, ca_hashes: &[String]) -> String {
        let mut join = self.join.clone();
        join["discovery"]["bootstrapToken"]["token"] = json!(token);
        join["discovery"]["bootstrapToken"]["caCertHashes"] = json!(ca_hashes);
        documents::render([&join])
    }

    pub fn etcd_data(&self) -> &str {
        self.cluster["etcd"]["local"]["dataDir"]
            .as_str()
            .filter(|folder| !folder.is_empty())
            .unwrap_or(super::layout::ETCD_DATA)
    }

    /// Whether the user has chosen the version of etcd.
    pub fn has_etcd_tag(&self) -> bool {
        let tag = self.cluster["etcd"]["local"]["imageTag"].as_str();
        tag.is_some_and(|it| !it.is_empty())
    }

    /// Overrides etcd's data directory, for a member that was created with a different `dataDir`.
    pub fn with_etcd_data(mut self, folder: &str) -> Self {
        self.cluster["etcd"]["local"]["dataDir"] = json!(folder);
        self
    }

    /// Whether the control plane pods run as non-root users.
    pub fn is_rootless(&self) -> bool {
        self.cluster["featureGates"]["RootlessControlPlane"] == true
    }

    pub fn version(&self) -> &str {
        self.cluster["kubernetesVersion"]
            .as_str()
            .unwrap_or_default()
    }

    /// The taints that a control plane gets: the user's, or else kubeadm's default. One that is also a worker never gets the default.
    pub fn control_plane_taints(&self) -> Vec<Value> {
        let given = self.init["nodeRegistration"]["taints"].as_array().cloned();
        let mut taints = given.unwrap_or_else(|| vec![control_plane_role::default_taint()]);
        let is_default = |it: &Value| {
            Taint::deserialize(it).is_ok_and(|it| control_plane_role::is_default_taint(&it))
        };
        taints.retain(|taint| !(self.worker && is_default(taint)));
        taints
    }
}

#[cfg(test)]
mod tests;
