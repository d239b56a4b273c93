//! Installs Kubernetes from a source like Kubernetes' own apt repository, and all other packages from the machines' own sources.

use crate::formation::says_nothing_to_do;
use crate::kubernetes::{FORM, all_ready};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::apt_source::AptSource;
use quorate_tests::product::{Fleet, kubernetes, kubernetes_debs};
use std::time::Duration;

const KEY: &str = "kubernetes.asc";
const PACKAGES: [&str; 3] = ["kubeadm", "kubectl", "kubelet"];
/// The kubelet exits as soon as it finds no configuration.
const KUBELET_EXIT: Duration = Duration::from_secs(20);

#[test]
#[ignore = "runs in tests/run full"]
fn kubernetes_comes_from_its_own_source() -> Result<()> {
    let folder = kit::folder()?;
    let debs = kubernetes_debs::build(&folder)?;
    let lab = Lab::open()?;
    let upstream = AptSource::serve_flat(&lab, debs.folder.path())?;
    let debian = AptSource::serve(&lab, &folder.join("debs"))?;
    let fleet = Fleet::new(lab, &["n1", "w1"])?;
    // No registry can be reached.
    kubernetes::add_parts(&fleet, &folder, &["images"])?;
    for node in &fleet.nodes {
        debian.add_to(node)?;
    }
    install_as_upstream_documents(fleet.node("w1")?, &upstream, &debs.version)?;

    fleet.write_file(KEY, &upstream.key)?;
    let mut text = kubernetes::file(&fleet, "prod", &["n1"], &["w1"], None)?;
    text.push_str(&format!(
        "install:\n  apt: {{uri: \"{}\", suite: \"/\", key: {KEY}}}\n",
        upstream.uri
    ));
    fleet.apply(&text, FORM)?;
    all_ready(&fleet, &["n1", "w1"])?;
    for node in &fleet.nodes {
        runs_the_packages(node, &debs.version)?;
    }
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

/// Follows the Kubernetes installation guide. The kubelet then restarts in a loop, because it has no configuration yet.
fn install_as_upstream_documents(host: &Host, upstream: &AptSource, version: &str) -> Result<()> {
    const KEY: &str = "/etc/apt/keyrings/kubernetes-apt-keyring.asc";
    host.write(KEY, &upstream.key, 0o644)?;
    let line = format!("deb [signed-by={KEY}] {} /\n", upstream.uri);
    host.write("/etc/apt/sources.list.d/kubernetes.list", line, 0o644)?;
    host.ok(["apt-get", "-q", "update"])?;
    let mut install: Vec<String> = ["apt-get", "-q", "-y", "install"].map(str::to_owned).into();
    install.extend(PACKAGES.map(|package| format!("{package}={version}")));
    host.ok(&install)?;
    host.ok(["apt-mark", "hold"].iter().chain(&PACKAGES))?;
    host.ok(["systemctl", "enable", "--now", "kubelet"])?;
    eventually(KUBELET_EXIT, "the unconfigured kubelet to exit", || {
        let state = host.ok(["systemctl", "show", "--property=SubState", "kubelet"])?;
        Ok((state.trim() == "SubState=auto-restart").then_some(()))
    })
}

/// The packages are held at the cluster's version, although the source has a later one.
fn runs_the_packages(node: &Host, version: &str) -> Result<()> {
    let held = node.ok(["apt-mark", "showhold"])?;
    for package in PACKAGES {
        let format = "--showformat=${Version}";
        let there = node.ok(["dpkg-query", "--show", format, package])?;
        ensure!(there == version, "{node}: {package} {there}");
        let is_held = held.lines().any(|it| it == package);
        ensure!(is_held, "{node} does not hold {package}: {held}");
    }
    let program = node.ok(["sh", "-c", "readlink /proc/$(pidof kubelet)/exe"])?;
    ensure!(program.trim() == "/usr/bin/kubelet", "{node}: {program}");
    // apt fails on a source that is listed twice with different keys.
    node.ok(["apt-get", "-q", "update"]).map(drop)
}
