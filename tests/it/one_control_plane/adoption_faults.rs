//! Adopts clusters that have been neglected, and one that quorate had formed with most of its features.

use crate::support::adoption::{
    FLAG, IGNORED, KUBELET_CONFIG, MANIFEST, adopt, pods_settled_after_boot, untouched,
};
use crate::support::certificates::change_certificates;
use crate::support::clusters::{WORKER_FILES, plain_without_an_agent, with_node_local_proxies};
use crate::support::expect::{
    all_ready, ensure_apply_fails, ensure_says, ensure_voters, says_nothing_to_do,
};
use crate::support::fleets::{CLUSTER, FORM, SOON, edit, hosts, sh};
use crate::support::recovery::{
    has_config_map, kubectl_retried, recover, recovery_plan, snapshot_on,
};
use crate::support::repair::named_and_repaired;
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_pki::{Ca, Leaf, Usage, inspect_pem};
use quorate_tests::lab::eventually;
use quorate_tests::product::{Fleet, etcd, virtual_ip};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use std::time::{Duration, SystemTime};

const PKI: &str = "/etc/kubernetes/pki";
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// It has no checkpoints, because a boot would change what the neglected nodes run.
pub fn a_neglected_cluster_is_adopted_and_mended() -> Steps<Fleet> {
    Steps::on(plain_without_an_agent)
        .each(steps![a_missing_ca_key_is_refused])
        .prepare(steps![
            expired_certificates,
            ghost_and_missing_agent,
            a_late_agent_changes_nothing,
            left_by_hand,
        ])
        .each(steps![
            conflicting_edit,
            restore,
            is_given_back_and_adopted_again,
        ])
}

fn a_missing_ca_key_is_refused(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let key = format!("{PKI}/ca.key");
    n1.ok(["mv", &key, "/root/ca.key"])?;
    untouched(fleet, &["n1"], || {
        ensure_says(
            &adopt(fleet, "n1", &["--yes"])?,
            5,
            &[&format!("the CA key {key} is missing")],
        )
    })?;
    n1.ok(["mv", "/root/ca.key", &key])?;
    ensure!(
        !n1.has("/var/lib/quorate-agent/marks.json")?,
        "the node was marked"
    );
    ensure!(
        !fleet.coordinator.has("/root/cluster.yaml")?,
        "the file was written"
    );
    Ok(())
}

/// The API cannot be used, so the first adoption reads only files.
fn expired_certificates(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let text = |file: &str| n1.read_text(&format!("{PKI}/{file}"));
    for (name, ca) in [
        ("apiserver", "ca"),
        ("apiserver-etcd-client", "etcd/ca"),
        ("etcd/server", "etcd/ca"),
    ] {
        let ca = Ca::load(&text(&format!("{ca}.crt"))?, &text(&format!("{ca}.key"))?)?.of_cluster();
        let certificate = text(&format!("{name}.crt"))?;
        let key = text(&format!("{name}.key"))?;
        let names = inspect_pem(&certificate)?.remove(0).names;
        let old = ca.reissue(
            &certificate,
            &key,
            &names,
            YEAR + Duration::from_secs(2),
            SystemTime::now() - YEAR,
        )?;
        n1.write(&format!("{PKI}/{name}.crt"), old.issued.cert_pem, 0o644)?;
    }
    eventually(SOON, "the expiry to be reported", || {
        let output = adopt(fleet, "n1", &["--dry-run"])?;
        ensure_says(
            &output,
            0,
            &[
                "have expired",
                "quorate certificates renew --cluster prod",
                "adopt prod again",
            ],
        )
        .map(Some)
    })?;
    ensure_says(&adopt(fleet, "n1", &["--yes"])?, 0, &[])?;
    let changed = fleet.try_apply(&(fleet.applied()? + IGNORED), FORM)?;
    ensure_says(&changed, 5, &["adopt prod again"])?;
    change_certificates(fleet, &["renew"])
}

