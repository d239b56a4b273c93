//! Tests that the load clients detect failures. Otherwise "0 failed" in other tests would prove nothing.

use crate::support::expect::findings;
use crate::support::fleets::FORM;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures, serves_as};
use std::time::Duration;

/// These take four seconds on an idle machine.
const REQUESTS: u64 = 400;
const ANSWERED: Duration = Duration::from_secs(40);

/// Requires a cluster whose only member is n1.
pub fn clients_notice_a_wrong_name_and_a_dead_member(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    a_single_member_passes_checks(fleet)?;
    agent_status_needs_root(n1)?;
    let access = Access::etcd(fleet, "prod")?;
    let target = Target::ip(n1, 2379);
    let at = (n1.ip(), 2379).into();
    ensure!(serves_as(&fleet.lab, &access, at, "n1")?);
    ensure!(!serves_as(&fleet.lab, &access, at, "n2")?);

    let load = Load::start(&fleet.lab, access, std::slice::from_ref(&target))?;
    load.answered(REQUESTS, ANSWERED)?;
    let counts = load.counts();
    ensure_no_failures(&counts, REQUESTS)?;
    ensure!(
        counts.handshakes >= REQUESTS / 2,
        "too few handshakes: {counts}"
    );

    // A target whose name is not in the certificate is rejected.
    let wrong = Target::name("n2", 2379, n1);
    let error = load
        .through(&wrong)
        .map(drop)
        .expect_err("the wrong name was accepted");
    ensure!(error.to_string().contains("TLS"), "{error:#}");

    n1.ok(["systemctl", "kill", "--signal", "KILL", "etcd.service"])?;
    eventually(Duration::from_secs(20), "clients to notice", || {
        let counts = load.counts();
        Ok((counts.failed > 0 && counts.watches_ended >= 4).then_some(()))
    })?;
    // etcd restarts automatically, and the clients reconnect.
    load.answered(REQUESTS / 4, ANSWERED)?;
    let counts = load.finish()?;
    ensure!(ensure_no_failures(&counts, 0).is_err());
    println!("{counts}");
    Ok(())
}

/// `check` mentions that snapshots are on only one disk, but passes. The disk latency is fine once the machine is idle.
fn a_single_member_passes_checks(fleet: &Fleet) -> Result<()> {
    fleet.quorate(&["snapshot", "create"])?;
    eventually(FORM, "a check to pass", || {
        let all = findings(fleet)?;
        let finding = |name: &str| {
            all.iter()
                .find(|one| one["name"] == name)
                .context("no finding")
        };
        let snapshots = finding("Snapshots")?;
        let mentioned = snapshots["problem"]["code"] == "snapshot-single";
        ensure!(mentioned && snapshots["severity"] == "ok", "{snapshots}");
        let disk = finding("EtcdDiskLatency")?;
        ensure!(disk["severity"] == "ok", "{disk}");
        Ok(Some(()))
    })
}

/// Other users are pointed to sudo.
fn agent_status_needs_root(host: &Host) -> Result<()> {
    let output = host.run(["runuser", "-u", "nobody", "--", "quorate-agent", "status"])?;
    ensure!(
        !output.success() && output.stderr.contains("sudo"),
        "{output:?}"
    );
    Ok(())
}
