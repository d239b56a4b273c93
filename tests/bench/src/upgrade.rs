//! `tests/run bench upgrade`: a minor upgrade of three control planes and a worker under load, with quorate and with the
//! procedure in kubeadm's documentation.
//!
//! Each method gets a fresh cluster that quorate has formed. Both times include bringing the programs and images to the nodes.

use super::pairs::{Figures, Method, compare, under_load};
use super::{CLUSTER, LONG, NODES, WITH_WORKER, WORKER, role, rolled_out};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::product::load::{Access, Load, Target};
use quorate_tests::product::{Fleet, budget, by_hand};
use std::path::Path;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(120);
/// Two cores can serve this many requests per second while a control plane starts.
const RATE: u32 = 30;

pub fn run(pairs: u32) -> Result<()> {
    let from = kit::before_upgrade()?;
    let to = kit::next()?;
    println!("{} to {}", kit::version(&from)?, kit::version(&to)?);
    compare("upgrade", pairs, "seconds", |method| {
        measure(method, &from, &to)
    })
}

/// The time ends when the method has finished and the cluster has settled on the new version.
fn measure(method: Method, from: &Path, to: &Path) -> Result<Figures> {
    println!("forming a cluster (not timed)");
    let hosts = [&WITH_WORKER[..], &["lb"]].concat();
    let fleet = kubernetes::fleet_of(Lab::open_with_syncs()?, &hosts, from)?;
    let text = kubernetes::file(&fleet, CLUSTER, &NODES, &[WORKER], Some("lb"))?;
    fleet.apply(&kubernetes::with_version(&text, from)?, LONG)?;
    kubernetes::add_release(&fleet, to)?;
    let n1 = fleet.node("n1")?;
    budget::deploy(n1, WORKER, 1)?;
    if method == Method::Baseline {
        super::control_quorate(&fleet, "stop")?;
    }
    // Otherwise etcd would wait for what the preparation has written.
    nix::unistd::sync();
    let access = Access::kubernetes(n1)?.writing();
    let load = Load::start(&fleet.lab, access, &[Target::ip(fleet.node("lb")?, 6443)])?;
    load.at_rate(RATE);
    load.handshake_every(10.try_into()?);

    let begun = Instant::now();
    match method {
        Method::Baseline => with_kubeadm(&fleet, to)?,
        Method::Quorate => with_quorate(&fleet, to)?,
    }
    settled(n1, &kit::version(to)?)?;
    Ok(under_load(begun.elapsed(), &load.finish()?))
}

fn settled(host: &Host, version: &str) -> Result<()> {
    eventually(SOON, "the cluster to settle", || {
        let nodes = kubectl(host, &["get", "nodes", "--no-headers"])?;
        let done = |line: &str| line.contains(" Ready ") && line.ends_with(version);
        ensure!(nodes.lines().all(done), "{nodes}");
        rolled_out(host, "daemonset/kube-proxy")?;
        rolled_out(host, "deployment/coredns")?;
        Ok(Some(()))
    })
}

fn with_quorate(fleet: &Fleet, to: &Path) -> Result<()> {
    let text = kubernetes::with_version(&fleet.applied()?, to)?;
    // Its progress lines show where the time goes.
    println!("{}", fleet.apply(&text, LONG)?.stderr);
    Ok(())
}

/// Node by node: upgrade kubeadm, run it, drain, upgrade the kubelet, restart it, and uncordon. The optional early stop of the
/// API server before etcd restarts is left out.
fn with_kubeadm(fleet: &Fleet, to: &Path) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let version = kit::version(to)?;
    // Once the last control plane is upgraded, kube-proxy's new image is needed on every node.
    for name in WITH_WORKER {
        let host = fleet.node(name)?;
        by_hand::import_images(host, &to.join("images"), role(host))?;
    }
    for name in WITH_WORKER {
        let host = fleet.node(name)?;
        replace(host, to, "kubeadm")?;
        let mut upgrade = vec!["kubeadm", "upgrade"];
        if name == n1.name() {
            upgrade.extend(["apply", version.as_str(), "--yes"]);
        } else {
            upgrade.push("node");
        }
        upgrade.push("--ignore-preflight-errors=SystemVerification");
        host.ok(upgrade)?;
        let admin = "--kubeconfig=/etc/kubernetes/admin.conf";
        eventually(SOON, &format!("{name} to be drained"), || {
            n1.ok(["kubectl", admin, "drain", name, "--ignore-daemonsets"])
                .map(Some)
        })?;
        replace(host, to, "kubelet")?;
        replace(host, to, "kubectl")?;
        host.ok(["systemctl", "daemon-reload"])?;
        host.ok(["systemctl", "restart", "kubelet"])?;
        eventually(SOON, &format!("{name} to be uncordoned"), || {
            kubectl(n1, &["uncordon", name]).map(Some)
        })?;
    }
    Ok(())
}

fn replace(host: &Host, folder: &Path, program: &str) -> Result<()> {
    let installed = host.ok(["which", program])?;
    host.push(&folder.join("bin").join(program), installed.trim(), 0o755)
}
