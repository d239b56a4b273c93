//! A cluster that an earlier release has formed goes on with this one. `QUORATE_RELEASED` names the folder of that release's packages.

use crate::formation::{held_voters, says_nothing_to_do};
use crate::kubernetes::{FORM, all_ready};
use crate::ordinary_machines::SOON;
use crate::removal::done;
use crate::rotation::CLUSTER;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::Lab;
use quorate_tests::product::packages::{self, packages};
use quorate_tests::product::{Fleet, kubernetes, workload};
use std::path::Path;

/// One agent is upgraded before the coordinator and the others after it. The coordinator is upgraded in the middle of an operation.
#[test]
#[ignore = "runs in tests/run full, if QUORATE_RELEASED is set"]
fn a_cluster_of_an_earlier_release_goes_on() -> Result<()> {
    let folder = std::env::var_os("QUORATE_RELEASED").context("QUORATE_RELEASED is not set")?;
    let (old, new) = (packages::find(Path::new(&folder))?, packages()?);
    let fleet = Fleet::of_release(Lab::open()?, &["n1", "n2", "w1", "w2", "lb"], old)?;
    kubernetes::add_artifacts(&fleet)?;
    kubernetes::install_etcdctl(&fleet)?;
    let file = |members, workers| kubernetes::file(&fleet, CLUSTER, members, workers, Some("lb"));
    let (n1, w1) = (fleet.node("n1")?, fleet.node("w1")?);
    fleet.apply(&file(&["n1"], &["w1"])?, FORM)?;
    workload::deploy(n1)?;
    workload::answer(n1)?;
    let processes = || {
        let of_n1 = ["etcd", "kube-apiserver", "containerd"].map(|it| n1.pid_of(it));
        let of_w1 = ["kubelet", "kube-proxy", "containerd"].map(|it| w1.pid_of(it));
        of_n1.into_iter().chain(of_w1).collect::<Result<Vec<_>>>()
    };
    let before = processes()?;

    w1.install_debs(&[&new.agent])?;
    let grown = file(&["n1", "n2"], &["w1"])?;
    let path = fleet.write_file("grown.yaml", &grown)?;
    let operation = fleet.quorate(&["apply", "-f", &path, "--yes", "--no-wait"])?;
    fleet.coordinator.install_debs(&[&new.coordinator])?;
    fleet.wait_connected("n2")?;
    let watched = fleet.quorate_output(&["operation", "watch", operation.trim()], FORM)?;
    ensure!(watched.success(), "{watched:?}\n{}", fleet.journals());
    held_voters(n1, &["n1", "n2"])?;
    says_nothing_to_do(&fleet.apply(&grown, FORM)?)?;

    for name in ["n1", "n2", "w2", "lb"] {
        fleet.node(name)?.install_debs(&[&new.agent])?;
    }
    fleet.wait_none_lost()?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    fleet.apply(&file(&["n1", "n2"], &["w1", "w2"])?, FORM)?;
    all_ready(&fleet, &["n1", "n2", "w1", "w2"])?;
    let after = processes()?;
    ensure!(after == before, "restarted: {before:?} became {after:?}");

    // The new agent resets what the old one has set up.
    done(&fleet, &["remove", "w1"])?;
    let joined = w1.run(["test", "-e", "/etc/kubernetes/kubelet.conf"])?;
    ensure!(!joined.success(), "w1 was not reset");
    workload::answer(n1).map(drop)
}