fn ghost_and_missing_agent(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    etcd::etcdctl(
        n1,
        None,
        &[
            "member",
            "add",
            "gone",
            "--learner",
            "--peer-urls=https://10.77.0.99:2380",
        ],
    )?;
    n1.write(
        "/etc/cron.d/renew",
        "0 3 1 * * root kubeadm certs renew all\n",
        0o644,
    )?;
    n1.ok(["cp", MANIFEST, &format!("{MANIFEST}.bak")])?;
    let shown = [
        "kube-apiserver.yaml.bak; after the adoption: quorate repair StaticPods",
        "no file sets net.ipv4.ip_forward",
        "quorate member remove",
        "no agent is connected on w1",
        "a cron job in /etc/cron.d/renew",
        FLAG,
    ];
    let plan = eventually(SOON, "the member to be reported", || {
        let output = adopt(fleet, "n1", &["--dry-run"])?;
        ensure_says(&output, 0, &shown).map(|()| Some(output.stdout))
    })?;
    ensure_says(&adopt(fleet, "n1", &["--yes"])?, 0, &shown)?;
    let command = plan
        .lines()
        .find_map(|it| it.split_once("quorate member remove "))
        .context("no command")?
        .1;
    fleet.quorate(
        &[
            vec!["member", "remove", "--yes"],
            command.split(' ').collect(),
        ]
        .concat(),
    )?;
    ensure_voters(n1, &["n1"])?;
    eventually(SOON, "the file to apply", || {
        says_nothing_to_do(&fleet.try_apply(&fleet.applied()?, FORM)?).map(Some)
    })
}

fn a_late_agent_changes_nothing(fleet: &mut Fleet) -> Result<()> {
    let w1 = fleet.lab.find("w1")?;
    fleet.enroll(&w1)?;
    // Hosts that were kept have it among their nodes already.
    if fleet.node("w1").is_err() {
        fleet.nodes.push(w1);
    }
    untouched(fleet, &["n1", "w1"], || {
        fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
    })
}

/// Besides what the adoption has warned of, the worker's kubelet has two expired certificates that it never renews.
fn left_by_hand(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let w1 = fleet.node("w1")?;
    let now = SystemTime::now();
    let own = Ca::create("w1-ca@1700000000", YEAR, now - YEAR)?;
    let serving = own.issue(&Leaf::new("w1", Usage::Client, YEAR / 2), now - YEAR)?;
    let ca = Ca::load(
        &n1.read_text(&format!("{PKI}/ca.crt"))?,
        &n1.read_text(&format!("{PKI}/ca.key"))?,
    )?
    .of_cluster();
    let client = ca.issue(
        &Leaf::new("system:node:w1", Usage::Client, Duration::from_secs(1)),
        now,
    )?;
    sh(
        w1,
        &format!(
            "systemctl stop kubelet; rm /var/lib/kubelet/pki/*; sed -i /^serverTLSBootstrap/d {KUBELET_CONFIG}"
        ),
    )?;
    w1.write(
        "/var/lib/kubelet/pki/kubelet.crt",
        serving.issued.cert_pem,
        0o644,
    )?;
    w1.write(
        "/var/lib/kubelet/pki/kubelet.key",
        serving.key_pem.as_bytes(),
        0o600,
    )?;
    let [certificate, key] =
        [&client.issued.cert_pem, &*client.key_pem].map(|it| STANDARD.encode(it));
    let embed = format!(
        "s|client-certificate: .*|client-certificate-data: {certificate}|; s|client-key: .*|client-key-data: {key}|"
    );
    w1.ok(["sed", "-i", &embed, "/etc/kubernetes/kubelet.conf"])?;
    w1.ok(["systemctl", "start", "kubelet"])?;

    let faults = [
        "kubelet.crt has expired",
        "kubelet.conf has expired",
        "kube-apiserver.yaml.bak",
        "would not work after a reboot",
    ];
    named_and_repaired(fleet, &faults)?;
    all_ready(fleet, &["n1", "w1"])?;
    sh(w1, "grep -q ip_forward /etc/sysctl.d/*; openssl x509 -checkend 86400 -in /var/lib/kubelet/pki/kubelet.crt").map(drop)
}

