//! Fencing stops only the pods that must not run twice, and only if another node may take them over.

use crate::support::failover::{BACK, FAILOVER};
use crate::support::fleets::{SOON, hosts, sh};
use crate::support::production::{
    LEASE_HOLDERS, Production, SERVICE_PORT, WITHDRAWAL, containers, ledger,
};
use crate::three_control_planes::dead_nodes::volume;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{kubernetes, virtual_ip};
use std::thread::sleep;
use std::time::{Duration, Instant};

const ALL: [&str; 3] = ["n1", "n2", "n3"];
/// Longer than it takes for a node to fence itself and to count as dead.
const OUTAGE: Duration = Duration::from_secs(24);

fn on_each(cluster: &Production, names: &[&str], script: &str) -> Result<()> {
    let hosts = hosts(&cluster.fleet, names)?;
    hosts.iter().try_for_each(|host| sh(host, script).map(drop))
}

fn ledger_keeps_writing(cluster: &Production) -> Result<()> {
    let begun = Instant::now();
    while begun.elapsed() < OUTAGE {
        ledger::writer(&cluster.fleet)?;
        sleep(Duration::from_millis(500));
    }
    Ok(())
}

fn ledger_leaves(cluster: &Production, lost: &Host) -> Result<()> {
    let begun = Instant::now();
    eventually(FAILOVER * 2, "the ledger to move", || {
        Ok((ledger::writer(&cluster.fleet)?.name() != lost.name()).then_some(()))
    })?;
    println!("the ledger left {lost} after {:.1?}", begun.elapsed());
    Ok(())
}

fn is_reported(cluster: &Production, host: &Host, killed: bool) -> Result<()> {
    eventually(BACK, "the report of the fencing", || {
        let status = cluster.quorate(&["status"])?;
        let audit = cluster.quorate(&["audit"])?;
        let tells = |line: &str| {
            line.contains(&format!("{host} fenced itself"))
                && line.contains("default/ledger-0")
                && !line.contains("shop")
                && line.contains("killed") == killed
        };
        ensure!(status.lines().any(tells), "{status}");
        ensure!(audit.lines().any(tells), "{audit}");
        Ok(Some(()))
    })
}

/// That includes the coordinators' etcd, as when shared storage stalls.
pub fn etcd_pauses_on_two_machines(cluster: &Production) -> Result<()> {
    cluster.may_restart(&LEASE_HOLDERS, "the API is down");
    on_each(cluster, &["n2", "n3"], "pkill -STOP -x etcd")?;
    let writes = ledger_keeps_writing(cluster);
    on_each(cluster, &["n2", "n3"], "pkill -CONT -x etcd").and(writes)
}

pub fn an_agent_is_stopped(cluster: &Production) -> Result<()> {
    let host = ledger::writer(&cluster.fleet)?;
    sh(
        host,
        "systemctl stop quorate-agent && systemctl restart quorate-fence",
    )?;
    let writes = ledger_keeps_writing(cluster);
    sh(host, "systemctl start quorate-agent").and(writes)
}

pub fn etcd_crashes_without_a_coordinator(cluster: &Production) -> Result<()> {
    cluster.may_restart(&LEASE_HOLDERS, "the API is down");
    cluster.may_restart(&["etcd-n2", "etcd-n3"], "they crash");
    on_each(cluster, &ALL, "systemctl stop quorate-coordinator")?;
    on_each(cluster, &["n2", "n3"], "pkill -STOP -x etcd")?;
    let writes = ledger_keeps_writing(cluster);
    on_each(cluster, &["n2", "n3"], "pkill -KILL -x etcd")?;
    let restarted = eventually(SOON, "the kubelets to restart etcd", || {
        let write = ["annotate", "--overwrite", "namespace/default", "etcd=back"];
        cluster.kubectl(&write).map(Some)
    });
    on_each(
        cluster,
        &ALL,
        "systemctl start --no-block quorate-coordinator",
    )?;
    restarted.and(writes)
}

/// Without an API, nothing can take the lost pods out of the Service, so only the visits that reach the survivor's pods succeed.
pub fn two_machines_lose_power(cluster: &Production) -> Result<()> {
    let survivor = ledger::writer(&cluster.fleet)?;
    let names = Vec::from_iter(ALL.into_iter().filter(|name| *name != survivor.name()));
    cluster.may_restart(&names, "they lose power");
    cluster.may_restart(&LEASE_HOLDERS, "the API is down");
    cluster.may_restart(&["kube-apiserver"], "its liveness probe needs etcd");
    cluster.may_fail_visits(OUTAGE + BACK, "most pods of the shop are lost");
    let lost = hosts(&cluster.fleet, &names)?;
    lost.iter().try_for_each(|host| host.power_cut())?;
    sleep(OUTAGE);
    // The survivor need not have a pod of Traefik.
    let visit = format!(
        "exec 3<>/dev/tcp/{}/{SERVICE_PORT}; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; grep -q shop <&3",
        virtual_ip::ADDRESS
    );
    let served = (0..20)
        .filter(|_| survivor.ok(["timeout", "2", "bash", "-c", &visit]).is_ok())
        .count();
    let is_frozen = ledger::writer(&cluster.fleet).is_err();
    println!("{survivor} alone served {served} of 20 visits");
    lost.iter().try_for_each(|host| host.boot())?;
    ensure!(served > 0 && is_frozen, "the ledger is frozen: {is_frozen}");
    is_reported(cluster, survivor, false)
}

