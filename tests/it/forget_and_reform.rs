//! Correcting a wrong first cluster file, and forgetting a cluster and forming it again on the same machines.

use crate::formation::{FORM, ensure_voters};
use anyhow::{Result, ensure};
use quorate_tests::lab::Host;
use quorate_tests::product::{Fleet, etcd};

/// Preflight rejects an address that no machine has, and the file can then be corrected.
pub fn a_wrong_file_is_refused(fleet: &Fleet, text: &str, members: &[&Host]) -> Result<()> {
    let wrong = text.replace(&format!("\"{}\"", members[1].ip()), "\"10.99.99.99\"");
    ensure!(wrong != text, "the address was not found in {text}");
    let output = fleet.try_apply(&wrong, FORM)?;
    let printed = format!("{}{}", output.stdout, output.stderr);
    ensure!(
        output.status == 1,
        "ended with {}: {printed}",
        output.status
    );
    ensure!(
        printed.contains("10.99.99.99 is not on this machine"),
        "{printed}"
    );
    Ok(())
}

/// Requires a cluster that was formed from `text`.
pub fn forgets_and_forms_again(
    fleet: &Fleet,
    text: &str,
    members: &[&Host],
    voters: &[&str],
) -> Result<()> {
    etcd::put(members[0], None, "of", "the first cluster")?;
    forget(fleet, members)?;
    fleet.apply(text, FORM)?;
    ensure_voters(members[0], voters)?;
    let found = etcd::get(members[0], None, "of")?;
    ensure!(found.is_empty(), "the new cluster holds {found:?}");
    Ok(())
}

/// Nothing of the cluster remains on the nodes or on the coordinator.
fn forget(fleet: &Fleet, members: &[&Host]) -> Result<()> {
    let command = ["cluster", "forget", "prod", "--reset", "--yes"];
    let output = fleet.quorate_output(&command, FORM)?;
    ensure!(output.success(), "{output:?}\n{}", fleet.journals());
    for member in members {
        let data = member.run(["test", "-e", "/var/lib/etcd/quorate/member"])?;
        ensure!(!data.success(), "{member} holds the cluster's data");
    }
    let balancer = fleet
        .node("lb")?
        .run(["systemctl", "is-active", "haproxy"])?;
    ensure!(!balancer.success(), "the load balancer is still running");
    let status = fleet.json(&["status"])?;
    ensure!(
        status["clusters"].as_array().is_none_or(Vec::is_empty),
        "{status}"
    );
    Ok(())
}
