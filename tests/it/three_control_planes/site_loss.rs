//! Every machine is lost, and new ones with other addresses become the same cluster.

use crate::support::adoption::{IGNORED, adopt_and_apply};
use crate::support::backups::{LOCATION, Offsite, SECRET_KEY, back_up, restore};
use crate::support::certificates::change_certificates;
use crate::support::clusters::{OWN_KEY, plain_with_own_key, with_one_etcd_machine};
use crate::support::coordinators::add_package;
use crate::support::encryption::CONFIG;
use crate::support::expect::{all_ready, ask_api_server, checked, ensure_serves};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, edit, sh};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use std::time::Duration;

/// The files with which the API server signs in to etcd.
const ETCD_CLIENT: [&str; 2] = ["apiserver-etcd-client.crt", "apiserver-etcd-client.key"];

/// The cluster has n1 to n3 with every role.
pub fn three_machines_return_from_a_bucket(fleet: &mut Fleet) -> Result<()> {
    let offsite = with_backups(fleet, &fleet.applied()?)?;
    lose_and_rebuild(fleet, &offsite, "https://10.77.0.101:8443", |fleet, _| {
        offsite.rebuild(fleet, "--virtual-ip 10.77.0.101")
    })?;
    all_ready(fleet, &MEMBERS)?;
    ensure_serves(fleet, "n3")
}

/// Neither the key nor the add-on's server survives the site. The restore adds a control plane, which needs the key too.
pub fn an_adopted_cluster_returns_with_its_own_encryption_file() -> Steps<Fleet> {
    Steps::on(plain_with_own_key)
        .prepare(steps![adopt_the_cluster, add_backups_and_an_addon])
        .each(steps![
            a_backup_with_another_key_fails_its_check,
            returns_with_a_second_control_plane,
        ])
}

fn adopt_the_cluster(fleet: &Fleet) -> Result<()> {
    add_package(fleet)?;
    adopt_and_apply(fleet, "n1", &[])
}

fn add_backups_and_an_addon(fleet: &Fleet) -> Result<()> {
    let addon = served_addon(fleet, &fleet.node("n1")?.ip().to_string())?;
    let text = edit(
        &fleet.applied()?,
        "\nkubernetes:\n",
        &format!("\nkubernetes:\n  addons: [{addon}]\n"),
    )?;
    with_backups(fleet, &(text + IGNORED)).map(drop)
}

/// The same backup has the coordinator's package.
fn a_backup_with_another_key_fails_its_check(fleet: &Fleet) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    let n1 = fleet.node("n1")?;
    // The API server keeps the key that it has loaded.
    n1.write(OWN_KEY, CONFIG.replace("MDEy", "MDEz"), 0o600)?;
    let id = back_up(fleet)?;
    offsite.with_backup(
        fleet,
        "snapshot verify",
        1,
        &["cannot decrypt", "aescbc:v1:first"],
    )?;
    n1.write(OWN_KEY, CONFIG, 0o600)?;
    let added = sh(
        &fleet.coordinator,
        "sha256sum </var/tmp/quorate-coordinator.deb",
    )?;
    ensure!(offsite.package_digest(&id)? == added);
    Ok(())
}

fn returns_with_a_second_control_plane(fleet: &mut Fleet) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    let old = fleet.node("n1")?.ip().to_string();
    let text = fleet.applied()?.replace(&old, "10.77.0.21");
    let text = edit(
        &text,
        "\nkubernetes:\n",
        "\n  - {name: n2, address: 10.77.0.22, roles: [control-plane]}\nkubernetes:\n",
    )?;
    lose_and_rebuild(
        fleet,
        &offsite,
        "https://10.77.0.21:6443",
        |fleet, verified| {
            ensure!(
                [OWN_KEY, "the add-on site.yaml", "the package quorate-agent"]
                    .iter()
                    .all(|part| verified.contains(part))
            );
            offsite.replace_machines(fleet)?;
            let printed = offsite.restore_cluster(
                fleet,
                &format!("-f {}", fleet.write_file("new.yaml", &text)?),
            )?;
            ensure!(printed.contains(&format!("site.yaml, line 1, 3, still has {old}")));
            Ok(())
        },
    )?;
    ask_api_server(
        fleet.node("n2")?,
        "/api/v1/namespaces/default/secrets/precious",
    )
    .map(drop)
}

