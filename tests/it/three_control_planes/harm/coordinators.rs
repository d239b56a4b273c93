//! Operations on the machines of the coordinators.

use crate::support::coordinators;
use crate::support::fleets::SOON;
use crate::support::production::Production;
use anyhow::Result;
use quorate_tests::lab::eventually;

pub fn a_reboot_keeps_their_quorum(cluster: &Production) -> Result<()> {
    let n3 = cluster.node("n3")?;
    let reason = "without n2, the coordinators would lose their quorum";
    n3.ok(["systemctl", "stop", "quorate-etcd"])?;
    let refused = eventually(SOON, "the refusal", || {
        cluster
            .says("node reboot n2 --dry-run", 7, &[reason])
            .map(Some)
    })
    .and_then(|()| cluster.says("node reboot n2 --yes", 7, &[reason]))
    .and_then(|()| cluster.says("node remove n2 --dry-run", 7, &[reason]));
    n3.ok(["systemctl", "start", "quorate-etcd"])?;
    refused.and(coordinators::settled(&cluster.fleet, 3))
}

/// Leaves the cluster with other machines.
pub fn the_role_moves_and_the_last_stays(cluster: &mut Production) -> Result<()> {
    cluster.add_machine("n4")?;
    cluster.may_restart(&["n3"], "it is replaced");
    cluster.says(
        "node replace n3 n4 --move-coordinator --yes",
        0,
        &["n3 stops being a coordinator"],
    )?;
    cluster.discard("n3")?;
    coordinators::settled(&cluster.fleet, 3)?;
    cluster.says("coordinator list", 0, &["n4"])?;

    cluster.quorate(&["coordinator", "remove", "n2", "n4", "--yes"])?;
    cluster.says("node remove n1 --yes", 5, &["n1 has the only coordinator"])
}
