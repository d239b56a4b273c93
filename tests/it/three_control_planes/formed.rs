//! What a cluster has once it has formed, its drills, stopping and starting it, and ordinary inputs.

mod ordinary_inputs;

use crate::support::adoption::pods_settled;
use crate::support::clusters::behind_load_balancers;
use crate::support::encryption::ensure_encrypted_and_audited;
use crate::support::expect::{all_ready, says_nothing_to_do, system_field, wait_status_has};
use crate::support::fleets::{CLUSTER, FIVE_NODES, FORM, MEMBERS, SOON, api_on, edit, hosts};
use crate::support::nodes::{drill_control_plane, run_drill, stop_cluster};
use crate::support::recovery::has_config_map;
use crate::support::secrets::ensure_no_leaks;
use anyhow::{Result, ensure};
use ordinary_inputs::{access, addons, drains, network, packages, secrets};
use quorate_tests::lab::{Host, each, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::load::{Access, serves_as};
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::{runner::Steps, steps};
use std::net::SocketAddr;

const DELETE_ORPHANS: &str = "orphans: {after: 60s}\n";

pub fn a_formed_cluster_is_as_its_file_says_and_takes_ordinary_inputs() -> Steps<Fleet> {
    Steps::on(behind_load_balancers)
        .each(steps![
            nodes_are_as_the_file_says,
            a_file_without_security_encrypts_and_audits,
            ensure_no_leaks,
            kubeconfig_works,
            drill_control_plane,
            drill_a_pod,
        ])
        .chain(steps![
            a_node_object_is_orphaned,
            drill_a_node,
            the_orphan_is_deleted
        ])
        .each(steps![
            stop_and_start,
            secrets::kubelets_serve_with_the_clusters_ca,
            secrets::a_name_of_the_api_server_is_refused,
            secrets::an_edited_file_shows_no_secret,
            secrets::a_failed_join_leaves_no_password,
            drains::a_pod_without_a_controller,
            drains::a_drain_waits_for_a_budget,
            packages::a_further_package_reaches_running_nodes,
            addons::calico_is_told_to_use_the_nodes_address,
            addons::helm_4_upgrades_an_edited_object,
            network::a_node_has_both_families,
            network::a_foreign_dns_address_is_a_warning,
            network::a_node_without_services_is_named,
            network::the_kubelets_fatal_line_comes_first,
            access::a_viewers_plan_has_no_value,
            access::tokens_end_with_their_user,
            access::another_users_paths_are_confirmed,
            access::files_of_an_adopted_cluster,
            access::a_workers_token_yields_no_control_plane,
        ])
}

fn nodes_are_as_the_file_says(fleet: &Fleet) -> Result<()> {
    let n2 = fleet.node("n2")?;
    for (node, path, expected) in [
        ("n2", r".metadata.labels.topology\.kubernetes\.io/zone", "b"),
        ("w1", ".metadata.labels.tier", "app"),
        ("w1", ".spec.taints[*].key", "tier"),
    ] {
        let found = system_field(n2, &format!("node/{node}"), path)?;
        ensure!(found == expected, "{node} has {path} = {found:?}");
    }
    user_settings_are_applied(fleet, &MEMBERS)?;
    says_nothing_to_do(&fleet.apply(&fleet.applied()?, FORM)?)?;
    let newest = fleet.newest()?;
    ensure!(newest["rejected_etcd_calls"] == 0, "{newest}");
    Ok(())
}

fn a_file_without_security_encrypts_and_audits(fleet: &Fleet) -> Result<()> {
    ensure!(!fleet.applied()?.contains("security:"));
    ensure_encrypted_and_audited(fleet.node("n2")?)
}

/// The user's kubeadm documents take effect on every control plane, including those that joined.
fn user_settings_are_applied(fleet: &Fleet, members: &[&str]) -> Result<()> {
    let access = Access::kubernetes(fleet.node(members[0])?)?;
    for member in members {
        let member = fleet.node(member)?;
        let manifest = member.read_text("/etc/kubernetes/manifests/kube-apiserver.yaml")?;
        ensure!(
            manifest.contains("--audit-log-maxage=7"),
            "{member}: {manifest}"
        );
        let at = SocketAddr::from((member.ip(), 6443));
        ensure!(
            serves_as(&fleet.lab, &access, at, "api.user.example")?,
            "the certificate of {member} lacks the user's SAN"
        );
        // The kubelet must not start etcd on an empty data directory.
        let etcd = member.read_text("/etc/kubernetes/manifests/etcd.yaml")?;
        ensure!(
            etcd.contains("path: /var/lib/etcd/member"),
            "{member}: {etcd}"
        );
        let images = member.ok(["ctr", "--namespace", "k8s.io", "images", "ls"])?;
        let pause = images.lines().find(|line| line.contains("/pause:"));
        ensure!(
            pause.is_some_and(|line| line.contains("io.cri-containerd.pinned=pinned")),
            "{member}: the pause image is not pinned against garbage collection: {images}"
        );
        let kubelet = member.read_text("/var/lib/kubelet/config.yaml")?;
        ensure!(
            kubelet.contains("imageGCHighThresholdPercent: 100"),
            "{member}: {kubelet}"
        );
    }
    Ok(())
}

fn kubeconfig_works(fleet: &Fleet) -> Result<()> {
    fleet.quorate(&["kubeconfig", CLUSTER, "-f", "/root/kubeconfig"])?;
    let w1 = fleet.node("w1")?;
    let text = fleet.coordinator.read_text("/root/kubeconfig")?;
    let server = format!("https://{}", api_on(fleet, "lb1")?);
    ensure!(
        text.contains(&server),
        "the kubeconfig names another server"
    );
    w1.write("/root/kubeconfig", text, 0o600)?;
    w1.ok(["kubectl", "--kubeconfig=/root/kubeconfig", "get", "node/w2"])
        .map(drop)
}

/// No kubelet ever updates it. Its minute passes during the next drill.
fn a_node_object_is_orphaned(fleet: &Fleet) -> Result<()> {
    fleet.apply(&(fleet.applied()? + DELETE_ORPHANS), FORM)?;
    let n1 = fleet.node("n1")?;
    let object = "{apiVersion: v1, kind: Node, metadata: {name: nobody}}";
    n1.write("/root/nobody.yaml", object, 0o644)?;
    kubernetes::kubectl(n1, &["create", "-f", "/root/nobody.yaml"])?;
    wait_status_has(fleet, FORM, "orphans", "the Node nobody")
}

/// Nodes in the file are kept.
fn the_orphan_is_deleted(fleet: &Fleet) -> Result<()> {
    eventually(FORM, "the orphaned Node to be deleted", || {
        let nodes = kubectl(fleet.node("n1")?, &["get", "nodes", "-o", "name"])?;
        Ok((!nodes.contains("nobody")).then_some(()))
    })?;
    fleet.apply(&edit(&fleet.applied()?, DELETE_ORPHANS, "")?, FORM)?;
    all_ready(fleet, &FIVE_NODES)
}

fn drill_a_node(fleet: &Fleet) -> Result<()> {
    let shown = run_drill(fleet, &["node", "w1", "--for", "20s"])?;
    ensure!(shown["away_ms"].as_u64() >= Some(16_000), "{shown}");
    Ok(())
}

fn drill_a_pod(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    pods_settled(n1)?;
    let dns = system_field(
        n1,
        "endpoints/kube-dns",
        ".subsets[0].addresses[0].targetRef.name",
    )?;
    let shown = run_drill(fleet, &["pod", &format!("kube-system/{dns}")])?;
    ensure!(shown["detail"] != dns.as_str(), "{shown}");
    Ok(())
}

/// A stopped cluster stays stopped when all machines lose power, and keeps its data.
fn stop_and_start(fleet: &Fleet) -> Result<()> {
    kubectl(fleet.node("n1")?, &["create", "configmap", "kept"])?;
    stop_cluster(fleet)?;
    let all = fleet.lab.all();
    each(&all, Host::power_cut)?;
    each(&all, Host::boot)?;
    fleet.wait_none_lost()?;
    fleet.wait_health(CLUSTER, "stopped", SOON)?;
    for node in hosts(fleet, &FIVE_NODES)? {
        // A kubelet process would prove nothing, because a starting agent asks the program for its version.
        let kubelet = node.run(["systemctl", "is-active", "kubelet"])?.stdout;
        ensure!(kubelet.trim() == "inactive", "{node}: {kubelet}");
        let runs = node.run(["pidof", "etcd", "kube-apiserver", "kube-proxy"])?;
        ensure!(!runs.success(), "{node}: {runs:?}");
    }
    fleet.succeeds(&["cluster", "start", CLUSTER, "--yes"], FORM)?;
    all_ready(fleet, &FIVE_NODES)?;
    ensure!(
        has_config_map(fleet.node("n2")?, "kept")?,
        "the data was lost"
    );
    fleet.wait_health(CLUSTER, "healthy", FORM).map(drop)
}
