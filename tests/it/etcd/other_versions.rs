//! Programs in the versions that Ubuntu 22.04, Ubuntu 24.04 and Debian 13 have, as far as Debian packages them.

use crate::support::fleets::{FORM, etcd_fleet, hosts, sh};
use anyhow::{Result, ensure};
use quorate_tests::lab::apt::Debian;
use quorate_tests::lab::{Lab, apt, eventually};
use quorate_tests::product::apt_source::{AptSource, another_key};
use quorate_tests::product::{Fleet, file};

fn fails_with(fleet: &Fleet, text: &str, words: &str) -> Result<()> {
    let output = fleet.try_apply(text, FORM)?;
    let explained = output.status == 1 && output.stderr.contains(words);
    ensure!(explained, "no {words:?} in: {output:?}");
    Ok(())
}

pub fn etcd_3_3_is_refused_until_it_is_replaced() -> Result<()> {
    let fleet = Fleet::new(Lab::open()?, &["n1"])?;
    let packages = ["etcd-server=3.3.*", "etcd-client=3.3.*"];
    fleet.add_artifacts(&apt::alone(&[Debian::Bullseye], &packages)?)?;
    fleet.add_artifacts(&fleet.lab.debs(&["pipexec"])?)?;
    let text = file::etcd("prod", &hosts(&fleet, &["n1"])?, None);
    fails_with(&fleet, &text, "quorate needs 3.4 or later")?;
    ensure!(fleet.node("n1")?.pid_of("etcd")?.is_none(), "etcd runs");

    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server", "etcd-client"])?)?;
    fleet.apply(&text, FORM).map(drop)
}

pub fn a_wrong_apt_key_is_explained_on_debian_13() -> Result<()> {
    let lab = Lab::open_on(Debian::Trixie)?;
    let source = AptSource::serve(&lab, &lab.debs(&["etcd-server", "etcd-client"])?)?;
    let fleet = Fleet::new(lab, &["n1"])?;
    let key = "site.asc";
    let text = file::etcd_from(fleet.node("n1")?, &source.uri, key);
    fleet.write_file(key, &another_key()?)?;
    fails_with(&fleet, &text, "Missing key")?;
    fleet.write_file(key, &source.key)?;
    fleet.apply(&text, FORM).map(drop)
}

/// From Ubuntu 24.04, unattended upgrades run needrestart in its automatic mode.
pub fn needrestart_leaves_etcd_and_haproxy_running() -> Result<()> {
    let fleet = etcd_fleet(&["n1", "lb"])?;
    let (n1, lb) = (fleet.node("n1")?, fleet.node("lb")?);
    fleet.apply(&file::etcd("prod", &[n1], Some(lb)), FORM)?;
    let debs = fleet.lab.debs(&["needrestart"])?;
    for (host, name, path) in [
        (n1, "etcd", "/usr/bin/etcd"),
        (lb, "haproxy", "/usr/sbin/haproxy"),
    ] {
        host.install_folder(&debs)?;
        let before = host.pid_of(name)?;
        sh(
            host,
            &format!("cp -a {path} {path}.new; mv {path}.new {path}"),
        )?;
        let needrestart = ["needrestart", "-l", "-r", "a"];
        let printed = host.ok(needrestart)?;
        ensure!(
            host.pid_of(name)? == before,
            "{name} was restarted: {printed}"
        );

        // The same command does restart it without the exemption.
        host.ok(["rm", "/etc/needrestart/conf.d/quorate.conf"])?;
        host.ok(needrestart)?;
        eventually(FORM / 8, &format!("{name} to be restarted"), || {
            Ok((host.pid_of(name)? != before).then_some(()))
        })?;
    }
    Ok(())
}
