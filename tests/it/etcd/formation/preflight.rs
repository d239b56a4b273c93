//! Preflight reports the problems of all machines at once, and changes nothing until they are fixed.

use crate::support::expect::{ensure_apply_fails, ensure_voters};
use crate::support::fleets::{FORM, SOON};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;

/// Occupies a port.
const LISTEN: &str =
    "my $port = IO::Socket::INET->new(LocalPort => shift, Listen => 5) or die; sleep";

fn ensure_contains(printed: &str, all: &[&str]) -> Result<()> {
    for words in all {
        ensure!(printed.contains(words), "no {words:?} in: {printed}");
    }
    Ok(())
}

/// Requires fresh machines n1 to n3 and lb, and a cluster file for them.
pub fn reports_all_and_changes_nothing(fleet: &Fleet, text: &str) -> Result<()> {
    let taken = [(fleet.node("n3")?, "2380"), (fleet.node("lb")?, "8080")];
    let listen = ["perl", "-MIO::Socket::INET", "-e", LISTEN];
    let mut busy = Vec::new();
    for (host, port) in &taken {
        busy.push(host.spawn(listen.into_iter().chain([*port]))?);
    }
    // Wait until the ports are taken, because a machine that has passed preflight is not checked again.
    wait_listening(&taken, true)?;
    ensure_apply_fails(
        fleet,
        text,
        &[
            "port 2380 (etcd peers) is in use by perl",
            "port 8080 (load balancer, statistics) is in use by perl",
        ],
    )?;
    for host in &fleet.nodes {
        let script = "test -e /usr/bin/etcd || test -e /usr/sbin/haproxy";
        let installed = host.run(["sh", "-c", script])?;
        ensure!(!installed.success(), "{host} was changed: {installed:?}");
    }
    busy.iter_mut().try_for_each(|it| it.kill())?;
    wait_listening(&taken, false)
}

fn wait_listening(ports: &[(&Host, &str)], wanted: bool) -> Result<()> {
    for (host, port) in ports {
        let what = format!("port {port} of {host} to be in use: {wanted}");
        eventually(SOON, &what, || {
            let found = host.run(["ss", "-Hltn", &format!("sport = :{port}")])?;
            Ok((found.stdout.trim().is_empty() != wanted).then_some(()))
        })?;
    }
    Ok(())
}

/// The measurement writes to a directory in which the agent itself may not write.
pub fn disks_are_measured(fleet: &Fleet) -> Result<()> {
    let printed = fleet.quorate_output(&["check", "prod", "-o", "json"], SOON)?;
    ensure_contains(&printed.stdout, &["EtcdDiskLatency", "fdatasync takes"])?;
    ensure!(
        !printed.stdout.contains("cannot measure"),
        "{}",
        printed.stdout
    );
    Ok(())
}

/// `text` adds n4 and n5 to `members`, which cannot reach n4. The operation names those members, and continues without
/// another `apply` once they can.
pub fn blocked_peer_port_is_reported(fleet: &Fleet, text: &str, members: &[&str]) -> Result<()> {
    let n4 = fleet.node("n4")?;
    n4.ok(["nft", "add table inet own"])?;
    n4.ok([
        "nft",
        "add chain inet own arrivals { type filter hook input priority 0; }",
    ])?;
    n4.ok(["nft", "add rule inet own arrivals tcp dport 2380 drop"])?;
    let operation = fleet.begin_apply(text)?;
    let words = ["quorate", "operation", "watch", &operation, "--verbose"];
    let watch = fleet.coordinator.spawn(words)?;
    let address = n4.ip();
    eventually(SOON, "the members that cannot reach n4 to be named", || {
        let printed = watch.printed()?;
        for member in members {
            ensure_contains(&printed, &[&format!("from {member}, {address}:2380")])?;
        }
        Ok(Some(()))
    })?;
    ensure_voters(fleet.node("n1")?, members)?;
    n4.ok(["nft", "delete table inet own"])?;
    fleet.wait_operation(&operation, FORM)
}
