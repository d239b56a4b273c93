//! A cluster that plain kubeadm has made grows, is upgraded in spite of faults, rolls back a change that breaks the API server, and
//! gets the `security` section.

mod faults;

use crate::support::adoption::{IGNORED, ensure_flag_is_kept};
use crate::support::clusters::adopted_oldest_release;
use crate::support::encryption::add_security;
use crate::support::expect::{
    all_ready, ask_api_server, ensure_apply_fails, ensure_cordoned, ensure_nodes, ensure_says,
    ensure_serves, ensure_voters, says_nothing_to_do, system_field,
};
use crate::support::fleets::{CLUSTER, FIVE_NODES, FORM, MEMBERS, SOON, edit, hosts};
use crate::support::nodes::node_command;
use crate::support::rotation::rotate;
use crate::support::traffic::{
    ensure_undisturbed, start_load, without_failed_requests, without_failed_requests_at,
};
use crate::support::updates::{PROGRAMS, Processes, ensure_release};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::load::Target;
use quorate_tests::product::{Fleet, budget, kubernetes, virtual_ip};
use quorate_tests::{runner::Steps, steps};
use std::collections::BTreeSet;

pub fn an_adopted_cluster_grows_is_upgraded_and_rolls_back() -> Steps<Fleet> {
    Steps::on(adopted_oldest_release)
        .prepare(steps![
            grow,
            faults::jump_is_refused,
            faults::checks_refuse,
            faults::flags_that_the_target_lacks,
            upgrade,
        ])
        .each(steps![edits_are_kept, bad_flag_is_rolled_back])
        .chain(steps![secure, edits_are_still_kept])
        .each(steps![remove_what_kubeadm_has_made])
        .with_checkpoints()
}

