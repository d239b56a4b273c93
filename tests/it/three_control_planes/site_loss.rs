//! Every machine is lost, and new ones with other addresses become the same cluster.

use crate::support::backups::{Offsite, SECRET_KEY, back_up};
use crate::support::certificates::change_certificates;
use crate::support::encryption::encrypted;
use crate::support::expect::{all_ready, checked, ensure_serves};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, edit, kubernetes_fleet, sh};
use anyhow::{Result, ensure};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::{self, kubectl};

/// The cluster has n1 to n3 with every role.
pub fn three_machines_return_from_a_bucket(fleet: &mut Fleet) -> Result<()> {
    let text = fleet.applied()?;
    lose_and_rebuild(
        fleet,
        &text,
        "--virtual-ip 10.77.0.101",
        "https://10.77.0.101:8443",
        |_| Ok(()),
    )?;
    all_ready(fleet, &MEMBERS)?;
    ensure_serves(fleet, "n3")
}

#[test]
#[ignore = "runs in tests/run full"]
fn a_cluster_with_external_etcd_and_encrypted_secrets_returns_from_a_bucket() -> Result<()> {
    let mut fleet = kubernetes_fleet(&["n1", "e1"])?;
    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server", "etcd-client"])?)?;
    let member = format!(
        "nodes:\n  - {{name: e1, address: {}, roles: [etcd]}}\n",
        fleet.node("e1")?.ip()
    );
    let text = edit(
        &kubernetes::file_at(&fleet, CLUSTER, None, &["n1"], &[], &[])?,
        "nodes:\n",
        &member,
    )?;
    let text = encrypted(&fleet, &text)?;
    // Debian 12 has etcd 3.4.
    let text = edit(&text, "UniqueMac", "UniqueMac, ExternalEtcdVersion")?;
    lose_and_rebuild(
        &mut fleet,
        &text,
        "",
        "https://10.77.0.21:6443",
        rotate_the_cas,
    )?;
    all_ready(&fleet, &["n1"])
}

/// The backup is older than this, and brings the old keys back. The encryption key is the user's own.
fn rotate_the_cas(fleet: &Fleet) -> Result<()> {
    let keys = [
        "kubernetes-ca",
        "etcd-ca",
        "front-proxy-ca",
        "service-account",
    ]
    .map(|it| ["--key", it]);
    let n1 = fleet.node("n1")?;
    n1.ok(["cp", "-a", "/etc/kubernetes", "/root/old"])?;
    let old_certificate = format!(
        "etcdctl --endpoints https://{}:2379 --cacert /etc/kubernetes/pki/etcd/ca.crt --cert /root/old/pki/apiserver-etcd-client.crt --key /root/old/pki/apiserver-etcd-client.key get a",
        fleet.node("e1")?.ip()
    );
    change_certificates(fleet, &[&["rotate"], keys.as_flattened()].concat())?;
    sh(n1, &old_certificate)?;
    change_certificates(fleet, &["rotate", "--complete"])?;
    ensure!(
        sh(n1, &old_certificate).is_err(),
        "etcd accepts the old certificate"
    );
    all_ready(fleet, &["n1"])
}

fn lose_and_rebuild(
    fleet: &mut Fleet,
    text: &str,
    flags: &str,
    server: &str,
    after_backup: fn(&Fleet) -> Result<()>,
) -> Result<()> {
    let offsite = Offsite::start(fleet)?;
    offsite.create_bucket()?;
    fleet.apply(
        &(text.to_owned() + &offsite.section(fleet, SECRET_KEY)?),
        FORM,
    )?;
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
    let node_uid = |fleet: &Fleet| {
        kubectl(
            fleet.node("n1")?,
            &["get", "node", "n1", "-o", "jsonpath={.metadata.uid}"],
        )
    };
    let lost_node = node_uid(fleet)?;
    back_up(fleet)?;
    offsite.with_backup(fleet, "snapshot verify", 0, &["secrets", "nodes"])?;

    after_backup(fleet)?;
    offsite.rebuild(fleet, flags)?;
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
