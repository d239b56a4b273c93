//! Upgrades that [`crate::rollout`] does not cover: several minor versions with faults, and the etcd distribution.

use crate::formation::{self, ensure_voters, hosts, says_nothing_to_do};
use crate::kubernetes::FORM;
use crate::lifecycle::{Step, run_steps};
use crate::removal::none_failed;
use crate::rollout::{API_SERVER, Processes, SOON, UPGRADED, ask, edit, formed, kubelets, runs};
use crate::rotation::{ANSWERED, CLUSTER, MEMBERS, SOME};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::Host;
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::product::load::{Access, Load, Target};
use quorate_tests::product::{Fleet, budget, etcd, file, workload};
use std::path::Path;

const ETCD: [&str; 2] = ["etcd-server", "etcd-client"];

const STEPS: [Step; 5] = [
    ("a jump is refused", jump_is_refused),
    ("the checks refuse the upgrade", checks_refuse),
    ("upgrade with kills and a power cut", upgrade_with_faults),
    ("upgrade while a worker is away", upgrade_without_the_worker),
    ("DNS and pod traffic", pod_traffic),
];

#[test]
#[ignore = "runs in tests/run full"]
fn two_minor_versions_step_by_step_with_faults() -> Result<()> {
    run_steps(&formed(&kit::release(kit::OLDEST)?)?, &STEPS)
}

/// The coordinator has all three versions from here on, and must choose the right one.
fn jump_is_refused(fleet: &Fleet) -> Result<()> {
    let newest = kit::release(kit::VERSION)?;
    kubernetes::add_release(fleet, &kit::release(kit::PREVIOUS)?)?;
    kubernetes::add_release(fleet, &newest)?;
    let text = kubernetes::with_version(&fleet.applied()?, &newest)?;
    let path = fleet.write_file("jump.yaml", &text)?;
    let (between, _) = kit::PREVIOUS.rsplit_once('.').context("no minor version")?;
    for command in [
        vec!["plan", "-f", &path],
        vec!["apply", "-f", &path, "--yes"],
    ] {
        let output = fleet.quorate_output(&command, SOON)?;
        let named = format!("{}{}", output.stdout, output.stderr).contains(between);
        ensure!(!output.success() && named, "{output:?}");
    }
    runs(fleet, &kit::release(kit::OLDEST)?)
}

/// A removed API is in use, a budget cannot be met, and a pod has no controller.
fn checks_refuse(fleet: &Fleet) -> Result<()> {
    const REMOVED: &str = "flowcontrol.apiserver.k8s.io/v1beta3";
    let (n1, before) = (fleet.node("n1")?, Processes::of(fleet)?);
    budget::deploy(n1, "w1", budget::REPLICAS)?;
    let image = format!("--image={}", kit::BUSYBOX);
    kubectl(n1, &["run", "bare", &image, "--", "sleep", "1d"])?;
    ask(n1, &format!("/apis/{REMOVED}/flowschemas"))?;
    let text = kubernetes::with_version(&fleet.applied()?, &kit::release(kit::PREVIOUS)?)?;
    let output = fleet.try_apply(&text, FORM)?;
    let printed = format!("{}{}", output.stdout, output.stderr);
    println!("{printed}");
    let named = [REMOVED, budget::BUDGET, "default/bare"];
    ensure!(output.status == 1 && named.iter().all(|it| printed.contains(it)));
    before.ensure_kept(fleet, &[API_SERVER, "etcd", "kubelet"])?;

    kubectl(n1, &["delete", "pod", "bare", "--grace-period=1"])?;
    let ignoring = "ignorePreflightErrors: [RemovedAPIs, ";
    fleet.write_file(
        "cluster.yaml",
        &edit(&text, "ignorePreflightErrors: [", ignoring)?,
    )?;
    budget::remove(n1)
}

