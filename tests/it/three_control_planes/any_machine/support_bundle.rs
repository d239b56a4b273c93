//! A support bundle from a cluster whose API is down, with secrets planted wherever the bundle reads.

use crate::support::fleets::{STATIC_ETCD, sh};
use crate::support::secrets::secret_patterns;
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::kubectl;
use std::time::Duration;

/// Every planted value has this in it. `$1` is a private key.
const MARK: &str = "pl4nted";
const PLANT: &str = r#"
    say() { systemd-cat --identifier=quorate-agent; }
    { echo 'sown: password=pl4nted-1 "token": "pl4nted-2" Authorization: Bearer pl4nted-3 https://user:pl4nted-4@proxy'
      echo 'abcdef.pl4nted000000005 eyJpl4nted00000000000006.e30.c2ln'; cat "$1"; } | say
    for log in /var/log/pods/kube-system_etcd-*/etcd/*.log; do echo '2026-01-01T00:00:00Z stderr F sown: --client-secret=pl4nted-7' >>"$log"; done
    sed -i 's/^    image:/    env: [{name: SOWN, value: pl4nted-8}]\n&/' /etc/kubernetes/manifests/kube-scheduler.yaml
    echo '# stats auth admin:pl4nted-9' >>/var/lib/kubelet/config.yaml
    echo '# sown: --token pl4nted-10' >>/var/lib/kubelet/kubeadm-flags.env
    journalctl --sync
"#;

/// Takes the planted values out of n2's files, and starts its kubelet.
pub fn undo(fleet: &Fleet) -> Result<()> {
    let files = "/etc/kubernetes/manifests/kube-scheduler.yaml /var/lib/kubelet/config.yaml /var/lib/kubelet/kubeadm-flags.env";
    let script = format!("sed -i /{MARK}/d {files}; systemctl start kubelet");
    sh(fleet.node("n2")?, &script).map(drop)
}

/// Starts with n3 down, and stops etcd on n2.
pub fn without_the_api(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let n2 = fleet.node("n2")?;
    let co = &fleet.coordinator;
    n2.ok(["sh", "-ec", PLANT, "sh", "/etc/kubernetes/pki/ca.key"])?;
    sh(
        n2,
        &format!("systemctl stop kubelet; pkill -KILL {STATIC_ETCD}"),
    )?;
    eventually(Duration::from_secs(60), "the API to be down", || {
        Ok(kubectl(n1, &["get", "nodes", "--request-timeout=2s"])
            .is_err()
            .then_some(()))
    })?;

    let output = fleet.quorate_output(
        &[
            "support-bundle",
            "--cluster=prod",
            "-f",
            "/root/bundle.tar.gz",
        ],
        Duration::from_secs(120),
    )?;
    println!("{}{}", output.stdout, output.stderr);
    let (causes, unanswered) = output
        .stdout
        .split_once("Nodes that did not answer")
        .unwrap_or_default();
    ensure!(
        output.success()
            && causes.contains("1. n3: ")
            && causes.contains("n2: kubelet")
            && causes.contains("(leads to n2: ")
            && causes.contains("n2: etcd is not running")
            && unanswered.contains("  n3: ")
    );
    let names = co.ok(["tar", "-tf", "/root/bundle.tar.gz"])?;
    ensure!(names.starts_with("support-bundle/summary.txt\n"), "{names}");

    let file = |name: &str| {
        co.ok([
            "tar",
            "-xOf",
            "/root/bundle.tar.gz",
            &format!("support-bundle/{name}"),
        ])
    };
    for (name, text) in [
        ("status.json", "prod"),
        ("checks.json", "EtcdQuorum"),
        ("operations.json", "apply"),
        ("nodes/n1/report.json", "peer_urls"),
        ("nodes/n2/logs/agent.log", "sown: password="),
        ("nodes/n2/logs/etcd.log", "sown: --client-secret="),
        ("nodes/n2/manifests/kube-scheduler.yaml", "SOWN"),
        ("nodes/n2/config/kubeadm-flags.env", "\n[redacted]\n"),
        ("nodes/n2/config/kubelet.yaml", "[redacted]"),
        ("nodes/n2/config/haproxy.cfg", "listen api"),
        ("nodes/n2/network/routes.txt", "default via"),
        ("nodes/n2/firewall/iptables.txt", "KUBE-SERVICES"),
        ("nodes/w1/disks/space.txt", "Avail"),
    ] {
        ensure!(
            file(name)?.contains(text),
            "{name} lacks {text}: {}",
            file(name)?
        );
    }
    let all = co.ok(["tar", "-xOf", "/root/bundle.tar.gz"])?;
    for secret in secret_patterns(fleet, n2)?.lines().chain([MARK]) {
        let leaks = Vec::from_iter(all.lines().filter(|it| it.contains(secret)));
        ensure!(leaks.is_empty(), "{leaks:#?}");
    }
    Ok(())
}
