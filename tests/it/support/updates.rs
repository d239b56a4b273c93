//! What runs on the nodes before and after an update.

use crate::support::expect::{ask_api_server, ensure_cordoned, system_field};
use crate::support::fleets::{CLUSTER, SOON};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// An upgrade restarts each control plane twice, one after the other, so it takes longer than a formation.
pub const UPGRADED: Duration = Duration::from_secs(1_200);
/// The API server's argument in [`kubernetes::USERS_CONFIG`].
pub const ARGUMENT: &str = "{name: audit-log-maxage, value: '7'}";
pub const API_SERVER: &str = "kube-apiserver";
/// Process names, which the kernel cuts off after 15 characters.
pub const PROGRAMS: [&str; 7] = [
    "containerd",
    "etcd",
    API_SERVER,
    "kube-controller",
    "kube-proxy",
    "kube-scheduler",
    "kubelet",
];
const IMAGES: [&str; 6] = [
    "coredns",
    "etcd",
    API_SERVER,
    "kube-controller-manager",
    "kube-proxy",
    "kube-scheduler",
];

/// Waits until every program and image has the folder's version, and all nodes are back in service.
pub fn ensure_release(fleet: &Fleet, folder: &Path) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let version = kit::version(folder)?;
    let mut expected = Vec::new();
    for component in IMAGES {
        expected.push((
            format!("/{component}:"),
            kit::image_name(folder, component)?,
        ));
    }
    eventually(
        SOON,
        &format!("all pods and kubelets to run {version}"),
        || {
            let images = system_field(n1, "pods", ".items[*].spec.containers[*].image")?;
            for (marker, name) in &expected {
                let found = images
                    .split_whitespace()
                    .filter(|it| it.contains(marker.as_str()));
                let found: BTreeSet<&str> = found.collect();
                ensure!(
                    found == BTreeSet::from([name.as_str()]),
                    "{found:?} instead of {name}"
                );
            }
            let kubelets = kubelets(n1)?;
            ensure!(kubelets.values().all(|it| *it == version), "{kubelets:?}");
            Ok(Some(()))
        },
    )?;
    for (name, ready, labels) in kubernetes::nodes(n1)? {
        let host = fleet.node(&name)?;
        ensure!(ready, "{host} is not Ready");
        let mut printed = vec![
            host.ok(["kubeadm", "version", "--output=short"])?,
            host.ok(["kubectl", "version", "--client"])?,
        ];
        if labels
            .get("node-role.kubernetes.io/control-plane")
            .is_some()
        {
            printed.push(ask_api_server(host, "/version")?);
        }
        ensure!(
            printed.iter().all(|it| it.contains(&version)),
            "{host}: {printed:?}"
        );
    }
    ensure_cordoned(n1, &[])?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// The version of each node's kubelet.
pub fn kubelets(host: &Host) -> Result<BTreeMap<String, String>> {
    kubernetes::by_name(host, &["nodes"], "{.status.nodeInfo.kubeletVersion}")
}

/// The process IDs of Kubernetes' programs on all nodes, as (node, program, ID).
pub struct Processes(Vec<(String, &'static str, i32)>);

impl Processes {
    pub fn of(fleet: &Fleet) -> Result<Self> {
        let mut all = Vec::new();
        for host in &fleet.nodes {
            for program in PROGRAMS {
                if let Some(id) = host.pid_of(program)? {
                    all.push((host.name().to_owned(), program, id));
                }
            }
        }
        Ok(Processes(all))
    }

    /// The nodes on which the program's process has ended since.
    pub fn restarted(&self, fleet: &Fleet, program: &str) -> Result<Vec<String>> {
        ensure!(
            self.0.iter().any(|it| it.1 == program),
            "{program} ran nowhere"
        );
        let mut nodes = Vec::new();
        for (node, _, id) in self.0.iter().filter(|it| it.1 == program) {
            if fleet.node(node)?.pid_of(program)? != Some(*id) {
                nodes.push(node.clone());
            }
        }
        Ok(nodes)
    }

    pub fn ensure_kept(&self, fleet: &Fleet, programs: &[&str]) -> Result<()> {
        for program in programs {
            let nodes = self.restarted(fleet, program)?;
            ensure!(nodes.is_empty(), "{program} was restarted on {nodes:?}");
        }
        Ok(())
    }
}

/// Makes the host's only apt source one with updates of an ordinary package and of a held one.
pub fn offer_updates(host: &Host, postinst: &str) -> Result<()> {
    host.ok(["mkdir", "-p", "/srv/apt", "/var/tmp/deb/DEBIAN"])?;
    host.write(
        "/var/tmp/deb/DEBIAN/postinst",
        format!("#!/bin/sh\n[ -z \"$2\" ] || {postinst}\n"),
        0o755,
    )?;
    let script = r#"cd /srv/apt; control=/var/tmp/deb/DEBIAN/control
        for name in ordinary held; do
            for version in 1 2; do
                printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: none\nDescription: test\n' $name $version >$control
                dpkg-deb --build /var/tmp/deb $name$version.deb
            done
            dpkg --install ${name}1.deb; new=${name}2.deb
            { cat $control; printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' $new $(stat -c %s $new) $(sha256sum <$new | cut -c-64); } >>Packages
        done
        apt-mark hold held; rm -f /etc/apt/sources.list.d/*
        echo 'deb [trusted=yes] file:/srv/apt ./' >/etc/apt/sources.list"#;
    super::fleets::sh(host, script).map(drop)
}
