//! A cluster that plain kubeadm has made is adopted, grows, is upgraded, and outlives its coordinator.

use crate::formation::{ensure_voters, hosts, says_nothing_to_do};
use crate::kubernetes::{FORM, all_ready};
use crate::lifecycle::{self, Step, run_steps};
use crate::rollout::{self, ARGUMENT, SOON, edit};
use crate::rotation::{self, ANSWERED, CLUSTER, MEMBERS, SOME};
use anyhow::{Context, Result, anyhow, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, Output, eventually};
use quorate_tests::product::by_hand::kubeadm::Kubeadm;
use quorate_tests::product::by_hand::{self, Role};
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures};
use quorate_tests::product::{Fleet, virtual_ip, workload};
use std::collections::BTreeSet;
use std::path::Path;
use std::thread;

const NODES: [&str; 5] = ["n1", "n2", "n3", "w1", "w2"];
pub const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const KUBELET: &str = "/var/lib/kubelet/config.yaml";
pub const FLAG: &str = "--request-timeout=1m30s";
const MAX_PODS: &str = "maxPods: 77";
/// What lab hosts need to pass the preflight checks.
pub const IGNORED: &str =
    "ignorePreflightErrors: [SystemVerification, KernelModules, EtcdDiskLatency, UniqueMac]\n";
