//! A cluster that plain kubeadm has made is adopted, and outlives its coordinator.

use crate::support::adoption::{
    FLAG, KUBELET_CONFIG, MANIFEST, adopt, adopt_and_apply, plain_cluster_in_use, pods_settled,
    untouched,
};
use crate::support::expect::ensure_says;
use crate::support::fleets::CLUSTER;
use crate::support::recovery::snapshot_on;
use crate::support::steps::steps;
use crate::support::traffic::{ensure_undisturbed, start_load};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::load::Target;
use quorate_tests::product::{Fleet, kubernetes, workload};

const NODES: [&str; 2] = ["n1", "w1"];

#[test]
fn a_plain_cluster_is_adopted_and_outlives_its_coordinator() -> Result<()> {
    // No request may fail, so the machine must not be overloaded.
    let mut fleet = kubernetes::fleet(Lab::open_beside_one()?, &NODES)?;
    plain_cluster_in_use(&fleet, &kit::folder()?)?;
    steps!(&mut fleet => adopt_under_load, a_new_coordinator_takes_over)
}

fn adopt_under_load(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let (_, load) = start_load(fleet, "n1", &Target::ip(n1, 6443))?;
    let edits = [
        &*format!("{MANIFEST} adds {FLAG}"),
        &format!("{KUBELET_CONFIG} sets maxPods to 77"),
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
    ensure_undisturbed(load)
}

fn a_new_coordinator_takes_over(fleet: &mut Fleet) -> Result<()> {
    snapshot_on(fleet, &["n1"])?;
    let (id, snapshots) = (
        fleet.status(CLUSTER)?["id"].take(),
        fleet.quorate(&["snapshot", "list", "-o", "name"])?,
    );
    let earlier = fleet.replace_coordinator("co2")?;
    pods_settled(fleet.node("n1")?)?;
    untouched(fleet, &NODES, || {
        fleet.enroll_again(fleet.node("n1")?)?;
        ensure_says(&adopt(fleet, "n1", &["--yes"])?, 5, &["is still running"])?;
        earlier.power_cut()?;
        fleet.enroll_again(fleet.node("w1")?)?;
        adopt_and_apply(fleet, "n1", &["sets maxPods to 77"])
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
