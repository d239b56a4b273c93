//! Programs in the versions that Ubuntu 22.04, 24.04 and 26.04 and Debian 13 have, as far as Debian packages them.

use crate::support::backups::{KEY_FILE, LOCATION, Offsite, SECRET_KEY, back_up};
use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, etcd_fleet, hosts, sh};
use crate::support::vendor::{Release, installer};
use anyhow::{Result, ensure};
use quorate_tests::lab::apt::Debian;
use quorate_tests::lab::{Host, Lab, apt, eventually};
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

/// Puts sudo-rs and uutils in the places of sudo and GNU's coreutils, as Ubuntu 26.04 has them, and adds a user who may use sudo.
const LIKE_UBUNTU: &str = r#"useradd --create-home ann
echo 'ann ALL=(ALL:ALL) NOPASSWD: ALL' >/etc/sudoers; chmod 440 /etc/sudoers
for name in $(coreutils --list); do [ ! -e "/usr/bin/$name" ] || coreutils ln -sf coreutils "/usr/bin/$name"; done
ln -sf sudo-rs /usr/bin/sudo
printf '@include common-%s\n' auth account session-noninteractive >/etc/pam.d/sudo
sudo --version 2>&1 | grep sudo-rs; ! sha256sum --version | grep GNU"#;

pub fn the_manuals_commands_work_with_sudo_rs_and_uutils() -> Result<()> {
    let mut fleet = Fleet::of_hosts(Lab::open_on(Debian::Trixie)?, &["n1", "n2"])?;
    let n1 = fleet.node("n1")?.clone();
    let n2 = fleet.node("n2")?.clone();
    for host in [&n1, &n2] {
        host.install_folder(&fleet.lab.debs(&["sudo-rs", "rust-coreutils"])?)?;
        // Debian 13's own sudo-rs is older than Ubuntu's, and ignores --preserve-env.
        host.install_folder(&apt::alone(&[Debian::Forky], &["sudo-rs"])?)?;
        sh(host, LIKE_UBUNTU)?;
    }
    let types = |host: &Host, line: &str, status, texts: &[&str]| {
        let output = host.run_within(FORM, ["runuser", "--login", "ann", "--command", line])?;
        println!("{host}$ {line}\n{}", output.printed());
        ensure_says(&output, status, texts).map(|()| output.stdout)
    };
    let file = installer(&fleet.lab, Release::First)?;
    let line = format!("sudo sh {}/{file} --dry-run", Lab::STORAGE);
    types(
        &n2,
        &line,
        0,
        &["is intact", "would become the coordinator"],
    )?;

    n1.push(
        &fleet.packages.coordinator,
        "/home/ann/quorate-coordinator.deb",
        0o644,
    )?;
    n1.push(&fleet.packages.agent, "/home/ann/quorate-agent.deb", 0o644)?;
    let set_up = format!(
        "sudo apt-get install ./quorate-coordinator.deb && sudo quorate init --advertise {}:7443 && sudo quorate artifacts add ./quorate-agent.deb",
        n1.ip()
    );
    types(&n1, &set_up, 0, &[])?;
    let line = types(&n1, "sudo quorate token create --install", 0, &[])?;
    types(&n2, &line, 0, &["enrolled as n2"])?;
    eventually(FORM, "the agent to connect", || {
        types(&n2, "quorate-agent status", 0, &[]).map(Some)
    })?;

    fleet.coordinator = n1.clone();
    let offsite = Offsite::start(&fleet)?;
    offsite.create_bucket()?;
    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server", "etcd-client"])?)?;
    let text = file::etcd("prod", &[&n2], None) + &offsite.section(&fleet, SECRET_KEY)?;
    fleet.apply(&text, FORM)?;
    back_up(&fleet)?;
    n1.copy_from(&offsite.host, KEY_FILE)?;
    let export = format!(
        "export AWS_ENDPOINT_URL={} AWS_CA_BUNDLE=/root/s3.crt AWS_ACCESS_KEY_ID=quorate AWS_SECRET_ACCESS_KEY={SECRET_KEY}",
        offsite.endpoint()
    );
    let verify = format!("quorate backups verify --from {LOCATION} --identity {KEY_FILE}");
    types(
        &n1,
        &format!("{export}; sudo {verify}"),
        1,
        &["--preserve-env="],
    )?;
    let keep = "--preserve-env=AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY --preserve-env=AWS_ENDPOINT_URL,AWS_CA_BUNDLE";
    types(&n1, &format!("{export}; sudo {keep} {verify}"), 0, &[]).map(drop)
}

/// From Ubuntu 24.04, unattended upgrades run needrestart in its automatic mode.
pub fn needrestart_leaves_etcd_and_haproxy_running() -> Result<()> {
    let fleet = etcd_fleet(&["n1", "lb"])?;
    let n1 = fleet.node("n1")?;
    let lb = fleet.node("lb")?;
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
