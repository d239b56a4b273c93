//! A running cluster gets the `security` section, and then all of its keys are rotated while clients use it.

use crate::support::clusters::with_one_worker;
use crate::support::expect::{
    all_ready, ensure_apply_fails, ensure_serves, says_nothing_to_do, system_field,
};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, api_on, hosts, sh};
use crate::support::nodes::kill;
use crate::support::recovery::{kubectl_retried, recover, snapshot_on};
use crate::support::traffic::{finish_without_failures, without_failed_requests};
use crate::support::updates::UPGRADED;
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::eventually;
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::product::load::{Access, Load};
use quorate_tests::product::{Fleet, etcd};
use quorate_tests::{runner::Steps, steps};
use std::time::Duration;

const NODES: [&str; 4] = ["n1", "n2", "n3", "w1"];
const STAGES: Duration = Duration::from_secs(1200);
/// Names the snapshot from before the rotation and the node that has it. The file is on the coordinator's host.
const SNAPSHOT: &str = "/root/snapshot-and-holder";
const HOST_NETWORK: &str = r#"--overrides={"spec": {"hostNetwork": true}}"#;
const KUBECTL: &str = "kubectl --kubeconfig /etc/kubernetes/admin.conf";
const ETCD: &str =
    "etcdctl --endpoints https://127.0.0.1:2379 --cacert /etc/kubernetes/pki/etcd/ca.crt";

/// It has no checkpoints, because the callers would count a power cut as failed calls.
pub fn a_running_cluster_is_secured_and_all_keys_are_rotated() -> Steps<Fleet> {
    Steps::on(with_one_worker)
        .prepare(steps![secure])
        .each(steps![is_secure])
        .prepare(steps![start_callers, take_a_snapshot, trust_both, complete])
        .each(steps![
            no_call_failed,
            old_keys_are_refused,
            restore_from_before_the_rotation,
        ])
}

