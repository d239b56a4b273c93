//! Recovery from the loss of two of three control planes.

use crate::support::expect::{all_ready, ensure_voters, system_field};
use crate::support::fleets::{CLUSTER, FIVE_NODES, FORM, SOON, hosts, sh, without_node};
use crate::support::nodes::{NOTICED, reinstall};
use crate::support::recovery::{
    has_config_map, kubectl_retried, recover, recover_with_answer, recovery_plan,
};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;

/// The exit code of a command that would cost the cluster its quorum.
const QUORUM: i32 = 7;

/// The policy for dead nodes is `fence`, which must not interfere with the recovery.
pub fn from_the_survivor(fleet: &Fleet) -> Result<()> {
    all_ready(fleet, &FIVE_NODES)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    let n1 = fleet.node("n1")?;
    kubectl_retried(n1, &["create", "configmap", "kept"])?;
    let refused = recover_with_answer(fleet, "--without n2,n3", CLUSTER)?;
    ensure!(
        !refused.success(),
        "a cluster with a quorum was recovered: {refused:?}"
    );
    hosts(fleet, &["n2", "n3"])?
        .into_iter()
        .try_for_each(Host::power_cut)?;
    no_member_is_removed(fleet)?;
    let plan = recovery_plan(fleet, &["--without", "n2,n3"])?;
    ensure!(
        plan.contains("are lost"),
        "the plan does not warn of data loss: {plan}"
    );
    let mistyped = recover_with_answer(fleet, "--without n2,n3", "prud")?;
    ensure!(
        !mistyped.success() && mistyped.stdout.contains("not confirmed"),
        "{mistyped:?}"
    );

    let printed = recover(fleet, "--without n2,n3")?;
    ensure_voters(n1, &["n1"])?;
    ensure!(has_config_map(n1, "kept")?, "the data was lost");
    ensure!(printed.contains("kubectl delete node n2 n3"), "{printed}");
    kubectl_retried(n1, &["delete", "node", "n2", "n3", "--ignore-not-found"]).map(drop)
}

/// The removal is refused at all times, both before and after the dead members are detected.
fn no_member_is_removed(fleet: &Fleet) -> Result<()> {
    let remove = ["node", "remove", "n3", "--dead", "--yes"];
    eventually(
        NOTICED,
        "two of three members to be detected as down",
        || {
            let output = fleet.quorate_output(&remove, SOON)?;
            let printed = output.printed();
            ensure!(!output.success(), "it was removed: {printed}");
            let numbers = printed.contains("1 of 3 voters respond; 2 are needed");
            Ok((output.status == QUORUM && numbers).then_some(()))
        },
    )
}

/// Both boot with their old data and are a majority of the old cluster, but the survivor tells them that they were removed.
pub fn the_lost_members_stay_out(fleet: &Fleet) -> Result<()> {
    let lost = hosts(fleet, &["n2", "n3"])?;
    lost.iter().try_for_each(|it| it.boot())?;
    for host in &lost {
        eventually(
            SOON,
            &format!("the old etcd on {host} to learn of its removal"),
            || {
                sh(
                    host,
                    "grep -rq 'permanently removed' /var/log/pods/kube-system_etcd-*",
                )
                .map(Some)
            },
        )?;
    }
    lost[1].power_cut()?;
    ensure_voters(fleet.node("n1")?, &["n1"])
}

pub fn grow_again(fleet: &mut Fleet) -> Result<()> {
    reinstall(fleet, &["n2"])?;
    fleet.apply(&without_node(&fleet.applied()?, "n3"), FORM)?;
    let n1 = fleet.node("n1")?;
    ensure_voters(n1, &["n1", "n2"])?;
    let zone = system_field(
        n1,
        "node/n2",
        r".metadata.labels.topology\.kubernetes\.io/zone",
    )?;
    ensure!(zone == "b", "the zone of n2 is {zone:?}");
    all_ready(fleet, &["n1", "n2", "w1", "w2"])
}
