//! Debian 13 with containerd 2, and the Kubernetes from before an upgrade: the control plane n1, the workers w1 and w2, and the load
//! balancers lb1, which is the endpoint, and lb2. w3 is only enrolled. The coordinator has its own host.

use super::saved;
use crate::support::expect::all_ready;
use crate::support::fleets::{CLUSTER, FORM, SOON};
use anyhow::Result;
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::product::{Fleet, kubernetes};

pub fn on_debian_13() -> Result<Fleet> {
    let folder = kit::before_upgrade()?.display().to_string();
    saved("debian-13", &[include_str!("debian_13.rs"), &folder], form)
}

fn form() -> Result<Fleet> {
    let folder = kit::before_upgrade()?;
    let nodes = ["n1", "w1", "w2", "w3", "lb1", "lb2"];
    let fleet = Fleet::new(Lab::open_on(Debian::Trixie)?, &nodes)?;
    kubernetes::add_parts(&fleet, &folder, &["bin", "images"])?;
    let mut packages = vec!["haproxy", "runc"];
    packages.extend(
        kit::NODE_PACKAGES
            .iter()
            .filter(|name| **name != "containerd"),
    );
    fleet.add_artifacts(&fleet.lab.debs(&packages)?)?;
    fleet.add_artifacts(&apt::alone(&[Debian::Forky], &["containerd=2.*"])?)?;

    let endpoint = format!("{}:8443", fleet.node("lb1")?.ip());
    let text = kubernetes::file_at(
        &fleet,
        CLUSTER,
        Some(&endpoint),
        &["n1"],
        &["w1", "w2"],
        &["lb1", "lb2"],
    )?;
    fleet.apply(&kubernetes::with_version(&text, &folder)?, FORM)?;
    all_ready(&fleet, &["n1", "w1", "w2"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}
