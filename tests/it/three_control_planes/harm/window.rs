//! A maintenance window in a cluster that is not whole.

use crate::support::expect::{ensure_cordoned, wait_status_has};
use crate::support::fleets::{FORM, SOON};
use crate::support::production::Production;
use crate::support::updates::offer_updates;
use anyhow::{Result, ensure};
use quorate_tests::lab::each;

/// Only the node's agent stops, so that etcd's quorum is not what protects the others.
pub fn waits_while_a_node_is_down(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let n3 = cluster.node("n3")?;
    let original = fleet.applied()?;
    n3.ok(["systemctl", "stop", "quorate-agent"])?;
    let apply = fleet.begin_apply(&format!(
        "{original}maintenance: {{window: '00:00-24:00'}}\n"
    ))?;
    // The apply waits for n3. Its file stays in effect.
    cluster.quorate_output(&["operation", "cancel", &apply], SOON)?;
    wait_status_has(fleet, SOON, "postponed", "n3 is down")?;
    ensure!(fleet.newest_operation()? == apply, "a patch has begun");

    let undo = fleet.begin_apply(&original)?;
    n3.ok(["systemctl", "start", "quorate-agent"])?;
    fleet.wait_operation(&undo, FORM).map(drop)
}

pub fn stops_after_a_failed_patch(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let original = cluster.fleet.applied()?;
    cluster.may_restart(
        &["/default/", "coredns", "traefik"],
        "the first node is drained",
    );
    each(&fleet.nodes, |host| {
        offer_updates(host, "test -e /run/mended")
    })?;
    fleet.apply(
        &format!("{original}maintenance: {{window: '00:00-24:00'}}\n"),
        FORM,
    )?;
    let stopped = wait_status_has(fleet, 3 * SOON, "postponed", "did not finish");
    let operation = fleet.newest_operation()?;
    println!("{}", cluster.quorate(&["operation", "show", &operation])?);
    fleet.apply(&original, FORM)?;
    let mut changed = Vec::new();
    for host in &fleet.nodes {
        if host.ok(["dpkg-query", "--show", "ordinary"])?.contains('2') {
            host.ok(["touch", "/run/mended"])?;
            cluster.quorate(&["node", "uncordon", host.name()])?;
            cluster.quorate(&["node", "patch", host.name(), "--yes"])?;
            changed.push(host.name());
        }
    }
    ensure!(changed.len() == 1, "the window has changed {changed:?}");
    ensure_cordoned(cluster.alive()?, &[]).and(stopped)
}
