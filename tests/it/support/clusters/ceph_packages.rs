//! The control plane n1 and four workers, with the packages of Ceph and PostgreSQL. The coordinator has its own host.
//!
//! The cluster file asks for Ceph's storage check. Ceph itself is not deployed, because its provisioner would not survive a power cut.

use super::saved;
use crate::support::fleets::{CLUSTER, FORM};
use crate::support::timing::timed;
use anyhow::Result;
use quorate_tests::lab::{Host, Lab, each};
use quorate_tests::product::{Fleet, ceph, kubernetes};
use std::path::Path;

pub const CEPH_WORKERS: [&str; 4] = ["w1", "w2", "w3", "w4"];

pub fn with_ceph_packages() -> Result<Fleet> {
    let sources = [&[include_str!("ceph_packages.rs")], &ceph::PACKAGES[..]].concat();
    saved("ceph-packages", &sources, form)
}

fn form() -> Result<Fleet> {
    let nodes = [&["n1"], &CEPH_WORKERS[..]].concat();
    // A commit reaches Ceph only through fsync.
    let fleet = kubernetes::fleet(Lab::open_with_syncs()?, &nodes)?;
    let packages = [&ceph::PACKAGES[..], &["postgresql"]].concat();
    let debs = fleet.lab.debs(&packages)?;
    timed("install Ceph", || {
        each(&fleet.nodes, |host| install(host, &debs))
    })?;
    let text = kubernetes::file(&fleet, CLUSTER, &["n1"], &CEPH_WORKERS, None)?;
    fleet.apply(&(text + "storage: {check: {rook-ceph: {}}}\n"), FORM)?;
    Ok(fleet)
}

fn install(host: &Host, debs: &Path) -> Result<()> {
    host.ok(["mkdir", "-p", "/etc/postgresql-common"])?;
    host.write(
        "/etc/postgresql-common/createcluster.conf",
        "create_main_cluster = false\n",
        0o644,
    )?;
    host.push_dir(debs, "/root/ceph")?;
    // Unlike dpkg, apt knows the order that these packages need.
    let install = "DEBIAN_FRONTEND=noninteractive apt-get install -qy -o DPkg::Options::=--force-unsafe-io /root/ceph/*.deb";
    host.run_within(FORM, ["sh", "-c", install])?
        .or_fail("apt-get")?;
    host.ok(["rm", "-r", "/root/ceph"]).map(drop)
}
