//! The benchmark's hosts, with all software installed and no cluster.
//!
//! Forming a first cluster installs packages, binaries and images. After that, each wipe deletes the cluster's files,
//! and quorate's state is restored from a copy that was made beforehand.

use super::report::Figure;
use super::{CLUSTER, NODES};
use crate::lab::{Host, Lab};
use crate::product::{Fleet, file, kubernetes};
use anyhow::{Context, Result, bail};
use std::thread;
use std::time::Duration;

/// The first formation fetches packages and imports images on two cores.
const INSTALL: Duration = Duration::from_secs(900);
const COORDINATOR_STATE: &str = "/var/lib/quorate";
const AGENT_STATE: &str = "/var/lib/quorate-agent";
const COPY: &str = "/var/tmp/state-before.tar";

/// A distribution's own tools.
pub trait Plain: Sync {
    fn serial(&self) -> Result<Figure>;
    fn at_once(&self) -> Result<Figure>;
    /// Whether all members vote and all nodes are ready. An error also means "not yet".
    fn usable(&self) -> Result<bool>;
    /// Removes the cluster from a host, whichever tool formed it, and keeps the installed software.
    fn wipe(&self, host: &Host) -> Result<()>;
}

pub struct Testbed {
    pub fleet: Fleet,
    pub text: String,
}

impl Testbed {
    pub fn etcd() -> Result<Self> {
        let lab = Lab::open_with_syncs()?;
        let debs = lab.debs(&["etcd-server", "etcd-client"])?;
        let fleet = Fleet::new(lab, &NODES)?;
        fleet.add_artifacts(&debs)?;
        let members: Vec<&Host> = fleet.nodes.iter().collect();
        let text = file::etcd(CLUSTER, &members, None);
        Self::installed(fleet, text)
    }

    pub fn kubeadm() -> Result<Self> {
        let lab = Lab::open_with_syncs()?;
        let tools = lab.debs(&["etcd-client"])?;
        let fleet = Fleet::new(lab, &NODES)?;
        kubernetes::add_artifacts(&fleet)?;
        // The benchmark reads the member list with etcdctl.
        let tools: Vec<_> = std::fs::read_dir(tools)?
            .map(|entry| Ok(entry?.path()))
            .collect::<Result<_>>()?;
        for node in &fleet.nodes {
            node.install_debs(&tools)?;
        }
        let text = kubernetes::file(&fleet, CLUSTER, &NODES, &[], None)?;
        Self::installed(fleet, text)
    }

    fn installed(fleet: Fleet, text: String) -> Result<Self> {
        let testbed = Testbed { fleet, text };
        testbed.stop_product()?;
        for (host, folder) in testbed.states() {
            // Artifacts never change, so they are kept between rounds.
            host.ok([
                "tar",
                "--directory",
                folder,
                "--exclude=./artifacts",
                "--create",
                "--file",
                COPY,
                ".",
            ])?;
        }
        testbed.start_daemons()?;
        testbed.fleet.apply(&testbed.text, INSTALL)?;
        Ok(testbed)
    }

    fn states(&self) -> Vec<(&Host, &'static str)> {
        let agents = self.fleet.nodes.iter().map(|host| (host, AGENT_STATE));
        std::iter::once((&self.fleet.coordinator, COORDINATOR_STATE))
            .chain(agents)
            .collect()
    }

    fn units(&self) -> Vec<(&Host, &'static str)> {
        let agents = self.fleet.nodes.iter().map(|host| (host, "quorate-agent"));
        std::iter::once((&self.fleet.coordinator, "quorate-coordinator"))
            .chain(agents)
            .collect()
    }

    /// Leaves only the installed software. quorate is stopped, so that it neither helps nor slows the plain tools.
    pub fn wipe(&self, plain: &dyn Plain) -> Result<()> {
        self.stop_product()?;
        on_each(&self.fleet.nodes, |host| plain.wipe(host)).map(drop)
    }

    fn stop_product(&self) -> Result<()> {
        for (host, unit) in self.units() {
            host.ok(["systemctl", "stop", unit])?;
        }
        for host in &self.fleet.nodes {
            // Orders outlive the agent.
            host.ok(["systemctl", "stop", "quorate-order-*.service"])?;
        }
        Ok(())
    }

    /// Starts the coordinator and the agents with their state from before the first `apply`.
    pub fn start_product(&self) -> Result<()> {
        for (host, folder) in self.states() {
            host.ok([
                "find",
                folder,
                "-mindepth",
                "1",
                "-maxdepth",
                "1",
                "!",
                "-name",
                "artifacts",
                "!",
                "-name",
                // The record of installed programs must match what is still installed.
                "programs.json",
                "-exec",
                "rm",
                "-rf",
                "{}",
                "+",
            ])?;
            host.ok(["tar", "--directory", folder, "--extract", "--file", COPY])?;
        }
        self.start_daemons()
    }

    fn start_daemons(&self) -> Result<()> {
        for (host, unit) in self.units() {
            host.ok(["systemctl", "start", unit])?;
        }
        for host in &self.fleet.nodes {
            self.fleet.wait_connected(host.name())?;
        }
        Ok(())
    }

    /// The bootstrap node is first.
    pub fn nodes(&self) -> &[Host] {
        &self.fleet.nodes
    }
}

/// Runs `work` on all hosts in parallel.
pub fn on_each<T: Send>(
    hosts: &[Host],
    work: impl Fn(&Host) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let work = &work;
    thread::scope(|scope| {
        let tasks: Vec<_> = hosts
            .iter()
            .map(|host| scope.spawn(move || work(host).with_context(|| host.to_string())))
            .collect();
        tasks
            .into_iter()
            .map(|task| task.join().unwrap_or_else(|_| bail!("a task panicked")))
            .collect()
    })
}
