//! An upgrade that is refused at first, and then runs while processes are killed and machines are away.

use crate::support::expect::{ask_api_server, ensure_serves, ensure_voters, says_nothing_to_do};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, edit, hosts};
use crate::support::nodes::kill;
use crate::support::steps::steps;
use crate::support::updates::{API_SERVER, Processes, UPGRADED, ensure_release, kubelets};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, budget, kubernetes};

#[test]
#[ignore = "runs in tests/run full"]
fn an_upgrade_survives_faults() -> Result<()> {
    let folder = kit::release(kit::OLDEST)?;
    let fleet = kubernetes::fleet_of(Lab::open()?, &["n1", "n2", "n3", "w1", "lb"], &folder)?;
    let text = kubernetes::file(&fleet, CLUSTER, &MEMBERS, &["w1"], Some("lb"))?;
    fleet.apply(&kubernetes::with_version(&text, &folder)?, FORM)?;
    steps!(&fleet => jump_is_refused, checks_refuse, upgrade_with_faults)?;
    ensure_serves(&fleet, "n1")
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
    ensure_release(fleet, &kit::release(kit::OLDEST)?)
}

/// A removed API is in use, a budget cannot be met, and a pod has no controller.
fn checks_refuse(fleet: &Fleet) -> Result<()> {
    const REMOVED: &str = "flowcontrol.apiserver.k8s.io/v1beta3";
    let (n1, before) = (fleet.node("n1")?, Processes::of(fleet)?);
    budget::deploy(n1, "w1", budget::REPLICAS)?;
    let image = format!("--image={}", kit::BUSYBOX);
    kubectl(n1, &["run", "bare", &image, "--", "sleep", "1d"])?;
    // Each API server knows only its own requests, and the first one that is checked ends the upgrade.
    for host in hosts(fleet, &MEMBERS)? {
        ask_api_server(host, &format!("/apis/{REMOVED}/flowschemas"))?;
    }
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

/// The worker is away. Each other fault comes when another control plane has just got the new API server's manifest.
fn upgrade_with_faults(fleet: &Fleet) -> Result<()> {
    let folder = kit::release(kit::PREVIOUS)?;
    let image = kit::image_name(&folder, API_SERVER)?;
    let text = kubernetes::with_version(&fleet.applied()?, &folder)?;
    fleet.stop_agent_and_cut_power(fleet.node("w1")?)?;
    let operation = fleet.begin_apply(&text)?;
    let mut left = hosts(fleet, &MEMBERS)?;

    next_with_image(fleet, &mut left, &image)?;
    kill(&fleet.coordinator, "quorate-coordinator")?;
    kill(next_with_image(fleet, &mut left, &image)?, "quorate-agent")?;
    let last = next_with_image(fleet, &mut left, &image)?;
    last.power_cut()?;
    last.boot()?;

    let (n1, version) = (fleet.node("n1")?, kit::version(&folder)?);
    fleet.during_operation(
        UPGRADED,
        "the control planes' kubelets to be upgraded",
        || {
            let kubelets = kubelets(n1)?;
            Ok(MEMBERS.iter().all(|it| kubelets.get(*it) == Some(&version)))
        },
    )?;
    let status = fleet.quorate_output(&["status", CLUSTER], SOON)?.stdout;
    let mixed = status.contains(kit::OLDEST) && status.contains(kit::PREVIOUS);
    ensure!(mixed, "the status does not show both versions: {status}");
    fleet.node("w1")?.boot()?;
    fleet.during_operation(FORM, "w1 to be brought along", || {
        Ok(kubelets(n1)?.get("w1") == Some(&version))
    })?;
    fleet.wait_operation(&operation, UPGRADED)?;
    // The operation may have ended without the worker, which is then uncordoned a little later.
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    ensure_release(fleet, &folder)?;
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
