//! A cluster that an earlier release has formed goes on with this one. `QUORATE_RELEASED` names the folder of that release's packages.

use crate::support::backups::{Offsite, SECRET_KEY, back_up};
use crate::support::coordinators;
use crate::support::expect::{all_ready, ensure_voters, says_nothing_to_do};
use crate::support::fleets::{CLUSTER, FORM, SOON, released_packages};
use crate::support::nodes::node_command;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, Lab};
use quorate_tests::product::packages::packages;
use quorate_tests::product::{Fleet, kubernetes, workload};

/// One agent is upgraded before the coordinator and the others after it. The coordinator is upgraded in the middle of an operation.
#[test]
#[ignore = "runs in tests/run full, if QUORATE_RELEASED is set"]
fn a_cluster_of_an_earlier_release_goes_on() -> Result<()> {
    let (old, new) = (released_packages()?, packages()?);
    let fleet = Fleet::of_release(Lab::open_beside()?, &["n1", "n2", "w1", "w2", "lb"], old)?;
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
    fleet.wait_operation(operation.trim(), FORM)?;
    ensure_voters(n1, &["n1", "n2"])?;
    says_nothing_to_do(&fleet.apply(&grown, FORM)?)?;

    // w2 is in no cluster yet.
    coordinators::unpack_new_release(&fleet.coordinator)?;
    coordinators::upgrade(&fleet.coordinator, 0, "the agent on w2")?;
    let version = |host: &Host| host.ok(["quorate-agent", "--version"]);
    for node in &fleet.nodes {
        ensure!(version(node)? == version(w1)?, "{node} has the old agent");
    }
    fleet.wait_none_lost()?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    fleet.apply(&file(&["n1", "n2"], &["w1", "w2"])?, FORM)?;
    all_ready(&fleet, &["n1", "n2", "w1", "w2"])?;
    let after = processes()?;
    ensure!(after == before, "restarted: {before:?} became {after:?}");

    // The new agent resets what the old one has set up.
    node_command(&fleet, &["remove", "w1"])?;
    let joined = w1.run(["test", "-e", "/etc/kubernetes/kubelet.conf"])?;
    ensure!(!joined.success(), "w1 was not reset");
    workload::answer(n1).map(drop)
}

#[test]
#[ignore = "runs in tests/run full, if QUORATE_RELEASED is set"]
fn a_site_returns_from_the_backup_of_an_earlier_release() -> Result<()> {
    let mut fleet = Fleet::of_release(Lab::open_beside()?, &["n1"], released_packages()?)?;
    kubernetes::add_artifacts(&fleet)?;
    let offsite = Offsite::start(&fleet)?;
    offsite.create_bucket()?;
    let file = kubernetes::file_at(&fleet, CLUSTER, None, &["n1"], &[], &[])?;
    fleet.apply(
        &format!(
            "{file}security: {{}}\n{}",
            offsite.section(&fleet, SECRET_KEY)?
        ),
        FORM,
    )?;
    let kubectl = |fleet: &Fleet, words: &str| {
        kubernetes::kubectl(fleet.node("n1")?, &Vec::from_iter(words.split(' ')))
    };
    kubectl(
        &fleet,
        "create secret generic precious --from-literal=word=survivor",
    )?;
    back_up(&fleet)?;

    fleet.packages = packages()?.clone();
    offsite.rebuild(&mut fleet, "")?;
    let word = kubectl(
        &fleet,
        "get secret precious -o template={{.data.word|base64decode}}",
    )?;
    ensure!(word == "survivor", "{word}");
    Ok(())
}
