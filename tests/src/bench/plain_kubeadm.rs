//! Forms a cluster as kubeadm's high availability guide does: `init --upload-certs`, then `join --control-plane`. The
//! configuration files add the settings that lab hosts need.

use super::rejections::{self, Rejections};
use super::report::Figure;
use super::testbed::{Plain, Testbed};
use crate::lab::{Background, Host, eventually};
use crate::product::by_hand::Role;
use crate::product::by_hand::kubeadm::Kubeadm;
use crate::product::{etcd, kubernetes};
use anyhow::{Result, ensure};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub const NOT_COMPARABLE: &[&str] = &[
    "quorate's time is that of `quorate apply --yes` with everything installed; it includes preflight and checking what is installed",
    "quorate's time ends when every node is Ready and the add-ons are applied; plain kubeadm's ends with the last join, and its add-ons are applied right after init. Compare `usable`, which is the same moment for all",
    "plain kubeadm generates RSA keys, its default; quorate generates ECDSA keys",
    "held up: for plain kubeadm, the longest time from a joining node's first rejected call to its last; for quorate, the time for which the membership lock was held",
];

const JOIN: Duration = Duration::from_secs(360);
const USABLE: Duration = Duration::from_secs(180);
pub struct PlainKubeadm {
    nodes: Vec<Host>,
    folder: PathBuf,
}

impl PlainKubeadm {
    pub fn new(testbed: &Testbed, folder: &Path) -> Self {
        PlainKubeadm {
            nodes: testbed.nodes().to_vec(),
            folder: folder.to_owned(),
        }
    }

    fn init(&self) -> Result<Kubeadm> {
        Kubeadm::init_shared(&self.nodes[0], &self.folder)
    }

    fn end_join(join: &mut Background) -> Result<Rejections> {
        let status = join.wait(JOIN)?;
        let printed = join.printed()?;
        ensure!(status == 0, "kubeadm join ended with {status}: {printed}");
        Ok(rejections::read(&printed))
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
        let cluster = self.init()?;
        let mut joins = Vec::new();
        for host in &self.nodes[1..] {
            joins.push(Self::end_join(
                &mut cluster.begin_join(host, Role::ControlPlane)?,
            )?);
        }
        self.figure(begun, &joins, false)
    }

    fn at_once(&self) -> Result<Figure> {
        let begun = Instant::now();
        let cluster = self.init()?;
        let mut running: Vec<Background> = self.nodes[1..]
            .iter()
            .map(|host| cluster.begin_join(host, Role::ControlPlane))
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