/// An add-on that names `address`, from a server on the coordinator's machine.
fn served_addon(fleet: &Fleet, address: &str) -> Result<String> {
    let host = &fleet.coordinator;
    let map = format!(
        "{{kind: ConfigMap, apiVersion: v1, metadata: {{name: site, namespace: default}}, data: {{api: {address}}}}}"
    );
    host.write(
        "/srv/site.yaml",
        format!("# For {address}\n---\n{map}\n"),
        0o644,
    )?;
    host.push(&kit::busybox()?.join("bin/busybox"), "/root/busybox", 0o755)?;
    sh(
        host,
        "systemd-run --service-type=forking /root/busybox httpd -p 127.0.0.1:8099 -h /srv",
    )?;
    let sha256 = sh(host, "sha256sum /srv/site.yaml")?;
    Ok(format!(
        "{{url: 'http://127.0.0.1:8099/site.yaml', sha256: '{sha256:.64}'}}"
    ))
}

/// It has external etcd and quorate's encryption key, and its backup is from the pause of a key rotation.
pub fn a_cluster_returns_at_the_second_attempt() -> Steps<Fleet> {
    Steps::on(with_one_etcd_machine).chain(steps![
        add_backups,
        pause_a_key_rotation,
        returns_after_failed_attempts,
        the_key_rotation_completes,
    ])
}

fn add_backups(fleet: &Fleet) -> Result<()> {
    with_backups(fleet, &fleet.applied()?).map(drop)
}

/// The bucket's host keeps the old client certificate, because no other host survives.
fn pause_a_key_rotation(fleet: &Fleet) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    for name in ETCD_CLIENT {
        let content = fleet
            .node("n1")?
            .read(&format!("/etc/kubernetes/pki/{name}"))?;
        offsite
            .host
            .write(&format!("/root/{name}"), content, 0o600)?;
    }
    let keys = [
        "kubernetes-ca",
        "etcd-ca",
        "front-proxy-ca",
        "service-account",
    ]
    .map(|key| ["--key", key]);
    change_certificates(fleet, &[&["rotate"], keys.as_flattened()].concat())
}

fn returns_after_failed_attempts(fleet: &mut Fleet) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    let n1 = fleet.node("n1")?;
    let moved = edit(&fleet.applied()?, &format!("{},", n1.ip()), "10.77.0.21,")?;
    let moved = edit(
        &moved,
        &format!("{},", fleet.node("e1")?.ip()),
        "10.77.0.22,",
    )?;
    lose_and_rebuild(
        fleet,
        &offsite,
        "https://10.77.0.21:6443",
        |fleet, verified| {
            ensure!(verified.contains("backup's keys: ") && !verified.contains("backup's keys: 0"));
            offsite.replace_machines(fleet)?;
            failed_attempts(fleet, &offsite, &moved)?;
            offsite.restore_cluster(fleet, "").map(drop)
        },
    )
}

fn the_key_rotation_completes(fleet: &Fleet) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    let e1 = fleet.node("e1")?;
    for name in ETCD_CLIENT {
        e1.copy_from(&offsite.host, &format!("/root/{name}"))?;
    }
    e1.write(
        "/root/ca.crt",
        fleet.node("n1")?.read("/etc/kubernetes/pki/etcd/ca.crt")?,
        0o644,
    )?;
    let as_before = format!(
        "cd /root; etcdctl --endpoints https://{}:2379 --cacert ca.crt --cert {} --key {} get a",
        e1.ip(),
        ETCD_CLIENT[0],
        ETCD_CLIENT[1]
    );
    sh(e1, &as_before)?;
    change_certificates(fleet, &["rotate", "--complete"])?;
    ensure!(
        sh(e1, &as_before).is_err(),
        "etcd accepts the old certificate"
    );
    ensure!(
        fleet
            .node("n1")?
            .read_text("/etc/kubernetes/pki/ca.crt")?
            .matches("BEGIN CERT")
            .count()
            == 1
    );
    all_ready(fleet, &["n1"])
}