/// The cluster file sets the flag that was edited by hand to another value.
fn conflicting_edit(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let argument = "      extraArgs:\n      - {name: request-timeout, value: 2m}\n";
    let text = edit(&fleet.applied()?, "      extraArgs:\n", argument)?;
    ensure_apply_fails(
        fleet,
        &text,
        &[FLAG, "add LocalEdits to ignorePreflightErrors"],
    )?;
    ensure!(n1.read_text(MANIFEST)?.contains(FLAG), "the edit is lost");
    ensure_says(
        &fleet.apply(&(text + "ignorePreflightErrors: [LocalEdits]\n"), FORM)?,
        0,
        &["replacing a local edit"],
    )?;
    ensure!(
        n1.read_text(MANIFEST)?.contains("--request-timeout=2m"),
        "the file's value is missing"
    );
    Ok(())
}

fn restore(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let (id, holder) = snapshot_on(fleet, &["n1"])?;
    kubectl_retried(n1, &["create", "configmap", "after"])?;
    recovery_plan(fleet, &["--snapshot", &id, "--from-member", &holder])?;
    recover(fleet, &format!("--snapshot {id} --from-member {holder}"))?;
    ensure!(
        !has_config_map(n1, "after")?,
        "a later write survived the restore"
    );
    all_ready(fleet, &["n1", "w1"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

fn is_given_back_and_adopted_again(fleet: &Fleet) -> Result<()> {
    let forget = ["cluster", "forget", CLUSTER, "--yes"];
    untouched(fleet, &["n1", "w1"], || fleet.quorate(&forget).map(drop))?;
    kubectl_retried(fleet.node("n1")?, &["create", "configmap", "given-back"])?;
    ensure_says(&adopt(fleet, "n1", &["--yes"])?, 0, &[])?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

pub fn a_new_coordinator_reads_back_load_balancers_labels_and_proxies() -> Steps<Fleet> {
    Steps::on(with_node_local_proxies)
        .prepare(steps![a_new_coordinator_adopts_it])
        .each(steps![
            the_written_file_has_the_settings,
            unread_files_are_not_dropped,
        ])
        .with_checkpoints()
}

fn a_new_coordinator_adopts_it(fleet: &mut Fleet) -> Result<()> {
    const KUBELETS: [&str; 2] = ["n1", "w1"];
    pods_settled_after_boot(&hosts(fleet, &KUBELETS)?)?;
    fleet.replace_coordinator("co2")?.power_cut()?;
    let endpoint = virtual_ip::api().to_string();
    let balancer = || fleet.node("lb1")?.ok(["pgrep", "haproxy|keepalived"]);
    let before = balancer()?;
    untouched(fleet, &KUBELETS, || {
        for node in &fleet.nodes {
            fleet.enroll_again(node)?;
        }
        ensure_says(
            &adopt(fleet, "n1", &["--yes"])?,
            0,
            &[&endpoint, "`files` of an earlier cluster file"],
        )?;
        fleet.wait_health(CLUSTER, "healthy", SOON)?;
        says_nothing_to_do(&fleet.apply(&fleet.applied()?, FORM)?)
    })?;
    ensure!(balancer()? == before, "the load balancer was reloaded");
    Ok(())
}

fn the_written_file_has_the_settings(fleet: &Fleet) -> Result<()> {
    let written = fleet.applied()?;
    println!("{written}");
    for part in [
        "tier: app",
        "PreferNoSchedule",
        "zone: a",
        "backendPort: 30080",
        "nodeLocal: true",
        "api.user.example",
    ] {
        ensure!(written.contains(part), "the file lacks {part}");
    }
    Ok(())
}

fn unread_files_are_not_dropped(fleet: &Fleet) -> Result<()> {
    let text = fleet.applied()? + IGNORED;
    let refused = fleet.try_apply(&text, FORM)?;
    ensure_says(&refused, 5, &["`files`", "UnreadSettings"])?;
    fleet.apply(&(text + WORKER_FILES), FORM)?;
    ensure!(
        fleet.node("w1")?.read_text("/etc/note")? == "kept",
        "the file is lost"
    );
    Ok(())
}