/// Neither containerd nor the agent runs on it. It has a volume attached, so it returns only with a new boot.
pub fn a_hung_node_is_cut_off(cluster: &Production) -> Result<()> {
    cluster.apply_manifest(volume::WORKLOAD)?;
    let name = eventually(BACK, "the volume to be in use", || {
        volume::attach(cluster.alive()?)
    })?;
    let host = cluster.node(&name)?;
    cluster.move_ledger(&name)?;
    cluster.may_restart(&[&name], "the node is declared dead");
    cluster.may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    let shop = || {
        anyhow::Ok(
            containers::running(host)?
                .values()
                .filter(|name| name.contains("/shop-"))
                .count(),
        )
    };
    let before = shop()?;
    sh(
        host,
        "systemctl stop quorate-agent && pkill -STOP -x containerd",
    )?;
    cluster.may_fail_visits(WITHDRAWAL, "a machine is lost");
    host.cut()?;
    let moved = ledger_leaves(cluster, host);
    let after = shop()?;
    sh(
        host,
        "pkill -CONT -x containerd && systemctl start quorate-agent",
    )?;
    host.heal()?;
    moved?;
    ensure!(before == after, "the shop's pods on {host} have stopped");
    host.wait_off(BACK)?;
    let taints = cluster.kubectl(&["get", "node", &name, "-o=jsonpath={..taints}"])?;
    host.boot()?;
    ensure!(taints.contains("out-of-service"), "{taints}");
    cluster.kubectl(&[
        "delete",
        "--wait=false",
        "statefulset/csi",
        "pvc/data-csi-0",
        "pv/disk",
    ])?;
    is_reported(cluster, host, true)
}

pub fn a_finalizer_keeps_no_node_out_of_service(cluster: &Production) -> Result<()> {
    let host = ledger::writer(&cluster.fleet)?;
    cluster.apply_manifest(&format!(
        "---\n{{apiVersion: v1, kind: Pod, metadata: {{name: held, finalizers: [lab.example/hold]}},
          spec: {{nodeName: {host}, containers: [{{name: c, image: 'lab.example/busybox:1', command: [sleep, '999']}}]}}}}"
    ))?;
    cluster.may_restart(&[host.name()], "it loses power");
    cluster.may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    cluster.may_fail_visits(WITHDRAWAL, "a machine is lost");
    host.power_cut()?;
    let moved = ledger_leaves(cluster, host);
    host.boot().and(moved)?;
    cluster.healthy()?;
    let release = r#"--patch={"metadata": {"finalizers": null}}"#;
    cluster.kubectl(&["patch", "pod/held", release]).map(drop)
}

/// Kubernetes needs about ten seconds to evict this many pods. They are created after the cut, so that they never run.
pub fn a_pod_of_a_crowded_node_is_replaced_once(cluster: &Production) -> Result<()> {
    let host = ledger::writer(&cluster.fleet)?;
    let mut others = cluster.fleet.nodes.iter();
    let survivor = others.find(|other| other.name() != host.name());
    let survivor = survivor.context("no other node")?;
    let crowd = String::from_iter((0..60).map(|number| format!(
        "---\n{{apiVersion: v1, kind: Pod, metadata: {{name: tenant-{number}}}, spec: {{nodeName: {host}, containers: [{{name: c, image: none}}]}}}}\n"
    )));
    survivor.write("/root/crowd.yaml", crowd, 0o600)?;
    let scheduled = || {
        let selector = "--field-selector=reason=Scheduled,involvedObject.name=ledger-0";
        cluster.kubectl(&["get", "events", selector, "-o=name"])
    };
    let earlier = scheduled()?;
    cluster.may_restart(&[host.name()], "it loses power");
    cluster.may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    cluster.may_fail_visits(WITHDRAWAL, "a machine is lost");
    host.power_cut()?;
    let moved = eventually(SOON, "the pods to be created", || {
        let apply = ["apply", "--server-side", "--filename=/root/crowd.yaml"];
        kubernetes::kubectl(survivor, &apply).map(Some)
    })
    .and_then(|_| ledger_leaves(cluster, host));
    host.boot().and(moved)?;
    cluster.healthy()?;
    let all = scheduled()?;
    let replacements = all.lines().filter(|event| !earlier.contains(event)).count();
    ensure!(replacements == 1, "it was replaced {replacements} times");
    Ok(())
}

/// A firewall closes the witness's port on n2, and the cgroups are read-only for the fencing service on n3.
pub fn check_names_what_hinders_fencing(cluster: &Production) -> Result<()> {
    let n2 = cluster.node("n2")?;
    let n3 = cluster.node("n3")?;
    let firewall = |change| {
        n2.ok([
            "iptables", change, "INPUT", "-p", "tcp", "--dport", "7442", "-j", "DROP",
        ])
    };
    let protect = |value: &str| {
        let drop_in = "/run/systemd/system/quorate-fence.service.d";
        n3.ok(["mkdir", "-p", drop_in])?;
        n3.write(
            &format!("{drop_in}/lab.conf"),
            format!("[Service]\nProtectControlGroups={value}\n"),
            0o644,
        )?;
        n3.ok([
            "sh",
            "-c",
            "systemctl daemon-reload && systemctl restart quorate-fence",
        ])
    };
    let findings = [
        &format!("port 7442 of {} does not", n2.ip()),
        "cannot fence itself",
    ];
    let are_named = |expected: bool| {
        eventually(SOON, "the findings", || {
            let printed = cluster.quorate_output(&["check"], SOON)?.stdout;
            ensure!(
                findings
                    .iter()
                    .all(|text| printed.contains(text) == expected),
                "{printed}"
            );

            Ok(Some(()))
        })
    };
    firewall("-I").and(protect("yes"))?;
    let named = are_named(true);
    firewall("-D").and(protect("no")).and(named)?;
    are_named(false)
}
