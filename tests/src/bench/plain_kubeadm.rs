//! Forms a cluster as kubeadm's high availability guide does: `init --upload-certs`, then `join --control-plane`. The
//! configuration files add the settings that lab hosts need.

use super::rejections::{self, Rejections};
use super::report::Figure;
use super::testbed::{Plain, Testbed};
use crate::kit;
use crate::lab::{Background, Host, eventually};
use crate::product::{etcd, kubernetes};
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::time::{Duration, Instant};

pub const NOT_COMPARABLE: &[&str] = &[
    "quorate's time is that of `quorate apply --yes` with everything installed; it includes preflight and checking what is installed",
    "quorate's time ends when every node is Ready and the add-ons are applied; plain kubeadm's ends with the last join, and its add-ons are applied right after init. Compare `usable`, which is the same moment for all",
    "plain kubeadm generates RSA keys, its default; quorate generates ECDSA keys",
    "held up: for plain kubeadm, the longest time from a joining node's first rejected call to its last; for quorate, the time for which the membership lock was held",
];

const INIT: Duration = Duration::from_secs(300);
const JOIN: Duration = Duration::from_secs(360);
const USABLE: Duration = Duration::from_secs(180);
const CONFIG: &str = "/root/plain-kubeadm.yaml";
/// Fixed secrets are fine for a short-lived cluster on an isolated network.
const TOKEN: &str = "abcdef.0123456789abcdef";
const CERTIFICATE_KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

pub struct PlainKubeadm {
    nodes: Vec<Host>,
    version: String,
    addons: Vec<u8>,
}

impl PlainKubeadm {
    pub fn new(testbed: &Testbed, folder: &Path) -> Result<Self> {
        Ok(PlainKubeadm {
            nodes: testbed.nodes().to_vec(),
            version: kit::version(folder)?,
            addons: std::fs::read(folder.join("manifests/cni.yaml"))?,
        })
    }

    /// Returns the CA hash that kubeadm prints for joins.
    fn init(&self) -> Result<String> {
        let first = &self.nodes[0];
        first.write("/root/cni.yaml", &self.addons, 0o644)?;
        first.write(CONFIG, self.init_config(first), 0o600)?;
        let command = ["kubeadm", "init", "--upload-certs", "--config", CONFIG];
        let output = first.run_within(INIT, command)?;
        ensure!(
            output.success(),
            "kubeadm init: {}{}",
            output.stdout,
            output.stderr
        );
        let hash = output
            .stdout
            .split_whitespace()
            .find(|word| word.starts_with("sha256:"));
        let hash = hash.context("kubeadm init prints no hash")?.to_owned();
        kubernetes::kubectl(first, &["apply", "-f", "/root/cni.yaml"])?;
        Ok(hash)
    }

    fn begin_join(&self, host: &Host, hash: &str) -> Result<Background> {
        host.write(CONFIG, self.join_config(host, hash), 0o600)?;
        host.spawn(["kubeadm", "join", "--config", CONFIG, "-v5"])
    }

    fn end_join(join: &mut Background) -> Result<Rejections> {
        let status = join.wait(JOIN)?;
        let printed = join.printed()?;
        ensure!(status == 0, "kubeadm join ended with {status}: {printed}");
        Ok(rejections::read(&printed))
    }

    fn init_config(&self, host: &Host) -> String {
        let (ip, version) = (host.ip(), &self.version);
        let settings = kubernetes::lab_config();
        format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nbootstrapTokens: [{{token: {TOKEN}}}]\n\
             certificateKey: {CERTIFICATE_KEY}\n{}localAPIEndpoint: {{advertiseAddress: {ip}}}\n---\n\
             apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: {version}\n\
             controlPlaneEndpoint: \"{ip}:6443\"\nnetworking: {{podSubnet: 10.244.0.0/16}}\n---\n{settings}",
            registration(host)
        )
    }

    fn join_config(&self, host: &Host, hash: &str) -> String {
        format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: JoinConfiguration\n{}discovery:\n  bootstrapToken: \
             {{token: {TOKEN}, apiServerEndpoint: \"{}:6443\", caCertHashes: [\"{hash}\"]}}\ncontrolPlane: \
             {{certificateKey: {CERTIFICATE_KEY}, localAPIEndpoint: {{advertiseAddress: {}}}}}\n",
            registration(host),
            self.nodes[0].ip(),
            host.ip()
        )
    }

    fn figure(&self, begun: Instant, joins: &[Rejections], at_once: bool) -> Result<Figure> {
        let wall = begun.elapsed();
        eventually(USABLE, "three Ready control planes", || {
            Ok(self.usable()?.then_some(()))
        })?;
        Ok(Figure {
            wall,
            usable: begun.elapsed(),
            forming: None,
            held_up: joins
                .iter()
                .map(|one| one.held_up)
                .max()
                .filter(|_| at_once),
            rejected: joins.iter().map(|one| one.calls).sum(),
        })
    }
}

impl Plain for PlainKubeadm {
    fn serial(&self) -> Result<Figure> {
        let begun = Instant::now();
        let hash = self.init()?;
        let mut joins = Vec::new();
        for host in &self.nodes[1..] {
            joins.push(Self::end_join(&mut self.begin_join(host, &hash)?)?);
        }
        self.figure(begun, &joins, false)
    }

    fn at_once(&self) -> Result<Figure> {
        let begun = Instant::now();
        let hash = self.init()?;
        let mut running: Vec<Background> = self.nodes[1..]
            .iter()
            .map(|host| self.begin_join(host, &hash))
            .collect::<Result<_>>()?;
        let joins: Vec<Rejections> = running
            .iter_mut()
            .map(Self::end_join)
            .collect::<Result<_>>()?;
        self.figure(begun, &joins, true)
    }

    fn usable(&self) -> Result<bool> {
        let first = &self.nodes[0];
        if etcd::voters(first)?.len() != self.nodes.len() {
            return Ok(false);
        }
        let nodes = kubernetes::nodes(first)?;
        Ok(nodes.len() == self.nodes.len() && nodes.iter().all(|node| node.1))
    }

    /// Follows kubeadm's reset guide, including the manual cleanup.
    fn wipe(&self, host: &Host) -> Result<()> {
        // Without a kubeconfig, kubeadm does not contact the cluster, which is being removed too.
        host.ok([
            "kubeadm",
            "reset",
            "--force",
            "--cleanup-tmp-dir",
            "--skip-phases",
            "remove-etcd-member",
            "--kubeconfig",
            "/root/no-such.conf",
        ])?;
        let folders = ["/etc/cni/net.d", "/var/lib/cni", "/var/lib/etcd"];
        host.ok(["mkdir", "-p"].iter().chain(&folders))?;
        let remove = ["-mindepth", "1", "-delete"];
        host.ok(["find"].iter().chain(&folders).chain(&remove))?;
        for table in ["filter", "nat", "mangle"] {
            host.ok(["iptables", "--table", table, "--flush"])?;
            host.ok(["iptables", "--table", table, "--delete-chain"])?;
        }
        // The network plugin's bridge; absent before the first pod.
        host.run(["ip", "link", "delete", "cni0"])?;
        Ok(())
    }
}

fn registration(host: &Host) -> String {
    format!(
        "nodeRegistration:\n  name: {host}\n  criSocket: unix:///run/containerd/containerd.sock\n  \
         ignorePreflightErrors: [SystemVerification]\n  kubeletExtraArgs: [{{name: node-ip, value: {}}}]\n",
        host.ip()
    )
}