/// Each fault comes when another control plane has just got the new API server's manifest.
fn upgrade_with_faults(fleet: &Fleet) -> Result<()> {
    let folder = kit::release(kit::PREVIOUS)?;
    let image = kit::image_name(&folder, API_SERVER)?;
    let text = kubernetes::with_version(&fleet.applied()?, &folder)?;
    let operation = fleet.begin_apply(&text)?;
    let mut left = hosts(fleet, &MEMBERS)?;
    let kill = |host: &Host, unit: &str| host.ok(["systemctl", "kill", "--signal=KILL", unit]);

    next_with_image(fleet, &mut left, &image)?;
    kill(&fleet.coordinator, "quorate-coordinator")?;
    kill(next_with_image(fleet, &mut left, &image)?, "quorate-agent")?;
    let last = next_with_image(fleet, &mut left, &image)?;
    last.power_cut()?;
    last.boot()?;

    fleet.wait_operation(&operation, UPGRADED)?;
    runs(fleet, &folder)?;
    ensure_voters(fleet.node("n1")?, &MEMBERS)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

/// Waits until one of these control planes has the image in its API server's manifest, and takes it from the list.
fn next_with_image<'a>(fleet: &Fleet, left: &mut Vec<&'a Host>, image: &str) -> Result<&'a Host> {
    let has_image = |host: &Host| {
        let path = host
            .disk()
            .join("etc/kubernetes/manifests/kube-apiserver.yaml");
        std::fs::read_to_string(path).is_ok_and(|it| it.contains(image))
    };
    let mut at = None;
    fleet.during_operation(FORM, &format!("one of {left:?} to get {image}"), || {
        at = left.iter().position(|it| has_image(it));
        Ok(at.is_some())
    })?;
    Ok(left.remove(at.context("no control plane has the image")?))
}

fn upgrade_without_the_worker(fleet: &Fleet) -> Result<()> {
    let (n1, w1) = (fleet.node("n1")?, fleet.node("w1")?);
    let folder = kit::release(kit::VERSION)?;
    let version = kit::version(&folder)?;
    let text = kubernetes::with_version(&fleet.applied()?, &folder)?;
    fleet.stop_agent_and_cut_power(w1)?;
    let operation = fleet.begin_apply(&text)?;
    fleet.during_operation(
        UPGRADED,
        "the control planes' kubelets to be upgraded",
        || {
            let kubelets = kubelets(n1)?;
            Ok(MEMBERS.iter().all(|it| kubelets.get(*it) == Some(&version)))
        },
    )?;
    let status = fleet.quorate_output(&["status", CLUSTER], SOON)?.stdout;
    let mixed = status.contains(kit::PREVIOUS) && status.contains(kit::VERSION);
    ensure!(mixed, "the status does not show both versions: {status}");

    w1.boot()?;
    fleet.during_operation(FORM, "w1 to be brought along", || {
        Ok(kubelets(n1)?.get("w1") == Some(&version))
    })?;
    fleet.wait_operation(&operation, UPGRADED)?;
    // The operation may have ended without the worker, which is then uncordoned a little later.
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    runs(fleet, &folder)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

fn pod_traffic(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    workload::deploy(n1)?;
    workload::answer(n1).map(drop)
}

/// Debian 12 has etcd 3.4, and Debian 13 has 3.5.
#[test]
#[ignore = "runs in tests/run full"]
fn the_etcd_distribution_goes_to_the_next_minor_version() -> Result<()> {
    let fleet = formation::fleet_alone(&["n1", "n2", "n3", "lb"])?;
    let (members, lb) = (hosts(&fleet, &MEMBERS)?, fleet.node("lb")?);
    let text = file::etcd(CLUSTER, &members, Some(lb));
    let old = etcd_version(&fleet.lab.debs(&ETCD)?)?;
    fleet.apply(&format!("{text}version: {old}\n"), FORM)?;
    etcd::put(members[0], None, "kept", "from before")?;

    let debs = apt::alone(&[Debian::Trixie], &ETCD)?;
    let new = etcd_version(&debs)?;
    fleet.add_artifacts(&debs)?;
    let text = format!("{text}version: {new}\n");
    let load = Load::start(
        &fleet.lab,
        Access::etcd(&fleet, CLUSTER)?,
        &[Target::ip(lb, 2379)],
    )?;
    fleet.apply(&text, FORM)?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?)?;

    for member in members {
        let status = etcd::etcdctl(member, None, &["endpoint", "status"])?;
        ensure!(status.contains(&new), "{member}: {status}");
        ensure!(
            etcd::get(member, None, "kept")? == "from before",
            "{member} has lost a key"
        );
    }
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

/// The upstream version of the folder's etcd-server package.
fn etcd_version(debs: &Path) -> Result<String> {
    let version = std::fs::read_dir(debs)?.flatten().find_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let (version, _) = name.strip_prefix("etcd-server_")?.split_once('-')?;
        Some(version.to_owned())
    });
    version.with_context(|| format!("{} has no etcd-server", debs.display()))
}
