//! Runs `kubeadm init` and `kubeadm join`, with the settings that lab hosts need.

use super::Role;
use crate::kit;
use crate::lab::{Background, Host};
use crate::product::kubernetes;
use anyhow::{Context, Result};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

const INIT: Duration = Duration::from_secs(300);
const CONFIG: &str = "/root/plain-kubeadm.yaml";
/// Fixed secrets are fine for a short-lived cluster on an isolated network.
const TOKEN: &str = "abcdef.0123456789abcdef";
const CERTIFICATE_KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// What a join needs to know about the cluster.
pub struct Kubeadm {
    first: Ipv4Addr,
    ca_hash: String,
}

impl Kubeadm {
    /// Creates a cluster that more control planes can join.
    pub fn init_shared(first: &Host, folder: &Path) -> Result<Self> {
        let endpoint = format!("controlPlaneEndpoint: \"{}:6443\"\n", first.ip());
        Self::init(first, folder, &endpoint)
    }

    /// Creates a cluster with the folder's pod network. `settings` are lines of the ClusterConfiguration.
    pub fn init(first: &Host, folder: &Path, settings: &str) -> Result<Self> {
        let ip = first.ip();
        let version = kit::version(folder)?;
        let config = format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nbootstrapTokens: [{{token: {TOKEN}}}]\n\
             certificateKey: {CERTIFICATE_KEY}\n{}localAPIEndpoint: {{advertiseAddress: {ip}}}\n---\n\
             apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: {version}\n\
             {settings}networking: {{podSubnet: 10.244.0.0/16}}\n---\n{}",
            registration(first),
            kubernetes::lab_config()
        );
        first.push(&folder.join("manifests/cni.yaml"), "/root/cni.yaml", 0o644)?;
        first.write(CONFIG, config, 0o600)?;
        let init = ["kubeadm", "init", "--upload-certs", "--config", CONFIG];
        let printed = first.run_within(INIT, init)?.or_fail("kubeadm init")?;
        let mut words = printed.split_whitespace();
        let hash = words.find(|word| word.starts_with("sha256:"));
        let ca_hash = hash.context("kubeadm init prints no hash")?.to_owned();
        kubernetes::kubectl(first, &["apply", "-f", "/root/cni.yaml"])?;
        Ok(Kubeadm { first: ip, ca_hash })
    }

    pub fn begin_join(&self, host: &Host, role: Role) -> Result<Background> {
        let Kubeadm { first, ca_hash } = self;
        let mut config = format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: JoinConfiguration\n{}discovery:\n  bootstrapToken: \
             {{token: {TOKEN}, apiServerEndpoint: \"{first}:6443\", caCertHashes: [\"{ca_hash}\"]}}\n",
            registration(host),
        );
        if role == Role::ControlPlane {
            config += &format!(
                "controlPlane: {{certificateKey: {CERTIFICATE_KEY}, localAPIEndpoint: {{advertiseAddress: {}}}}}\n",
                host.ip()
            );
        }
        host.write(CONFIG, config, 0o600)?;
        host.spawn(["kubeadm", "join", "--config", CONFIG, "-v5"])
    }
}

fn registration(host: &Host) -> String {
    format!(
        "nodeRegistration:\n  name: {host}\n  criSocket: unix:///run/containerd/containerd.sock\n  \
         ignorePreflightErrors: [SystemVerification]\n  kubeletExtraArgs: [{{name: node-ip, value: {}}}]\n",
        host.ip()
    )
}
