//! The quick start on three connected machines. The commands are read from the manual, and typed into a terminal.
//!
//! What differs from a user's machines:
//!
//! - The generated file gets the settings that containers cannot do without.
//! - No package has Flannel, so its URL serves the lab's pod network, and the file gets that manifest's digest.
//! - No package has the etcd of Kubernetes 1.33 (3.5.21) or 1.34 (3.6.5). Their images hold 3.5.16 and Debian 14's 3.5, as does that of the
//!   release between them. The steps of the upgrade are real, but etcd's own change to 3.6 is not.

use crate::support::fleets::{FORM, edit, with_lab_settings};
use crate::support::traffic::ensure_none_failed;
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, each};
use quorate_tests::product::internet::Internet;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::load::{Access, Load};
use quorate_tests::product::packages::are_unoptimized;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip, workload};
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::steps;
use sha2::{Digest, Sha256};
use std::borrow::Borrow;
use std::time::Instant;

const GUIDE: &str = include_str!("../../../docs/quick-start.md");
const ENDED: &str = "2026-06-28";
/// Lab hosts have no time service and share the machine's disk, and their Kubernetes is out of support.
const WARNINGS: [&str; 3] = ["ClockSync", "DiskSpace", "ReleaseSupport"];
const INTERNET: &str = "internet";
const FILE: &str = "/root/cluster.yaml";

pub fn the_quick_start_word_for_word() -> Steps<Machines> {
    Steps::on(Machines::connected).chain(steps![
        install_the_coordinator,
        enroll_the_machines,
        write_the_cluster_file,
        form_the_cluster,
        upgrade_under_load,
        nothing_is_left_to_do,
    ])
}

pub struct Machines {
    /// Kept hosts have none, because its signing key ends with the process that started it.
    internet: Option<Internet>,
    fleet: Fleet,
}

impl Borrow<Fleet> for Machines {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Machines {
    fn on(mut fleet: Fleet) -> Result<Self> {
        fleet.nodes.retain(|host| host.name() != INTERNET);
        let internet = None;
        Ok(Machines { internet, fleet })
    }
}

impl Machines {
    /// Nothing is installed on them. n1 has both packages in its home directory.
    fn connected() -> Result<Self> {
        let first = kit::release(kit::VERSION)?;
        // These are fetched before the test takes the labs.
        kit::release(kit::NEWEST)?;
        let traefik = kit::traefik::image()?;
        let fleet = Fleet::of_hosts(Lab::open()?, &["n1", "n2", "n3", INTERNET])?;
        let internet = Internet::start(&fleet.lab, fleet.node(INTERNET)?)?;
        internet.release(&first)?;
        internet.publish_images(&traefik)?;
        let mut machines = Self::on(fleet)?;
        let fleet = &machines.fleet;
        each(&fleet.nodes, |node| internet.connect(node))?;
        for package in [&fleet.packages.agent, &fleet.packages.coordinator] {
            let name = package.file_name().context("no name")?.to_string_lossy();
            machines
                .n1()?
                .push(package, &format!("/root/{name}"), 0o644)?;
        }
        machines.internet = Some(internet);
        Ok(machines)
    }

    fn n1(&self) -> Result<&Host> {
        self.fleet.node("n1")
    }