fn secure(fleet: &Fleet) -> Result<()> {
    let text = fleet.applied()? + "security: {}\n";
    without_failed_requests_at(fleet, &virtual_ip::api(), || add_security(fleet, &text))?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

fn grow(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let roles = "roles: [control-plane, load-balancer]";
    let added = format!(
        "  - {{name: n2, {roles}}}\n  - {{name: n3, {roles}}}\n  - {{name: w2, roles: [worker]}}\nkubernetes:\n"
    );
    let text = edit(
        &edit(&fleet.applied()?, "roles: [control-plane]", roles)?,
        "kubernetes:\n",
        &added,
    )?;
    let text = format!(
        "{text}{IGNORED}loadBalancer: {{mode: managed, virtualIP: {}}}\n",
        virtual_ip::ADDRESS
    );
    let before = Processes::of(fleet)?;
    ensure_says(
        &fleet.apply(&text, FORM)?,
        0,
        &["do not get the edits of the static pods on n1"],
    )?;
    before.ensure_kept(fleet, &["containerd", "etcd", "kube-apiserver", "kubelet"])?;
    ensure_voters(n1, &MEMBERS)?;
    all_ready(fleet, &FIVE_NODES)?;

    let from = Target::ip(n1, 6443);
    let to = virtual_ip::api();
    let (access, load) = start_load(fleet, "n1", &from)?;
    rotate(fleet, &access, &load, &from, &to)?;
    ensure_undisturbed(load)?;
    fleet
        .write_file("cluster.yaml", &fleet.quorate(&["cluster", "export"])?)
        .map(drop)
}

fn edits_are_kept(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    ensure_flag_is_kept(n1)?;
    let capacity = kubernetes::field(n1, "node/w1", ".status.capacity.pods")?;
    ensure!(capacity == "77", "w1 has room for {capacity} pods");
    ensure_serves(fleet, "n1")
}

fn edits_are_still_kept(fleet: &Fleet) -> Result<()> {
    edits_are_kept(fleet)
}

fn upgrade(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let folder = kit::release(kit::PREVIOUS)?;
    let text = kubernetes::with_version(&fleet.applied()?, &folder)?;
    budget::deploy(n1, "w1", 1)?;
    let settings = own_settings(n1)?;
    let pods = budget::pods(n1)?;
    let watch = budget::Watch::start(n1)?;
    faults::upgrade(fleet, &text, &folder)?;

    // A drain takes one pod away, so a watch that saw both all the time has missed it.
    let fewest = watch.fewest()?;
    ensure!(
        fewest == Some(1),
        "the fewest ready pods were {fewest:?}, with a budget of 1"
    );
    drop(watch);
    let now = budget::pods(n1)?;
    ensure!(
        pods.iter().all(|it| !now.contains(it)),
        "no drain has moved {now:?}"
    );
    budget::remove(n1)?;

    ensure_release(fleet, &folder)?;
    ensure_voters(n1, &MEMBERS)?;
    let now = own_settings(n1)?;
    ensure!(now == settings, "{settings:#?} became {now:#?}");
    settings_are_kept(fleet)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

/// The placement of cluster DNS, and the address at which kube-proxy reaches the API.
fn own_settings(host: &Host) -> Result<[String; 2]> {
    let spread = ".spec.template.spec.topologySpreadConstraints";
    let settings = [
        system_field(host, "deployment/coredns", spread)?,
        system_field(host, "configmap/kube-proxy", r".data.kubeconfig\.conf")?,
    ];
    ensure!(settings.iter().all(|it| !it.is_empty()), "{settings:?}");
    Ok(settings)
}

fn settings_are_kept(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let proxy = system_field(n1, "configmap/kube-proxy", r".data.config\.conf")?;
    ensure!(proxy.contains("maxPerCore: 0"), "{proxy}");
    for host in hosts(fleet, &MEMBERS)? {
        for (path, kept) in [
            (
                "/etc/kubernetes/manifests/etcd.yaml",
                "path: /var/lib/etcd/member",
            ),
            (
                "/etc/kubernetes/manifests/kube-apiserver.yaml",
                "--audit-log-maxage=7",
            ),
            (
                "/var/lib/kubelet/config.yaml",
                "imageGCHighThresholdPercent: 100",
            ),
        ] {
            ensure!(
                host.read_text(path)?.contains(kept),
                "{host}: {path} has lost {kept:?}"
            );
        }
    }
    eventually(SOON, "DNS to be served by two nodes", || {
        let nodes = kubernetes::dns_nodes(n1)?;
        ensure!(nodes.len() >= 2, "DNS is served only by {nodes:?}");
        Ok(Some(()))
    })
}

fn bad_flag_is_rolled_back(fleet: &Fleet) -> Result<()> {
    let good = fleet.applied()?;
    let first = "- name: audit-log-maxage";
    let bad = edit(
        &good,
        first,
        &format!("- {{name: no-such-flag, value: '1'}}\n      {first}"),
    )?;
    let before = Processes::of(fleet)?;
    without_failed_requests(fleet, || {
        ensure_apply_fails(fleet, &bad, &["unknown flag: --no-such-flag"])?;
        for host in hosts(fleet, &MEMBERS)? {
            let manifest = host.read_text("/etc/kubernetes/manifests/kube-apiserver.yaml")?;
            ensure!(!manifest.contains("no-such-flag"), "{host} has the flag");
            ask_api_server(host, "/readyz")?;
        }
        fleet.apply(&good, FORM).map(drop)
    })?;

    // The controller manager and the scheduler exit if their own API server is away for long.
    let mut touched = BTreeSet::new();
    for program in PROGRAMS {
        touched.extend(before.restarted(fleet, program)?);
    }
    ensure!(
        touched.len() == 1,
        "processes were restarted on {touched:?}"
    );
    before.ensure_kept(fleet, &["etcd", "kubelet", "containerd"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    ensure_cordoned(fleet.node("n1")?, &[])?;
    says_nothing_to_do(&fleet.apply(&good, FORM)?)
}

fn remove_what_kubeadm_has_made(fleet: &Fleet) -> Result<()> {
    node_command(fleet, &["remove", "n1"])?;
    ensure_voters(fleet.node("n2")?, &["n2", "n3"])?;
    ensure_nodes(fleet, &FIVE_NODES[1..])
}
