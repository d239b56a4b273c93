//! Installs packages from the apt source in the cluster file, without artifacts or a Debian mirror.

mod load;
mod uninstall;

use crate::support::expect::{ensure_apply_fails, ensure_voters};
use crate::support::fleets::FORM;
use anyhow::{Result, ensure};
use quorate_tests::lab::Lab;
use quorate_tests::product::apt_source::{AptSource, another_key};
use quorate_tests::product::{Fleet, file};

const KEY: &str = "site.asc";

/// The resulting one-member cluster is also used to test the load clients and uninstallation.
pub fn packages_come_from_the_source_that_the_file_names() -> Result<()> {
    let lab = Lab::open()?;
    let debs = lab.debs(&["etcd-server", "etcd-client"])?;
    let source = AptSource::serve(&lab, &debs)?;
    let fleet = Fleet::new(lab, &["n1"])?;
    let n1 = fleet.node("n1")?;
    let text = file::etcd_from(n1, &source.uri, KEY);

    // A source signed with another key is rejected, and the error quotes apt.
    fleet.write_file(KEY, &another_key()?)?;
    ensure_apply_fails(&fleet, &text, &["n1", "NO_PUBKEY", "install.apt.key"])?;
    let installed = n1.run(["dpkg-query", "--show", "etcd-server"])?;
    ensure!(!installed.success(), "installed: {}", installed.stdout);

    fleet.write_file(KEY, &source.key)?;
    fleet.apply(&text, FORM)?;
    ensure_voters(n1, &["n1"])?;
    let policy = n1.ok(["apt-cache", "policy", "etcd-server"])?;
    ensure!(
        policy.contains(&source.uri),
        "installed from another source: {policy}"
    );
    let held = n1.ok(["apt-mark", "showhold"])?;
    ensure!(held.contains("etcd-server"), "not held: {held}");
    load::clients_notice_a_wrong_name_and_a_dead_member(&fleet)?;
    uninstall::the_cluster_outlives_the_packages(&fleet)
}

/// The repository of an ended release keeps the expired copy of the key, as those of Kubernetes do.
pub fn an_expired_key_is_renewed_from_a_later_release() -> Result<()> {
    let lab = Lab::open()?;
    let source = AptSource::serve_for_1_33(&lab, &lab.debs(&["etcd-server", "etcd-client"])?)?;
    let fleet = Fleet::new(lab, &["n1"])?;
    let n1 = fleet.node("n1")?;
    let uri = source.uri.as_str();
    let text = file::etcd_from(n1, uri, KEY);
    fleet.write_file(KEY, &source.expired_key)?;
    source.publish("v1.33/Release.key", source.expired_key.as_bytes())?;
    source.publish("v1.34/Release.key", another_key()?.as_bytes())?;
    ensure_apply_fails(&fleet, &text, &["install.apt.key expired on", "EXPKEYSIG"])?;

    source.publish("v1.35/Release.key", source.key.as_bytes())?;
    fleet.apply(&text, FORM)?;
    ensure_voters(n1, &["n1"])
}