    fn internet(&self) -> Result<&Internet> {
        let internet = self.internet.as_ref();
        internet.context("this step publishes files, so it cannot run on kept hosts")
    }
}

fn install_the_coordinator(machines: &Machines) -> Result<()> {
    follow(machines.n1()?, 1).map(drop)
}

fn enroll_the_machines(machines: &Machines) -> Result<()> {
    let n1 = machines.n1()?;
    let printed = follow(n1, 2)?;
    let mut after = printed
        .lines()
        .skip_while(|line| !line.starts_with("Paste "));
    let line = after.nth(2).context("no line to paste")?;
    for node in &machines.fleet.nodes {
        type_in(node, line)?;
    }
    ensure_all_connected(n1)
}

fn write_the_cluster_file(machines: &Machines) -> Result<()> {
    let n1 = machines.n1()?;
    let printed = follow(n1, 3)?;
    ensure!(printed.contains(ENDED), "no word of 1.33's end");
    let text = for_containers(machines.internet()?, &n1.read_text(FILE)?)?;
    n1.write(FILE, text, 0o600)
}

fn form_the_cluster(machines: &Machines) -> Result<()> {
    let n1 = machines.n1()?;
    let printed = follow(n1, 4)?;
    for progress in ["setting up packages: ", "pulling images: "] {
        ensure!(printed.contains(progress), "no line with {progress:?}");
    }
    for printed in [printed, follow(n1, 5)?] {
        ensure!(printed.contains(ENDED), "no word of 1.33's end");
    }
    ensure_runs(&machines.fleet.nodes, &kit::release(kit::VERSION)?)
}

fn upgrade_under_load(machines: &Machines) -> Result<()> {
    let Fleet { lab, nodes, .. } = &machines.fleet;
    let n1 = machines.n1()?;
    let internet = machines.internet()?;
    let next = kit::release(kit::NEWEST)?;
    internet.release(&next)?;
    let through = kit::etcd::patch_tag()?;
    internet.publish_images(&kit::etcd::patch_image()?)?;
    let text = kubernetes::with_version(&n1.read_text(FILE)?, &next)?;
    n1.write(FILE, text, 0o600)?;
    let load = Load::start(lab, Access::kubernetes(n1)?.writing(), &[virtual_ip::api()])?;
    // The test is kinder to unoptimized packages, whose agents leave two slow cores little time for the upgrade itself.
    load.at_rate(if are_unoptimized() { 3 } else { 10 });
    load.handshake_every(10.try_into()?);
    follow(n1, 6)?;
    ensure_none_failed(&load.finish()?)?;
    ensure_runs(nodes, &next)?;
    for node in nodes {
        let started = node.ok(["journalctl", "--unit=containerd", "--no-pager"])?;
        ensure!(
            started.contains(&through),
            "{node} never had etcd {through}"
        );
    }
    Ok(())
}

fn nothing_is_left_to_do(machines: &Machines) -> Result<()> {
    let n1 = machines.n1()?;
    let again = type_in(n1, "quorate apply -f cluster.yaml")?;
    ensure!(again.contains("Nothing to do"), "{again}");
    type_in(n1, "quorate check").map(drop)
}

/// Runs the commands of one numbered section, with the lab's addresses, and returns what they print.
fn follow(host: &Host, section: u32) -> Result<String> {
    let heading = format!("## {section}. ");
    let lines = GUIDE.lines().skip_while(|it| !it.starts_with(&heading));
    let block = lines.skip_while(|it| *it != "```sh").skip(1);
    let commands = Vec::from_iter(block.take_while(|it| *it != "```"));
    ensure!(!commands.is_empty(), "section {section} has no commands");
    let run = |it: &&str| type_in(host, &it.replace("10.0.0.", "10.77.0."));
    commands.iter().map(run).collect()
}

/// Runs a command in a terminal without colors, and answers yes if it asks.
fn type_in(host: &Host, command: &str) -> Result<String> {
    // The input has no end, at which `script` would wait two seconds for a command that does not ask.
    const TERMINAL: &str = r#"cd /root; mkfifo /run/keys; exec 3<>/run/keys; rm /run/keys; echo y >&3
HOME=/root TERM=dumb NO_COLOR=1 script --quiet --return --echo never --command "$1" /dev/null <&3"#;
    let began = Instant::now();
    // This is kind to a VM with steal time, on which the upgrade can take twice as long. `bench upgrade` measures its speed.
    let output = host.run_within(3 * FORM, ["sh", "-c", TERMINAL, "sh", command])?;
    let printed = output.stdout.replace('\r', "");
    println!("{host}# {command}\n{printed}({:.0?})", began.elapsed());
    let mut warnings = printed.lines().filter(|line| line.contains('‼'));
    let warns = output.status == 3
        && printed.trim_end().ends_with(" with warnings")
        && warnings.all(|line| WARNINGS.iter().any(|check| line.contains(check)));
    let notable = Vec::from_iter(printed.lines().filter(|it| !it.contains('✓')));
    let end = notable[notable.len().saturating_sub(60)..].join("\n");
    ensure!(output.success() || warns, "{command} has failed:\n{end}");
    Ok(printed)
}

fn ensure_all_connected(host: &Host) -> Result<()> {
    let listed = type_in(host, "quorate nodes")?;
    ensure!(listed.matches(" connected").count() == 3, "{listed}");
    Ok(())
}

fn for_containers(internet: &Internet, text: &str) -> Result<String> {
    let value = |key: &str| {
        let found = text.lines().find_map(|it| it.trim().strip_prefix(key));
        found.with_context(|| format!("no {key} in {text}"))
    };
    internet.publish_file(value("url: ")?, kit::POD_NETWORK)?;
    let digest = hex::encode(Sha256::digest(kit::POD_NETWORK));
    let text = edit(text, value("sha256: ")?, &digest)?;
    with_lab_settings(&text)
}

/// Every node runs the folder's Kubernetes from packages, and a pod reaches a Service on another node by its name.
fn ensure_runs(nodes: &[Host], folder: &std::path::Path) -> Result<()> {
    let version = kit::version(folder)?;
    let etcd = kit::image_name(folder, "etcd")?;
    let n1 = &nodes[0];
    let kubelets = "--output=jsonpath={.items[*].status.nodeInfo.kubeletVersion}";
    let kubelets = kubectl(n1, &["get", "nodes", kubelets])?;
    ensure!(kubelets == [version.as_str(); 3].join(" "), "{kubelets}");
    for node in nodes {
        let package = node.ok(["dpkg-query", "--show", "kubelet"])?;
        ensure!(package.contains(&version[1..]), "{node}: {package}");
        let manifest = node.read_text("/etc/kubernetes/manifests/etcd.yaml")?;
        ensure!(manifest.contains(&etcd), "{node}: {manifest}");
        let health = node.ok(["curl", "--silent", "http://127.0.0.1:2381/metrics"])?;
        let runs = format!("server_version=\"{}\"", kit::etcd::version_in(&etcd)?);
        ensure!(health.contains(&runs), "{node} has no {runs}");
        let kubelet = node.read_text("/var/lib/kubelet/config.yaml")?;
        ensure!(
            kubelet.contains("cgroupDriver: systemd"),
            "{node}: {kubelet}"
        );
    }
    workload::deploy(n1)?;
    workload::answer(n1)?;
    // A drain refuses to evict a pod without a controller.
    kubectl(n1, &["delete", "pod", "client"]).map(drop)
}
