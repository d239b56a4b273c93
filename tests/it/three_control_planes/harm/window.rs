//! A maintenance window in a cluster that is not whole.

use crate::support::expect::ensure_cordoned;
use crate::support::fleets::{FORM, SOON};
use crate::support::production::Production;
use crate::support::updates::offer_updates;
use anyhow::{Result, ensure};
use quorate_tests::lab::{each, eventually};

/// Only the node's agent stops, so that etcd's quorum is not what protects the others.
pub fn waits_while_a_node_is_down(cluster: &Production) -> Result<()> {
    let (fleet, n3) = (&cluster.fleet, cluster.node("n3")?);
    let begin_apply = |text: &str| {
        fleet.write_file("cluster.yaml", text)?;
        fleet.quorate(&["apply", "-f", "/root/cluster.yaml", "--yes", "--no-wait"])?;
        fleet.newest_operation()
    };
    let original = fleet.applied()?;
    n3.ok(["systemctl", "stop", "quorate-agent"])?;
    let apply = begin_apply(&format!(
        "{original}maintenance: {{window: '00:00-24:00'}}\n"
    ))?;
    // The apply waits for n3. Its file stays in effect.
    cluster.quorate_output(&["operation", "cancel", &apply], SOON)?;
    eventually(SOON, "the patch to be postponed", || {
        let postponed = cluster.status()?["postponed"].to_string();
        ensure!(postponed.contains("n3 is down"), "{postponed}");
        Ok(Some(()))
    })?;
    ensure!(fleet.newest_operation()? == apply, "a patch has begun");

    let undo = begin_apply(&original)?;
    n3.ok(["systemctl", "start", "quorate-agent"])?;
    fleet.wait_operation(&undo, FORM).map(drop)
}

pub fn stops_after_a_failed_patch(cluster: &Production) -> Result<()> {
    let (fleet, original) = (&cluster.fleet, cluster.fleet.applied()?);
    cluster.may_restart(&["/default/", "coredns"], "the first node is drained");
    each(&fleet.nodes, |host| {
        offer_updates(host, "test -e /run/mended")
    })?;
    fleet.apply(
        &format!("{original}maintenance: {{window: '00:00-24:00'}}\n"),
        FORM,
    )?;
    let stopped = eventually(3 * SOON, "the window to stop", || {
        let postponed = cluster.status()?["postponed"].to_string();
        ensure!(postponed.contains("did not finish"), "{postponed}");
        Ok(Some(()))
    });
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
