//! An upgrade that is refused at first, and then runs while processes are killed and machines are away.

use crate::support::expect::{ask_api_server, ensure_apply_fails, ensure_says};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, edit, hosts};
use crate::support::nodes::kill;
use crate::support::traffic::{ensure_none_failed, start_load, without_failed_requests};
use crate::support::updates::{
    API_SERVER, PROGRAMS, Processes, UPGRADED, ensure_release, kubelets,
};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::Host;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, budget, kubernetes, virtual_ip};
use std::path::Path;

/// The coordinator has all three versions from here on, and must choose the right one.
pub fn jump_is_refused(fleet: &Fleet) -> Result<()> {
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
        let named = output.printed().contains(between);
        ensure!(!output.success() && named, "{output:?}");
    }
    ensure_release(fleet, &kit::release(kit::OLDEST)?)
}

/// A removed API is in use, a budget cannot be met, and the pod `client` has no controller.
pub fn checks_refuse(fleet: &Fleet) -> Result<()> {
    const REMOVED: &str = "flowcontrol.apiserver.k8s.io/v1beta3";
    let n1 = fleet.node("n1")?;
    let before = Processes::of(fleet)?;
    // The pods with the budget stay off the worker that will lose power.
    kubectl(n1, &["taint", "node", "w2", "away:NoSchedule"])?;
    budget::deploy(n1, "w1", budget::REPLICAS)?;
    // Each API server knows only its own requests, and the first one that is checked ends the upgrade.
    for host in hosts(fleet, &MEMBERS)? {
        ask_api_server(host, &format!("/apis/{REMOVED}/flowschemas"))?;
    }
    let text = kubernetes::with_version(&fleet.applied()?, &kit::release(kit::PREVIOUS)?)?;
    ensure_apply_fails(fleet, &text, &[REMOVED, budget::BUDGET, "default/client"])?;
    before.ensure_kept(fleet, &[API_SERVER, "etcd", "kubelet"])?;

    kubectl(n1, &["delete", "pod", "client", "--grace-period=1"])?;
    let ignoring = "ignorePreflightErrors: [RemovedAPIs, ";
    fleet
        .write_file(
            "cluster.yaml",
            &edit(&text, "ignorePreflightErrors: [", ignoring)?,
        )
        .map(drop)
}

/// Only the new programs know their feature gates. No request fails while the nodes import the images.
pub fn flags_that_the_target_lacks(fleet: &Fleet) -> Result<()> {
    const DEFAULTS: &str = "/etc/default/kubelet";
    /// Kubernetes 1.31 has this feature gate, and 1.32 does not.
    const GATE: &str = "PodHostIPs";
    let text = fleet.applied()?;
    let w1 = fleet.node("w1")?;
    let before = Processes::of(fleet)?;
    let first = "- name: audit-log-maxage";
    let flag = format!("- {{name: feature-gates, value: {GATE}=true}}\n      {first}");
    without_failed_requests(fleet, || {
        let server = fleet.try_apply(&edit(&text, first, &flag)?, FORM)?;
        ensure_says(&server, 1, &[GATE, "apiServer.extraArgs"])?;
        let defaults = format!("KUBELET_EXTRA_ARGS=--feature-gates={GATE}=true\n");
        w1.write(DEFAULTS, defaults, 0o644)?;
        ensure_apply_fails(fleet, &text, &[GATE, DEFAULTS])
    })?;
    w1.ok(["rm", DEFAULTS])?;
    before.ensure_kept(fleet, &PROGRAMS)
}

/// The worker w2 is away. Each other fault comes when another control plane has just got the new API server's manifest. No request
/// fails before the last one.
pub fn upgrade(fleet: &Fleet, text: &str, folder: &Path) -> Result<()> {
    let image = kit::image_name(folder, API_SERVER)?;
    fleet.stop_agent_and_cut_power(fleet.node("w2")?)?;
    let (_, load) = start_load(fleet, "n1", &virtual_ip::api())?;
    let operation = fleet.begin_apply(text)?;
    let mut left = hosts(fleet, &MEMBERS)?;

    next_with_image(fleet, &mut left, &image)?;
    kill(&fleet.coordinator, "quorate-coordinator")?;
    kill(next_with_image(fleet, &mut left, &image)?, "quorate-agent")?;
    let last = next_with_image(fleet, &mut left, &image)?;
    let counts = load.finish()?;
    last.power_cut()?;
    last.boot()?;

    let n1 = fleet.node("n1")?;
    let version = kit::version(folder)?;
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
    fleet.node("w2")?.boot()?;
    fleet.during_operation(FORM, "w2 to be brought along", || {
        Ok(kubelets(n1)?.get("w2") == Some(&version))
    })?;
    fleet.wait_operation(&operation, UPGRADED)?;
    // The operation may have ended without the worker, which then has one of its own.
    fleet.wait_operation(&fleet.newest_operation()?, FORM)?;
    ensure_none_failed(&counts)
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