/// The processes, and the files that they were started from. A child with its parent's name is left out, because it is about to
/// run another program or is a draining HAProxy worker. A reload shows in the newest worker.
const STATE: &str = r"ps -eo pid,ppid,comm | awk '{name[$1] = $3; parent[$1] = $2}
        END {for (id in parent) if (name[parent[id]] != name[id]) print id, name[id]}' |
        grep -E ' (containerd|coredns|etcd|haproxy|httpd|keepalived|kubelet|kube-[a-z]+)$' | sort
    pgrep --newest --list-name --exact haproxy
    find /etc/kubernetes /etc/containerd /etc/haproxy /var/lib/kubelet/*.yaml /var/lib/kubelet/*.env -type f -printf '%T@ %p\n' 2>/dev/null | sort";

const STEPS: [Step; 5] = [
    ("plain kubeadm", set_up),
    ("adopt under load", adopt_under_load),
    ("grow to three control planes behind a virtual IP", grow),
    rollout::UPGRADE,
    ("the edits are kept", edits_are_kept),
];

#[test]
fn a_plain_cluster_is_adopted_and_lives_on() -> Result<()> {
    let mut fleet = after_steps(&[], &STEPS)?;
    a_new_coordinator_takes_over(&mut fleet).context("step: a new coordinator")
}

#[test]
#[ignore = "runs in tests/run full"]
fn the_control_plane_that_kubeadm_has_made_is_replaced() -> Result<()> {
    after_steps(
        &["n4"],
        &[
            &STEPS[..3],
            &[("pod traffic", lifecycle::pod_traffic), lifecycle::REPLACE],
        ]
        .concat(),
    )
    .map(drop)
}

fn after_steps(spare: &[&str], steps: &[Step]) -> Result<Fleet> {
    let names = [&NODES[..], spare].concat();
    let fleet = kubernetes::fleet_of(Lab::open()?, &names, &kit::before_upgrade()?)?;
    virtual_ip::add_artifacts(&fleet)?;
    run_steps(&fleet, steps)?;
    Ok(fleet)
}

/// One control plane without a controlPlaneEndpoint, with a flag that was added by hand, and a worker.
pub fn plain_cluster(n1: &Host, w1: &Host, folder: &Path) -> Result<()> {
    let kubeadm = thread::scope(|scope| {
        let worker = scope.spawn(|| by_hand::prepare(w1, folder, Role::Worker));
        let kubeadm = init_with_edit(n1, folder);
        worker
            .join()
            .map_err(|_| anyhow!("preparing {w1} panicked"))?
            .and(kubeadm)
    })?;
    let mut join = kubeadm.begin_join(w1, Role::Worker)?;
    ensure!(join.wait(FORM)? == 0, "{}", join.printed()?);
    w1.write(
        KUBELET,
        format!("{}{MAX_PODS}\n", w1.read_text(KUBELET)?),
        0o644,
    )?;
    w1.ok(["systemctl", "restart", "kubelet"])?;
    n1.ok(["pgrep", "--full", "--", &format!("^kube-apiserver {FLAG}")])?;
    pods_settled(n1)
}

/// Edits the manifest after kubeadm has written it and before the kubelet reads it. A later edit costs a minute for the restart.
fn init_with_edit(n1: &Host, folder: &Path) -> Result<Kubeadm> {
    const DROP_IN: &str = "/run/systemd/system/kubelet.service.d";
    let script = format!(
        "grep -qe {FLAG} {API_SERVER} || sed -i '/^    - kube-apiserver$/a\\    - {FLAG}' {API_SERVER}"
    );
    n1.write("/root/edit.sh", script, 0o644)?;
    n1.ok(["mkdir", "-p", DROP_IN])?;
    n1.write(
        &format!("{DROP_IN}/edit.conf"),
        "[Service]\nExecStartPre=/bin/sh /root/edit.sh\n",
        0o644,
    )?;
    by_hand::prepare(n1, folder, Role::ControlPlane)?;
    let kubeadm = Kubeadm::init(
        n1,
        folder,
        &format!("apiServer: {{extraArgs: [{ARGUMENT}]}}\n"),
    )?;
    n1.ok(["rm", "-r", DROP_IN])?;
    n1.ok(["systemctl", "daemon-reload"])?;
    Ok(kubeadm)
}

fn set_up(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    plain_cluster(n1, fleet.node("w1")?, &kit::before_upgrade()?)?;
    workload::deploy(n1)?;
    kubectl(
        n1,
        &["rollout", "status", "deployment/hello", "--timeout=50s"],
    )?;
    pods_settled(n1)
}

pub fn adopt(fleet: &Fleet, from: &str, flags: &[&str]) -> Result<Output> {
    let command = [
        "adopt",
        CLUSTER,
        "--from",
        from,
        "--write",
        "/root/cluster.yaml",
        "--force",
    ];
    let output = fleet.quorate_output(&[&command[..], flags].concat(), FORM)?;
    println!("{}{}", output.stdout, output.stderr);
    Ok(output)
}

/// Checks the exit code, and that the output has each of the texts.
pub fn ensure_says(output: &Output, status: i32, texts: &[&str]) -> Result<()> {
    let printed = format!("{}{}", output.stdout, output.stderr);
    let missing = Vec::from_iter(texts.iter().filter(|it| !printed.contains(**it)));
    ensure!(
        output.status == status && missing.is_empty(),
        "exit code {}, and {missing:?} missing in:\n{printed}",
        output.status
    );
    Ok(())
}

/// Runs `change`, and checks that it has restarted no process and written no file on these nodes.
pub fn untouched(fleet: &Fleet, names: &[&str], change: impl FnOnce() -> Result<()>) -> Result<()> {
    let state = || {
        hosts(fleet, names)?
            .iter()
            .map(|it| it.ok(["sh", "-c", STATE]))
            .collect::<Result<Vec<_>>>()
    };
    let before = state()?;
    ensure!(
        before
            .iter()
            .all(|it| it.contains(" kubelet\n") && it.contains(KUBELET)),
        "{before:?}"
    );
    change()?;
    for ((name, before), after) in names.iter().zip(before).zip(state()?) {
        let [before, after] = [&before, &after].map(|it| BTreeSet::from_iter(it.lines()));
        let (gone, new) = (&before - &after, &after - &before);
        ensure!(before == after, "on {name}, {gone:?} became {new:?}");
    }
    Ok(())
}

/// Waits until no pod starts or ends, which would look like a restart to [`untouched`].
pub fn pods_settled(host: &Host) -> Result<()> {
    let each = r#"{.metadata.name} {.metadata.deletionTimestamp}{.status.phase}{"\n"}"#;
    let format = format!("--output=jsonpath={{range .items[*]}}{each}{{end}}");
    eventually(FORM, "all pods to run and none to terminate", || {
        let dns = ["rollout", "status", "deployment/coredns", "--timeout=5s"];
        kubectl(host, &[&["--namespace=kube-system"], &dns[..]].concat())?;
        let pods = kubectl(host, &["get", "pods", "--all-namespaces", &format])?;
        let changing = Vec::from_iter(pods.lines().filter(|it| !it.ends_with(" Running")));
        ensure!(!pods.is_empty() && changing.is_empty(), "{changing:?}");
        Ok(Some(()))
    })
}

/// Adopts the cluster, and applies the written file.
fn adopt_and_apply(fleet: &Fleet, from: &str, shown: &[&str]) -> Result<()> {
    ensure_says(&adopt(fleet, from, &["--yes"])?, 0, shown)?;
    let text = fleet.applied()?;
    println!("{text}");
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

fn load(fleet: &Fleet, from: &str, target: &Target) -> Result<(Access, Load)> {
    let access = Access::kubernetes(fleet.node(from)?)?.writing();
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(target))?;
    // Two cores can serve this much beside three control planes.
    load.at_rate(50);
    load.handshake_every(10.try_into()?);
    load.answered(SOME, ANSWERED)?;
    Ok((access, load))
}

fn adopt_under_load(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let (_, load) = load(fleet, "n1", &Target::ip(n1, 6443))?;
    let edits = [
        &*format!("{API_SERVER} adds {FLAG}"),
        &format!("{KUBELET} sets maxPods to 77"),
    ]
    .map(str::to_owned);
    untouched(fleet, &["n1", "w1"], || {
        let plan = fleet.json(&["adopt", CLUSTER, "--from", "n1", "--dry-run"])?;
        let shown = [0, 1].map(|at| plan["nodes"][at]["edits"].clone());
        ensure!(
            shown == edits.clone().map(|it| serde_json::json!([it])),
            "{plan:#}"
        );
        ensure!(
            fleet.json(&["status"])?["clusters"][0].is_null(),
            "a dry run has stored the cluster"
        );
        adopt_and_apply(fleet, "n1", &[&edits[0], &edits[1]])?;
        workload::answer(n1).map(drop)
    })?;
    ensure_no_failures(&load.finish()?, SOME)?;
    // A drain refuses to evict a pod without a controller.
    kubectl(n1, &["delete", "pod", "client"]).map(drop)
}

fn grow(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let roles = "roles: [control-plane, load-balancer]";
    let added = format!(
        "  - {{name: n2, {roles}}}\n  - {{name: n3, {roles}}}\n  - {{name: w2, roles: [worker]}}\nkubernetes:\n"
    );
    let text = edit(
        &edit(&fleet.applied()?, "roles: [control-plane]", roles)?,
        "kubernetes:\n",
        &added,
    )?;
    let text = format!(
        "{text}{IGNORED}loadBalancer: {{mode: managed, virtualIP: {}}}\n",
        virtual_ip::ADDRESS
    );
    let before = rollout::Processes::of(fleet)?;
    ensure_says(
        &fleet.apply(&text, FORM)?,
        0,
        &["do not get the edits of the static pods on n1"],
    )?;
    before.ensure_kept(fleet, &["containerd", "etcd", "kube-apiserver", "kubelet"])?;
    ensure_voters(n1, &MEMBERS)?;
    all_ready(fleet, &NODES)?;

    let (from, to) = (Target::ip(n1, 6443), virtual_ip::api());
    let (access, load) = load(fleet, "n1", &from)?;
    rotation::rotate(fleet, &access, &load, &from, &to)?;
    ensure_no_failures(&load.finish()?, SOME)?;
    fleet
        .write_file("cluster.yaml", &fleet.quorate(&["cluster", "export"])?)
        .map(drop)
}

fn edits_are_kept(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    n1.ok([
        "pgrep",
        "--full",
        "--",
        &format!("^kube-apiserver .*{FLAG}"),
    ])?;
    let capacity = kubectl(
        n1,
        &[
            "get",
            "node",
            "w1",
            "--output=jsonpath={.status.capacity.pods}",
        ],
    )?;
    ensure!(capacity == "77", "w1 has room for {capacity} pods");
    // Only the client is new. The Deployment is the one from before the adoption.
    workload::deploy(n1)?;
    workload::answer(n1)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

fn a_new_coordinator_takes_over(fleet: &mut Fleet) -> Result<()> {
    let (id, snapshots) = (
        fleet.status(CLUSTER)?["id"].take(),
        fleet.quorate(&["snapshot", "list", "-o", "name"])?,
    );
    let earlier = fleet.replace_coordinator("co2")?;
    pods_settled(fleet.node("n1")?)?;
    untouched(fleet, &NODES, || {
        fleet.enroll_again(fleet.node("n2")?)?;
        ensure_says(&adopt(fleet, "n2", &["--yes"])?, 5, &["is still running"])?;
        earlier.power_cut()?;
        hosts(fleet, &["n1", "n3", "w1", "w2"])?
            .into_iter()
            .try_for_each(|it| fleet.enroll_again(it))?;
        adopt_and_apply(
            fleet,
            "n2",
            &[&virtual_ip::api().to_string(), "sets maxPods to 77"],
        )
    })?;
    ensure!(
        fleet.status(CLUSTER)?["id"] == id,
        "the cluster has another ID"
    );
    let listed = fleet.quorate(&["snapshot", "list", "-o", "name"])?;
    ensure!(
        listed.lines().any(|it| snapshots.contains(it)),
        "none of {snapshots} is in {listed}"
    );
    fleet.quorate(&["snapshot", "create"]).map(drop)
}
