//! Plain kubeadm has made a cluster of Kubernetes [`kit::OLDEST`] on n1 and w1, with an application and edits by hand, and quorate has
//! adopted it. n2, n3 and w2 are only enrolled. The coordinator has its own host.

use super::saved;
use crate::support::adoption::{adopt_and_apply, plain_cluster_in_use};
use crate::support::fleets::{FIVE_NODES, hosts};
use anyhow::Result;
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};

pub fn adopted_oldest_release() -> Result<Fleet> {
    let release = kit::release(kit::OLDEST)?.display().to_string();
    let sources = [
        include_str!("oldest_release.rs"),
        include_str!("../adoption.rs"),
        &release,
    ];
    saved("oldest-release", &sources, form)
}

fn form() -> Result<Fleet> {
    let folder = kit::release(kit::OLDEST)?;
    let fleet = kubernetes::fleet_of(Lab::open()?, &FIVE_NODES, &folder)?;
    virtual_ip::add_artifacts(&fleet)?;
    plain_cluster_in_use(&fleet, &folder)?;
    adopt_and_apply(&fleet, "n1", &[])?;
    // The preparation by hand turns forwarding on only until the next boot.
    for host in hosts(&fleet, &["n1", "w1"])? {
        host.write("/etc/sysctl.d/k8s.conf", "net.ipv4.ip_forward = 1\n", 0o644)?;
    }
    Ok(fleet)
}
