//! A cluster that plain kubeadm has made is adopted, and outlives its coordinator.

use crate::support::adoption::{
    FLAG, KUBELET_CONFIG, MANIFEST, adopt, adopt_and_apply, pods_settled_after_boot, untouched,
};
use crate::support::clusters::plain_in_use;
use crate::support::expect::ensure_says;
use crate::support::fleets::{CLUSTER, hosts};
use crate::support::recovery::snapshot_on;
use crate::support::traffic::{ensure_undisturbed, start_load};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::product::load::Target;
use quorate_tests::product::{Fleet, workload};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

const NODES: [&str; 2] = ["n1", "w1"];

pub fn a_plain_cluster_is_adopted_and_outlives_its_coordinator() -> Steps<Fleet> {
    Steps::on(|| plain_in_use(&kit::folder()?))
        .chain(steps![adopt_under_load, a_new_coordinator_takes_over])
        .with_checkpoints()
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
    let id = fleet.status(CLUSTER)?["id"].take();
    let snapshots = fleet.quorate(&["snapshot", "list", "-o", "name"])?;
    let earlier = fleet.replace_coordinator("co2")?;
    pods_settled_after_boot(&hosts(fleet, &NODES)?)?;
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
