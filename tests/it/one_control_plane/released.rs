//! A cluster that an earlier release has formed goes on with this one. `QUORATE_RELEASED` names the folder of that release's packages.

use crate::support::backups::{Offsite, SECRET_KEY, back_up, restore};
use crate::support::expect::{all_ready, ensure_voters, says_nothing_to_do, wait_for_texts};
use crate::support::fleets::{CLUSTER, FORM, SOON, released_packages};
use crate::support::nodes::node_command;
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::packages::packages;
use quorate_tests::product::{Fleet, kubernetes, workload};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

/// The processes that the upgrade must not restart, in a file on the coordinator's host.
const PROCESSES: &str = "/root/processes";
const HOST_PATH_USER: &str = include_str!("volumes/cache.yaml");

/// The coordinator alone is upgraded with apt, in the middle of an operation.
pub fn a_cluster_of_an_earlier_release_goes_on() -> Steps<Fleet> {
    Steps::on(five_hosts).chain(steps![
        the_earlier_release_forms_it,
        the_coordinator_is_upgraded_during_a_join,
        a_worker_joins_and_nothing_has_restarted,
        a_new_agent_resets_what_the_old_one_has_set_up,
    ])
}

fn five_hosts() -> Result<Fleet> {
    let old = released_packages()?;
    let fleet = Fleet::of_release(Lab::open()?, &["n1", "n2", "w1", "w2", "lb"], old)?;
    kubernetes::add_artifacts(&fleet)?;
    kubernetes::install_etcdctl(&fleet)?;
    Ok(fleet)
}

fn file(fleet: &Fleet, members: &[&str], workers: &[&str]) -> Result<String> {
    kubernetes::file(fleet, CLUSTER, members, workers, Some("lb"))
}

fn processes(fleet: &Fleet) -> Result<String> {
    let mut lines = Vec::new();
    for (node, programs) in [
        ("n1", ["etcd", "kube-apiserver", "containerd"]),
        ("w1", ["kubelet", "kube-proxy", "containerd"]),
    ] {
        for program in programs {
            let pid = fleet.node(node)?.pid_of(program)?;
            lines.push(format!("{program} on {node}: {pid:?}"));
        }
    }
    Ok(lines.join("\n"))
}

fn the_earlier_release_forms_it(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    fleet.apply(&file(fleet, &["n1"], &["w1"])?, FORM)?;
    workload::deploy(n1)?;
    workload::answer(n1)?;
    fleet.coordinator.write(PROCESSES, processes(fleet)?, 0o644)
}

fn the_coordinator_is_upgraded_during_a_join(fleet: &Fleet) -> Result<()> {
    let new = packages()?;
    let grown = file(fleet, &["n1", "n2"], &["w1"])?;
    let path = fleet.write_file("grown.yaml", &grown)?;
    let operation = fleet.quorate(&["apply", "-f", &path, "--yes", "--no-wait"])?;
    fleet.coordinator.install_debs(&[&new.coordinator])?;
    eventually(SOON, "status to ask for the agent's package", || {
        let status = fleet.status(CLUSTER)?.to_string();
        ensure!(status.contains("artifacts add quorate-agent_"), "{status}");
        Ok(Some(()))
    })?;
    fleet.add_package(&new.agent)?;
    the_agents_are_upgraded(fleet)?;
    fleet.wait_operation(operation.trim(), FORM)?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    says_nothing_to_do(&fleet.apply(&grown, FORM)?)
}

/// w2 is in no cluster yet.
fn the_agents_are_upgraded(fleet: &Fleet) -> Result<()> {
    let new = Some(packages()?.version()?);
    eventually(FORM, "the agents to be upgraded", || {
        for node in &fleet.nodes {
            let installed = node.package_version("quorate-agent")?;
            ensure!(installed == new, "{node} has {installed:?}");
        }
        Ok(Some(()))
    })
}

fn a_worker_joins_and_nothing_has_restarted(fleet: &Fleet) -> Result<()> {
    fleet.apply(&file(fleet, &["n1", "n2"], &["w1", "w2"])?, FORM)?;
    all_ready(fleet, &["n1", "n2", "w1", "w2"])?;
    let before = fleet.coordinator.read_text(PROCESSES)?;
    let after = processes(fleet)?;
    ensure!(after == before, "restarted:\n{before}\nbecame\n{after}");
    Ok(())
}

fn a_new_agent_resets_what_the_old_one_has_set_up(fleet: &Fleet) -> Result<()> {
    node_command(fleet, &["remove", "w1"])?;
    let joined = fleet
        .node("w1")?
        .run(["test", "-e", "/etc/kubernetes/kubelet.conf"])?;
    ensure!(!joined.success(), "w1 was not reset");
    workload::answer(fleet.node("n1")?).map(drop)
}

pub fn a_site_returns_from_the_backup_of_an_earlier_release() -> Steps<Fleet> {
    Steps::on(one_host).chain(steps![
        the_earlier_release_forms_and_backs_up,
        this_release_restores_the_site,
    ])
}

fn one_host() -> Result<Fleet> {
    let fleet = Fleet::of_release(Lab::open()?, &["n1"], released_packages()?)?;
    kubernetes::add_artifacts(&fleet)?;
    Ok(fleet)
}

fn kubectl(fleet: &Fleet, words: &str) -> Result<String> {
    kubernetes::kubectl(fleet.node("n1")?, &Vec::from_iter(words.split(' ')))
}

fn await_cache(fleet: &Fleet) -> Result<()> {
    eventually(2 * SOON, "the pod with the volume", || {
        kubectl(fleet, "rollout status --timeout=9s deployment/cache").map(Some)
    })
    .map(drop)
}

fn the_earlier_release_forms_and_backs_up(fleet: &Fleet) -> Result<()> {
    let offsite = Offsite::start(fleet)?;
    offsite.create_bucket()?;
    fleet.add_artifacts(&kit::busybox_image()?)?;
    let text = kubernetes::file_at(fleet, CLUSTER, None, &["n1"], &[], &[])?;
    let backups = offsite.section(fleet, SECRET_KEY)?;
    fleet.apply(&format!("{text}security: {{}}\n{backups}"), FORM)?;
    kubectl(
        fleet,
        "create secret generic precious --from-literal=word=survivor",
    )?;
    let n1 = fleet.node("n1")?;
    kubernetes::apply(n1, &HOST_PATH_USER.replace("BUSYBOX", kit::BUSYBOX))?;
    await_cache(fleet)?;
    // The backup lists only the claims that the coordinator has seen.
    wait_for_texts(SOON, &["default/cache", "bound"], || {
        fleet.quorate(&["volume", "list"])
    })?;
    back_up(fleet).map(drop)
}

fn this_release_restores_the_site(fleet: &mut Fleet) -> Result<()> {
    fleet.packages = packages()?.clone();
    let offsite = Offsite::of(fleet)?;
    offsite.replace_machines(fleet)?;
    let texts = [
        "the backup has no data of default/cache",
        "the data of default/cache is missing",
    ];
    offsite.with_backup(fleet, &restore(""), 0, &texts)?;
    let has_started = fleet.node("n1")?.has("/opt/cache")?;
    ensure!(!has_started, "a pod has started on an empty volume");
    fleet.quorate(&["volume", "accept-empty", "default/cache", "--yes"])?;
    await_cache(fleet)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    let word = kubectl(
        fleet,
        "get secret precious -o template={{.data.word|base64decode}}",
    )?;
    ensure!(word == "survivor", "{word}");
    Ok(())
}
