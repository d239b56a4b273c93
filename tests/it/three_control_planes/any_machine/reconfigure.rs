//! Changes the production cluster's settings, and drains and reboots its machines.

use crate::support::expect::{
    all_ready, ask_api_server, ensure_cordoned, says_nothing_to_do, system_field,
};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, edit, hosts, with_users_config};
use crate::support::production::{LEASE_HOLDERS, Production};
use crate::support::traffic::{ANSWERED, SOME, without_failed_requests};
use crate::support::updates::{API_SERVER, ARGUMENT, Processes};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::load::{Access, Load, Writes};
use quorate_tests::product::{Fleet, budget, virtual_ip};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

const POLICY_FILE: &str = "/etc/kubernetes/audit/policy.yaml";
/// The only object that the audit policy covers. Its name stands for the file's secret content.
const AUDITED: &str = "only-in-the-policy";
const CONTAINERD: &str = r#"version = 2
[plugins."io.containerd.grpc.v1.cri"]
max_concurrent_downloads = 7
"#;
/// The virtual IP moves when its holder reboots, which ends the connections to it.
const API_GAP: Duration = Duration::from_secs(5);

fn in_service(fleet: &Fleet) -> Result<()> {
    all_ready(fleet, &MEMBERS)?;
    ensure_cordoned(fleet.node("n1")?, &[])?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// Applies the file under load. It must restart `program` on every node, and none of `kept`.
fn roll_out(fleet: &Fleet, text: &str, program: &str, kept: &[&str]) -> Result<()> {
    let before = Processes::of(fleet)?;
    without_failed_requests(fleet, || fleet.apply(text, FORM).map(drop))?;
    let restarted = before.restarted(fleet, program)?;
    ensure!(
        restarted == MEMBERS,
        "{program} was restarted only on {restarted:?}"
    );
    before.ensure_kept(fleet, kept)?;
    in_service(fleet)?;
    says_nothing_to_do(&fleet.apply(text, FORM)?)
}

pub fn audit_policy(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    cluster.may_restart(&[API_SERVER], "its flags change");
    cluster.may_restart(&LEASE_HOLDERS, "their API server is away");
    let policy = serde_json::json!({
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "rules": [{
            "level": "Metadata",
            "resources": [{"resources": ["configmaps"], "resourceNames": [AUDITED]}],
        }],
    })
    .to_string();
    let settings = format!(
        "{ARGUMENT}, {{name: audit-policy-file, value: {POLICY_FILE}}}, {{name: audit-log-path, value: /var/log/audit/api.log}}]
      extraVolumes:
        - {{name: policy, hostPath: /etc/kubernetes/audit, mountPath: /etc/kubernetes/audit, readOnly: true}}
        - {{name: own-log, hostPath: /var/log/audit, mountPath: /var/log/audit, pathType: DirectoryOrCreate}}"
    );
    let text = edit(
        &with_users_config(&fleet.applied()?)?,
        &format!("{ARGUMENT}]"),
        &settings,
    )?;
    let text = format!(
        "{text}files: [{{path: {POLICY_FILE}, content: '{policy}', mode: '0600', roles: [control-plane]}}]\n"
    );
    let path = fleet.write_file("audit.yaml", &text)?;
    for format in [&[][..], &["-o", "json"][..]] {
        let command = [&["plan", "-f", path.as_str()][..], format].concat();
        let plan = fleet.quorate_output(&command, SOON)?;
        let printed = plan.printed();
        ensure!(plan.success() && printed.contains(POLICY_FILE), "{printed}");
        ensure!(
            !printed.contains(AUDITED),
            "the plan shows the file's content: {printed}"
        );
    }

    roll_out(
        fleet,
        &text,
        API_SERVER,
        &["etcd", "kubelet", "containerd", "kube-proxy"],
    )?;
    kubectl(fleet.node("n1")?, &["create", "configmap", AUDITED])?;
    for host in &fleet.nodes {
        ensure!(
            host.read_text(POLICY_FILE)? == policy,
            "{host} has another policy"
        );
        let mode = host.ok(["stat", "--format=%a", POLICY_FILE])?;
        ensure!(mode.trim() == "600", "{host}: the policy's mode is {mode}");
        ask_api_server(
            host,
            &format!("/api/v1/namespaces/default/configmaps/{AUDITED}"),
        )?;
        eventually(SOON, &format!("{host} to log the request"), || {
            let log = host.read_text("/var/log/audit/api.log")?;
            Ok(log.contains(AUDITED).then_some(()))
        })?;
        let journal = host.ok(["journalctl", "--no-pager", "--unit=quorate-*"])?;
        ensure!(
            !journal.contains(AUDITED),
            "{host} has logged the file's content"
        );
    }
    Ok(())
}

/// The applied file with one more line in its kubeadm document of this kind.
fn with_setting(fleet: &Fleet, kind: &str, line: &str) -> Result<String> {
    let kind = format!("kind: {kind}");
    edit(&fleet.applied()?, &kind, &format!("{kind}\n    {line}"))
}

pub fn kubelet_setting(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let text = with_setting(fleet, "KubeletConfiguration", "maxPods: 77")?;
    roll_out(fleet, &text, "kubelet", &[API_SERVER, "etcd", "containerd"])?;
    eventually(SOON, "every node to report its new capacity", || {
        let pods = system_field(fleet.node("n1")?, "nodes", ".items[*].status.capacity.pods")?;
        ensure!(pods == "77 77 77", "{pods}");
        Ok(Some(()))
    })
}

pub fn kube_proxy_setting(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    cluster.may_restart(&["kube-proxy"], "its settings change");
    let n1 = fleet.node("n1")?;
    let field = |path: &str| system_field(n1, "configmap/kube-proxy", path);
    let kubeconfig = field(r".data.kubeconfig\.conf")?;
    let edited = field(r".data.config\.conf")?.replace("strictARP: false", "strictARP: true");
    let patch = serde_json::json!({"data": {"config.conf": edited}}).to_string();
    kubectl(
        n1,
        &[
            "-n",
            "kube-system",
            "patch",
            "configmap/kube-proxy",
            "-p",
            &patch,
        ],
    )?;
    let text = with_setting(
        fleet,
        "KubeProxyConfiguration",
        "iptables: {syncPeriod: 47s}",
    )?;
    roll_out(
        fleet,
        &text,
        "kube-proxy",
        &[API_SERVER, "etcd", "kubelet", "containerd"],
    )?;
    let config = field(r".data.config\.conf")?;
    ensure!(config.contains("syncPeriod: 47s"), "{config}");
    ensure!(
        config.contains("strictARP: true"),
        "the edit is lost: {config}"
    );
    let now = field(r".data.kubeconfig\.conf")?;
    ensure!(
        now == kubeconfig,
        "kube-proxy has left the node-local proxy: {now}"
    );
    Ok(())
}

pub fn containerd_setting(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    fleet.write_file("downloads.toml", CONTAINERD)?;
    let drop_in = "containerd: {dropIns: {downloads: downloads.toml}, ";
    let text = edit(&fleet.applied()?, "containerd: {", drop_in)?;
    roll_out(fleet, &text, "containerd", &[API_SERVER, "etcd"])?;
    for host in &fleet.nodes {
        let config = host.ok(["containerd", "config", "dump"])?;
        ensure!(
            config.contains("max_concurrent_downloads = 7"),
            "{host}: {config}"
        );
    }
    Ok(())
}

/// A node that has a pod with a budget.
fn guarded_node(host: &Host) -> Result<String> {
    Ok(budget::pods(host)?.pop().context("no pod with a budget")?.1)
}

pub fn blocked_drain(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let n1 = fleet.node("n1")?;
    let text = fleet.applied()?;
    fleet.apply(&format!("{text}rollout: {{drainTimeout: 10s}}\n"), FORM)?;
    budget::deploy(n1, "n2", budget::REPLICAS)?;
    let pods = budget::pods(n1)?;
    let node = guarded_node(n1)?;
    cluster.may_restart(
        &[&format!("{node}/default/"), "coredns", "traefik"],
        "the node is drained",
    );
    let output = fleet.quorate_output(&["node", "drain", &node, "--yes"], FORM)?;
    let printed = output.printed();
    println!("{printed}");
    let names_pod = pods.iter().any(|it| printed.contains(&it.0));
    let explained = names_pod && printed.contains(budget::BUDGET);
    ensure!(
        !output.success() && explained,
        "the drain ended with {}",
        output.status
    );
    ensure!(
        budget::pods(n1)? == pods,
        "a pod was evicted in spite of its budget"
    );
    fleet.quorate(&["node", "uncordon", &node])?;
    fleet.apply(&text, FORM)?;
    // The budget must not block the drains of later steps.
    budget::deploy(n1, "n2", 1)?;
    in_service(fleet)
}

pub fn drain_and_uncordon(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let n1 = fleet.node("n1")?;
    budget::deploy(n1, "n2", 1)?;
    let node = guarded_node(n1)?;
    cluster.may_restart(
        &[&format!("{node}/default/"), "coredns", "traefik"],
        "the node is drained",
    );
    fleet.quorate(&["node", "drain", &node, "--yes"])?;
    let pods = budget::pods(n1)?;
    ensure!(
        pods.iter().all(|it| it.1 != node),
        "{node} still has pods: {pods:?}"
    );
    // An apply does not undo the operator's drain.
    fleet.apply(&fleet.applied()?, FORM)?;
    ensure_cordoned(n1, &[&node])?;
    fleet.quorate(&["node", "uncordon", &node])?;
    in_service(fleet)
}

pub fn reboot_required(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    const REQUIRED: [&str; 2] = ["n1", "n3"];
    for host in hosts(fleet, &REQUIRED)? {
        let text = "*** System restart required ***\n";
        host.write("/run/reboot-required", text, 0o644)?;
        // The coordinator learns of the file from a later report of the agent.
        host.ok(["systemctl", "restart", "quorate-agent"])?;
    }
    for (selection, expected) in [("--required", &REQUIRED[..]), ("--all", &MEMBERS)] {
        eventually(SOON, &format!("{selection} to select {expected:?}"), || {
            let plan = fleet.json(&["node", "reboot", selection, "--dry-run"])?;
            let nodes: BTreeSet<String> = serde_json::from_value(plan["nodes"].clone())?;
            ensure!(nodes.iter().eq(expected), "{plan}");
            Ok(Some(()))
        })?;
    }
    in_service(fleet)?;
    cluster.may_restart(&REQUIRED, "they reboot");
    reboot(fleet, &REQUIRED)
}

fn boot_ids(fleet: &Fleet) -> Result<Vec<String>> {
    let read = |host: &Host| host.read_text("/proc/sys/kernel/random/boot_id");
    fleet.nodes.iter().map(read).collect()
}

/// A lab host powers off when it reboots itself, so this boots it again, as its firmware would.
fn reboot(fleet: &Fleet, expected: &[&str]) -> Result<()> {
    let before = boot_ids(fleet)?;
    let writes = Arc::new(Writes::default());
    let access = Access::kubernetes(fleet.node("n1")?)?.recording(&writes);
    let load = Load::start(&fleet.lab, access, &[virtual_ip::api()])?;
    load.at_rate(10);
    let start = Instant::now();
    fleet.quorate(&["node", "reboot", "--required", "--yes", "--no-wait"])?;
    let operation = fleet.newest_operation()?;
    for _ in expected {
        let off = || fleet.nodes.iter().find(|it| !it.running());
        fleet.during_operation(FORM, "a node to reboot", || Ok(off().is_some()))?;
        let host = off().context("the node has booted by itself")?;
        println!("{host} is off after {:.0?}", start.elapsed());
        for other in fleet.nodes.iter().filter(|it| it.name() != host.name()) {
            ask_api_server(other, "/readyz")
                .with_context(|| format!("{host} rebooted while {other} did not serve"))?;
        }
        host.boot()?;
        fleet.wait_connected(host.name())?;
    }
    fleet.wait_operation(&operation, FORM)?;
    load.answered(SOME, ANSWERED)?;
    let gap = writes.longest_gap(start);
    println!("{}; the longest gap was {gap:.1?}", load.finish()?);
    ensure!(gap <= API_GAP, "no write for {gap:.1?}");

    let after = boot_ids(fleet)?;
    let changed = (0..MEMBERS.len()).filter(|at| before[*at] != after[*at]);
    let rebooted: Vec<&str> = changed.map(|at| MEMBERS[at]).collect();
    ensure!(rebooted == expected, "{rebooted:?} have new boot IDs");
    in_service(fleet)
}
