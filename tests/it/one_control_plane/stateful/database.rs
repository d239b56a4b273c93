//! A client commits rows while the node of the database fails.

use crate::support::clusters::CEPH_WORKERS;
use crate::support::expect::{says, wait_for_texts};
use crate::support::failover::{BACK, wait_self_fencing, wait_untainted};
use crate::support::fleets::{CLUSTER, FORM, SOON, hosts, sh, with_policy};
use crate::support::nodes::run_drill;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, ceph, kubernetes};
use serde_json::json;
use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Ceph's own timeouts add to the time that a pod needs to move.
const FAILOVER: Duration = Duration::from_secs(50);
const ADDRESS: &str = "10.96.0.50";
/// PostgreSQL removes the lock file of an earlier container itself only if no process has that ID.
const SERVER: &str = r"export PATH=$(echo /usr/lib/postgresql/*/bin):$PATH PGDATA=/data/db
    chown postgres /data; as='setpriv --reuid postgres --regid postgres --clear-groups'
    [ -e $PGDATA ] || { $as initdb -A trust && echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
    rm -f $PGDATA/postmaster.pid; exec $as postgres -h '*' -k '' -c recovery_init_sync_method=syncfs";
/// Logs each row that was committed. The `psql` in the path is a Perl wrapper, which is slow to start.
const CLIENT: &str = r#"n=0; while sleep 0.2; do n=$((n + 1))
    timeout 2 /usr/lib/postgresql/*/bin/psql -h ADDRESS -U postgres -qc "insert into rows values ($n)" && echo $n >>/root/committed; done"#;

fn query(n1: &Host, sql: &str) -> Result<String> {
    n1.ok([
        "timeout", "10", "psql", "-h", ADDRESS, "-U", "postgres", "-Atc", sql,
    ])
}

pub fn start_the_database(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let labels = json!({"app": "db"});
    let mut pod = ceph::pod_spec(&["sh", "-c", SERVER], &[])?;
    let container = &mut pod["containers"][0];
    container["volumeMounts"]
        .as_array_mut()
        .into_iter()
        .for_each(|it| it.push(json!({"name": "data", "mountPath": "/data"})));
    container["readinessProbe"] = json!({"tcpSocket": {"port": 5432}, "periodSeconds": 1});
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let set = json!({"serviceName": "db", "selector": {"matchLabels": labels}, "template": template, "volumeClaimTemplates": [claim]});
    let service = json!({"clusterIP": ADDRESS, "selector": labels, "ports": [{"port": 5432}]});
    for (version, kind, spec) in [("apps/v1", "StatefulSet", set), ("v1", "Service", service)] {
        kubernetes::apply(
            n1,
            &json!({"apiVersion": version, "kind": kind, "metadata": {"name": "db"}, "spec": spec})
                .to_string(),
        )?;
    }
    eventually(FORM, "the database", || {
        query(n1, "create table if not exists rows (n int)").map(Some)
    })?;
    n1.write("/root/client.sh", CLIENT.replace("ADDRESS", ADDRESS), 0o644)?;
    sh(
        n1,
        "touch /root/committed && systemd-run --unit=client sh /root/client.sh",
    )
    .map(drop)
}

fn fragile(fleet: &Fleet) -> Result<String> {
    Ok(fleet.status(CLUSTER)?["fragile_workloads"].to_string())
}

pub fn is_named_as_fragile(fleet: &Fleet) -> Result<()> {
    let why = "because deadNodes is off: StatefulSet default/db";
    wait_for_texts(BACK, &[why], || fragile(fleet))?;
    says(
        fleet,
        "drill volume --dry-run",
        1,
        &["deadNodes: {policy: fence}"],
    )
}

fn node_of_database(fleet: &Fleet) -> Result<&Host> {
    fleet.node(&kubernetes::field(
        fleet.node("n1")?,
        "pod/db-0",
        ".spec.nodeName",
    )?)
}

fn committed(fleet: &Fleet) -> Result<Vec<String>> {
    Ok(fleet
        .node("n1")?
        .read_text("/root/committed")?
        .lines()
        .map(str::to_owned)
        .collect())
}

/// A process that is frozen or has been killed does not count. The latter stays for as long as the kernel waits for its last call to the unreachable storage.
/// Nor does one that is exiting or has not been reaped, which cgroup v1 shows in the root cgroup.
fn runs(host: &Host) -> bool {
    let alive = r"for pid in $(pgrep -x postgres); do
        grep -qsE 'THAWED|frozen 0' $(sed -nE 's|.*:freezer:(/.+)|/sys/fs/cgroup/freezer\1/freezer.state|p; s|^0::(.*)|/sys/fs/cgroup\1/cgroup.events|p' /proc/$pid/cgroup) /dev/null &&
        grep '^ShdPnd' /proc/$pid/status; done | grep -qv '[13579bdf]..$'";
    host.running() && sh(host, alive).is_ok()
}

/// The time from `fault` to the next commit, or `None` after `limit`. Fails if two nodes run the database at any moment.
fn outage(
    fleet: &Fleet,
    limit: Duration,
    fault: fn(&Host) -> Result<()>,
) -> Result<Option<Duration>> {
    ceph::wait_healthy(fleet.node("n1")?)?;
    let before = committed(fleet)?.len();
    eventually(BACK, "commits", || {
        Ok((committed(fleet)?.len() > before + 20).then_some(()))
    })?;
    let old = node_of_database(fleet)?;
    ensure!(runs(old));
    let begun = Instant::now();
    fault(old)?;
    // A commit may have been under way.
    sleep(Duration::from_secs(2));
    let before = committed(fleet)?.len();
    while begun.elapsed() < limit {
        // The old node is asked last: if its server still runs, it has run since before the other was seen.
        let elsewhere = hosts(fleet, &CEPH_WORKERS)?
            .into_iter()
            .any(|it| it.name() != old.name() && runs(it));
        ensure!(
            !(elsewhere && runs(old)),
            "the database runs on {old} and on another node:\n{}",
            sh(
                old,
                "for pid in $(pgrep -x postgres); do grep -sE 'freezer|^0::|^State|^ShdPnd' /proc/$pid/cgroup /proc/$pid/status || true; done"
            )?
        );
        if committed(fleet)?.len() > before {
            ensure!(node_of_database(fleet)?.name() != old.name());
            return Ok(Some(begun.elapsed()));
        }
        sleep(Duration::from_millis(300));
    }
    Ok(None)
}

pub fn no_row_is_lost(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let committed = committed(fleet)?;
    let stored = eventually(FORM, "the rows", || {
        query(n1, "select n from rows").map(Some)
    })?;
    let stored = BTreeSet::from_iter(stored.lines());
    let lost = Vec::from_iter(committed.iter().filter(|it| !stored.contains(it.as_str())));
    println!("{} rows were committed", committed.len());
    ensure!(lost.is_empty() && !committed.is_empty(), "lost: {lost:?}");
    Ok(())
}

pub fn waits_without_a_policy(fleet: &Fleet) -> Result<()> {
    let old = node_of_database(fleet)?;
    let took = outage(fleet, FAILOVER, Host::power_cut)?;
    ensure!(
        took.is_none(),
        "Kubernetes has moved the database after {took:?}"
    );
    println!("Kubernetes alone: no commit within {FAILOVER:?}");
    old.boot()?;
    no_row_is_lost(fleet)
}

pub fn turn_on_fencing(fleet: &Fleet) -> Result<()> {
    fleet.apply(&with_policy(&fleet.applied()?, "{policy: fence}"), FORM)?;
    wait_self_fencing(fleet)?;
    ensure!(fragile(fleet)? == "[]", "{}", fragile(fleet)?);
    Ok(())
}

fn survives(
    fleet: &Fleet,
    what: &str,
    fault: fn(&Host) -> Result<()>,
    cure: fn(&Host) -> Result<()>,
) -> Result<()> {
    let old = node_of_database(fleet)?;
    let took = outage(fleet, FAILOVER, fault)?;
    println!(
        "{what} of {old}: the next commit came after {:.1?}",
        took.with_context(|| format!("no commit within {FAILOVER:?}"))?
    );
    no_row_is_lost(fleet)?;
    cure(old)?;
    wait_untainted(fleet, old.name())?;
    ensure!(!runs(old), "the database runs on {old} again");
    no_row_is_lost(fleet)
}

pub fn survives_a_power_cut(fleet: &Fleet) -> Result<()> {
    survives(fleet, "power cut", Host::power_cut, Host::boot)
}

pub fn survives_a_partition(fleet: &Fleet) -> Result<()> {
    survives(fleet, "partition", Host::cut, Host::heal)
}

pub fn drill(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    ceph::wait_healthy(n1)?;
    let unknown = "drill volume --storage-class fast --yes";
    says(fleet, unknown, 1, &["does not exist", "one of: ceph"])?;
    let measured = run_drill(fleet, &["volume", "--for", "60s"])?;
    println!("{measured}");
    ensure!(
        measured["writes"].as_u64() >= Some(10)
            && measured["longest_gap_ms"].as_u64() > Some(18_000)
    );
    eventually(SOON, "the drill's objects to be gone", || {
        let left = kubectl(n1, &["get", "namespaces,persistentvolumes"])?;
        ensure!(!left.contains("quorate-drill"), "{left}");
        Ok(Some(()))
    })?;
    // It runs kubectl every second, and no later step needs a volume.
    n1.ok(["systemctl", "stop", "provisioner"])?;
    no_row_is_lost(fleet)
}