fn secure(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    sh(
        n1,
        &format!(
            "{KUBECTL} create secret generic early --from-literal=a=b && {KUBECTL} create namespace host"
        ),
    )?;
    kubectl_retried(
        n1,
        &[
            "run",
            "p",
            "-n",
            "host",
            HOST_NETWORK,
            "--image",
            kit::BUSYBOX,
            "--command",
            "--",
            "sleep",
            "9999",
        ],
    )?;
    sh(
        fleet.node("w1")?,
        "echo 'seccompDefault: false' >>/var/lib/kubelet/config.yaml",
    )?;
    let text = fleet.applied()? + "security: {profile: cis}\n";
    let label = "pod-security.kubernetes.io/enforce=privileged";
    ensure_apply_fails(
        fleet,
        &text,
        &[&format!("kubectl label namespace host {label}")],
    )?;
    kubectl(n1, &["label", "namespace", "host", label])?;

    without_failed_requests(fleet, || fleet.apply(&text, UPGRADED).map(drop))?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

fn is_secure(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    encryption_key(fleet)?;
    let privileged = kubectl(n1, &["run", "p", HOST_NETWORK, "--image", kit::BUSYBOX]);
    ensure!(
        format!("{privileged:?}").contains("violates PodSecurity"),
        "{privileged:?}"
    );
    kubectl(n1, &["exec", "p", "-n", "host", "--", "true"])?;
    sh(
        n1,
        "grep -q secrets /var/log/quorate-audit/audit.log && test $(stat -c %U /var/lib/etcd) = etcd",
    )?;
    sh(
        n1,
        "grep -q 'seccompDefault: true' /var/lib/kubelet/config.yaml",
    )?;
    sh(
        fleet.node("w1")?,
        "grep -q 'seccompDefault: false' /var/lib/kubelet/config.yaml",
    )
    .map(drop)
}

/// The name of the key that has encrypted all Secrets.
fn encryption_key(fleet: &Fleet) -> Result<String> {
    let pair = "--cert /etc/kubernetes/pki/etcd/peer.crt --key /etc/kubernetes/pki/etcd/peer.key";
    let heads =
        "grep -aA1 '^/registry/secrets/' | grep -av '^/registry\\|^--' | cut -d: -f1-5 | sort -u";
    let found = sh(
        fleet.node("n1")?,
        &format!("{ETCD} {pair} get --prefix /registry/secrets/ | {heads}"),
    )?;
    ensure!(
        found.starts_with("k8s:enc:secretbox:v1:") && found.lines().count() == 1,
        "{found}"
    );
    Ok(found)
}

/// Also keeps the credentials that must stop working.
fn start_callers(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let image = kit::image_name(&kit::folder()?, "coredns")?;
    let manifest = include_str!("keys/caller.yaml").replace("COREDNS_IMAGE", &image);
    kubernetes::apply(n1, &manifest)?;
    kubectl(
        n1,
        &[
            "rollout",
            "status",
            "-n",
            "kube-system",
            "deployment/caller",
        ],
    )?;
    sh(
        n1,
        &format!(
            "cp -a /etc/kubernetes /root/old && {KUBECTL} create token caller -n kube-system --duration 2h >/root/old/token"
        ),
    )?;
    n1.write("/root/old/encryption-key", encryption_key(fleet)?, 0o600)?;
    ensure!(
        accepted_old_credentials(fleet)?.len() == 10,
        "they must work before the rotation"
    );
    Ok(())
}

fn take_a_snapshot(fleet: &Fleet) -> Result<()> {
    let (snapshot, holder) = snapshot_on(fleet, &MEMBERS)?;
    let noted = format!("{snapshot} {holder}");
    fleet.coordinator.write(SNAPSHOT, noted, 0o644)
}

/// Starts a stage or two, and kills the coordinator when each of them has reached the second control plane.
fn rotate(fleet: &Fleet, flags: &[&str], stages: &[&str]) -> Result<()> {
    let command = [&["certificates", "rotate", "--yes", "--no-wait"], flags].concat();
    println!("{}", fleet.quorate(&command)?);
    let operation = fleet.newest_operation()?;
    let n2 = fleet.node("n2")?;
    for stage in stages {
        fleet.during_operation(STAGES, stage, || {
            Ok(n2
                .run(["grep", "-rq", stage, "/etc/kubernetes/manifests"])?
                .success())
        })?;
        kill(&fleet.coordinator, "quorate-coordinator.service")?;
        fleet.wait_coordinator()?;
    }
    fleet.wait_operation(&operation, STAGES)
}

fn trust_both(fleet: &Fleet) -> Result<()> {
    without_failed_requests(fleet, || rotate(fleet, &[], &["TRUST"]))
}

fn complete(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    fleet.quorate(&["kubeconfig", CLUSTER, "-f", "/root/both"])?;
    n1.copy_from(&fleet.coordinator, "/root/both")?;
    let access = Access::kubeconfig(n1, "/root/both")?.writing();
    let load = Load::start(&fleet.lab, access, &[api_on(fleet, "lb1")?])?;
    load.at_rate(20);
    load.handshake_every(10.try_into()?);
    rotate(fleet, &["--complete"], &["SIGN", "RETIRE"])?;
    finish_without_failures(load)
}

fn no_call_failed(fleet: &Fleet) -> Result<()> {
    let w1 = fleet.node("w1")?;
    let calls = w1.read_text("/var/log/caller/calls")?;
    let failed = Vec::from_iter(calls.lines().filter(|it| *it != "ok"));
    println!("the pods made {} calls", calls.lines().count());
    ensure!(
        failed.is_empty() && calls.lines().count() > 500,
        "{failed:#?}\n{}",
        w1.read_text("/var/log/caller/errors")?
    );
    Ok(())
}

fn old_keys_are_refused(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let accepted = accepted_old_credentials(fleet)?;
    ensure!(accepted.is_empty(), "{accepted:#?}");
    ensure!(encryption_key(fleet)? != n1.read_text("/root/old/encryption-key")?);
    only_new_cas_are_published(fleet, "n1")?;
    kubectl(n1, &["exec", "p", "-n", "host", "--", "true"])?;
    ensure!(etcd::voters(n1)?.len() == 3);
    all_ready(fleet, &NODES)?;
    ensure_serves(fleet, "n1")
}

fn restore_from_before_the_rotation(fleet: &Fleet) -> Result<()> {
    let noted = fleet.coordinator.read_text(SNAPSHOT)?;
    let (snapshot, holder) = noted.split_once(' ').context("no snapshot is noted")?;
    recover(
        fleet,
        &format!("--snapshot {snapshot} --from-member {holder}"),
    )?;
    let secret = kubectl_retried(
        fleet.node(holder)?,
        &["get", "secret", "early", "-o", "jsonpath={.data.a}"],
    )?;
    ensure!(secret == "Yg==", "{secret}");
    only_new_cas_are_published(fleet, holder)
}

/// Tries the old admin.conf, token and etcd certificate on each server, and the old certificate for kubelets on the worker. The clients
/// accept any server, so that only the server can refuse.
fn accepted_old_credentials(fleet: &Fleet) -> Result<Vec<String>> {
    let client = "kubectl --insecure-skip-tls-verify --request-timeout 10s";
    let kubelet = "--client-certificate /root/old/pki/apiserver-kubelet-client.crt --client-key /root/old/pki/apiserver-kubelet-client.key";
    let mut attempts = vec![format!(
        "{client} --kubeconfig /dev/null {kubelet} -s https://{}:10250 get --raw /pods",
        fleet.node("w1")?.ip()
    )];
    for at in hosts(fleet, &MEMBERS)?.iter().map(|it| it.ip()) {
        let pair = "--cert /root/old/pki/apiserver-etcd-client.crt --key /root/old/pki/apiserver-etcd-client.key";
        attempts.extend([
            format!("{client} --kubeconfig /root/old/admin.conf -s https://{at}:6443 get namespace default"),
            format!("{client} --kubeconfig /dev/null --token $(cat /root/old/token) -s https://{at}:6443 get namespace default"),
            format!("{} {pair} get a", ETCD.replace("127.0.0.1", &at.to_string())),
        ]);
    }
    let n1 = fleet.node("n1")?;
    attempts.retain(|it| sh(n1, it).is_ok());
    Ok(attempts)
}

/// Aggregated API servers trust the CAs in this ConfigMap.
fn only_new_cas_are_published(fleet: &Fleet, from: &str) -> Result<()> {
    let host = fleet.node(from)?;
    for (key, file) in [
        ("client-ca-file", "ca.crt"),
        ("requestheader-client-ca-file", "front-proxy-ca.crt"),
    ] {
        let map = "configmap/extension-apiserver-authentication";
        let path = format!(".data.{key}");
        let published = eventually(SOON, map, || system_field(host, map, &path).map(Some))?;
        let new = host.read_text(&format!("/etc/kubernetes/pki/{file}"))?;
        let old = fleet
            .node("n1")?
            .read_text(&format!("/root/old/pki/{file}"))?;
        ensure!(
            published == new && !new.contains(&old),
            "{key}: {published}"
        );
    }
    Ok(())
}