/// One file is refused. The other fails once the API server runs, and what it leaves is not uploaded.
fn failed_attempts(fleet: &Fleet, offsite: &Offsite, text: &str) -> Result<()> {
    let attempt = |text: String, status: i32, says: &[&str]| {
        let file = fleet.write_file("new.yaml", &text)?;
        offsite.with_backup(fleet, &restore(&format!("-f {file}")), status, says)
    };
    let backups = || {
        offsite
            .quorate(fleet, &format!("snapshot list -o name --from {LOCATION}"))?
            .or_fail("snapshot list")
    };
    let before = backups()?;
    attempt(
        edit(text, "security: {}\n", "security: false\n")?,
        5,
        &["could not read the Secrets"],
    )?;
    fleet.write_file(
        "bad.yaml",
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: Not_Valid}\n",
    )?;
    attempt(
        edit(text, "[cni.yaml]", "[cni.yaml, bad.yaml]")?,
        1,
        &["key rotation", "Not_Valid"],
    )?;
    fleet.quorate(&["snapshot", "create"])?;
    // The coordinator looks for new snapshots every five seconds.
    std::thread::sleep(Duration::from_secs(12));
    let status = fleet.status(CLUSTER)?["backups"].to_string();
    ensure!(
        backups()? == before && status.contains("restore has not finished"),
        "{status}"
    );
    Ok(())
}

fn with_backups(fleet: &Fleet, text: &str) -> Result<Offsite> {
    let offsite = Offsite::start(fleet)?;
    offsite.create_bucket()?;
    fleet.apply(
        &(text.to_owned() + &offsite.section(fleet, SECRET_KEY)?),
        FORM,
    )?;
    Ok(offsite)
}

/// `rebuild` gets the output of `snapshot verify`.
fn lose_and_rebuild(
    fleet: &mut Fleet,
    offsite: &Offsite,
    server: &str,
    rebuild: impl FnOnce(&mut Fleet, &str) -> Result<()>,
) -> Result<()> {
    let n1 = fleet.node("n1")?;
    kubectl(
        n1,
        &[
            "create",
            "secret",
            "generic",
            "precious",
            "--from-literal=word=survivor",
        ],
    )?;
    kubectl(n1, &["create", "serviceaccount", "robot"])?;
    let token = kubectl(n1, &["create", "token", "robot", "--duration=2h"])?;
    let kubeconfig = n1.read("/etc/kubernetes/admin.conf")?;
    let node_uid = |fleet: &Fleet| kubernetes::field(fleet.node("n1")?, "node/n1", ".metadata.uid");
    let lost_node = node_uid(fleet)?;
    back_up(fleet)?;
    let verified = offsite.with_backup(fleet, "snapshot verify", 0, &["secrets", "nodes"])?;

    rebuild(fleet, &verified)?;
    let n1 = fleet.node("n1")?;
    n1.write("/root/old.conf", kubeconfig, 0o600)?;
    let old = ["kubectl", "--request-timeout=10s", "--server", server];
    let word = n1.ok(old.into_iter().chain([
        "--kubeconfig=/root/old.conf",
        "get",
        "secret",
        "precious",
        "-o",
        "template={{.data.word | base64decode}}",
    ]))?;
    ensure!(word == "survivor", "{word}");
    let as_robot = [
        "--kubeconfig=/dev/null",
        "--certificate-authority=/etc/kubernetes/pki/ca.crt",
        "--token",
        token.trim(),
        "auth",
        "whoami",
    ];
    ensure!(
        n1.ok(old.into_iter().chain(as_robot))?
            .contains("system:serviceaccount:default:robot")
    );
    ensure!(node_uid(fleet)? != lost_node);
    back_up(fleet)?;
    let found = checked(fleet)?;
    println!("{found}");
    ensure!(
        found.contains("endpoint references point to") && !found.contains("points to \""),
        "{found}"
    );
    Ok(())
}
