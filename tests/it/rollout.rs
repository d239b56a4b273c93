//! Upgrades a running cluster under load, and rolls back a change that breaks the API server.

use crate::formation::{ensure_voters, hosts, says_nothing_to_do};
use crate::kubernetes::{FORM, all_ready};
use crate::lifecycle::{Step, run_steps};
use crate::removal::none_failed;
use crate::rotation::{ANSWERED, CLUSTER, MEMBERS, SOME};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::product::load::{Access, Load, Target};
use quorate_tests::product::{Fleet, budget};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

pub const UPGRADE: Step = ("upgrade under load", upgrade_under_load);
pub const ROLL_BACK: Step = ("roll back a bad API server flag", bad_flag_is_rolled_back);

pub const SOON: Duration = Duration::from_secs(60);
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
/// Two cores can serve this many requests per second while a control plane starts.
const RATE: u32 = 30;

/// The two steps of [`crate::lifecycle`] alone, for trying another version.
#[test]
#[ignore = "runs in tests/run full"]
fn upgrade_and_rollback() -> Result<()> {
    run_steps(&formed(&kit::before_upgrade()?)?, &[UPGRADE, ROLL_BACK])
}

/// Three control planes, a worker and a load balancer, with the folder's Kubernetes.
pub fn formed(folder: &Path) -> Result<Fleet> {
    let fleet = kubernetes::fleet_of(Lab::open()?, &["n1", "n2", "n3", "w1", "lb"], folder)?;
    let text = kubernetes::file(&fleet, CLUSTER, &MEMBERS, &["w1"], Some("lb"))?;
    fleet.apply(&kubernetes::with_version(&text, folder)?, FORM)?;
    all_ready(&fleet, &["n1", "n2", "n3", "w1"])?;
    Ok(fleet)
}

fn upgrade_under_load(fleet: &Fleet) -> Result<()> {
    let Some(folder) = kit::next()? else {
        println!(
            "the upgrade is SKIPPED: QUORATE_KUBERNETES is set without QUORATE_KUBERNETES_NEXT"
        );
        return Ok(());
    };
    let n1 = fleet.node("n1")?;
    // This is kinder than equal shares. A user's control plane has its own cores, whereas here the workers' imports would leave the pods
    // of one a tenth of a core.
    let mut others = fleet
        .nodes
        .iter()
        .filter(|it| !MEMBERS.contains(&it.name()));
    others.try_for_each(Host::lower_cpu_weight)?;
    kubernetes::add_release(fleet, &folder)?;
    let text = kubernetes::with_version(&fleet.applied()?, &folder)?;
    budget::deploy(n1, "w1", 1)?;
    let (settings, pods) = (own_settings(n1)?, budget::pods(n1)?);
    // All etcd members share one disk, so finish the lab's own writes before the nodes import their images.
    nix::unistd::sync();
    let watch = budget::Watch::start(n1)?;

    without_failed_requests(fleet, || {
        let start = Instant::now();
        let output = fleet.apply(&text, UPGRADED)?;
        let took = start.elapsed();
        println!("{}{}upgraded in {took:.0?}", output.stdout, output.stderr);
        Ok(())
    })?;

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

    runs(fleet, &folder)?;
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
    let arguments = format!("{ARGUMENT}, {{name: no-such-flag, value: '1'}}");
    let bad = edit(&good, ARGUMENT, &arguments)?;
    let before = Processes::of(fleet)?;
    without_failed_requests(fleet, || {
        let output = fleet.try_apply(&bad, FORM)?;
        let printed = format!("{}{}", output.stdout, output.stderr);
        println!("{printed}");
        let explained = output.status == 1 && printed.contains("unknown flag: --no-such-flag");
        ensure!(
            explained,
            "apply ended with {}:\n{}",
            output.status,
            fleet.journals()
        );
        for host in hosts(fleet, &MEMBERS)? {
            let manifest = host.read_text("/etc/kubernetes/manifests/kube-apiserver.yaml")?;
            ensure!(!manifest.contains("no-such-flag"), "{host} has the flag");
            ask(host, "/readyz")?;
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

/// Runs `change` while clients read and write through the cluster's endpoint.
pub fn without_failed_requests(fleet: &Fleet, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let text = fleet.applied()?;
    let endpoint = text.lines().find_map(|it| it.strip_prefix("endpoint: "));
    let at: SocketAddr = endpoint.context("the file has no endpoint")?.parse()?;
    let access = Access::kubernetes(fleet.node("n1")?)?.writing();
    let load = Load::start(&fleet.lab, access, &[Target::at(at.ip(), at.port())])?;
    load.at_rate(RATE);
    load.handshake_every(10.try_into()?);
    load.answered(RATE.into(), ANSWERED)?;
    change().with_context(|| format!("the load so far: {}", load.counts()))?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?)
}

/// Waits until every program and image has the folder's version, and all nodes are back in service.
pub fn runs(fleet: &Fleet, folder: &Path) -> Result<()> {
    let (n1, version) = (fleet.node("n1")?, kit::version(folder)?);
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
            printed.push(ask(host, "/version")?);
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
    let each = r#"{.metadata.name} {.status.nodeInfo.kubeletVersion}{"\n"}"#;
    let format = format!("--output=jsonpath={{range .items[*]}}{each}{{end}}");
    let text = kubectl(host, &["get", "nodes", &format])?;
    let pairs = text.lines().filter_map(|line| line.split_once(' '));
    Ok(pairs
        .map(|(name, version)| (name.to_owned(), version.to_owned()))
        .collect())
}

/// Checks that exactly these nodes are unschedulable.
pub fn ensure_cordoned(host: &Host, names: &[&str]) -> Result<()> {
    let get = [
        "get",
        "nodes",
        "--field-selector=spec.unschedulable=true",
        "--output=jsonpath={.items[*].metadata.name}",
    ];
    let cordoned = kubectl(host, &get)?;
    ensure!(
        cordoned == names.join(" "),
        "the cordoned nodes are {cordoned:?}, not {names:?}"
    );
    Ok(())
}

/// Reads a path from the host's own API server.
pub fn ask(host: &Host, path: &str) -> Result<String> {
    let own = format!("--server=https://{}:6443", host.ip());
    kubectl(host, &[&own, "get", "--raw", path])
}

/// A field of an object in kube-system.
pub fn system_field(host: &Host, object: &str, path: &str) -> Result<String> {
    let format = format!("--output=jsonpath={{{path}}}");
    kubectl(host, &["--namespace=kube-system", "get", object, &format])
}

/// Replaces a part of a cluster file, which must be there.
pub fn edit(text: &str, old: &str, new: &str) -> Result<String> {
    ensure!(text.contains(old), "no {old:?} in: {text}");
    Ok(text.replacen(old, new, 1))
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
