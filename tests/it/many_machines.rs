//! Ten machines join at once by a pasted line, with packages from behind a proxy. Then their agents are upgraded.

use crate::support::expect::{all_ready, says_nothing_to_do};
use crate::support::fleets::{CLUSTER, FORM};
use crate::support::nodes::wait_joined;
use anyhow::{Result, bail, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, Output};
use quorate_tests::product::apt_source::AptSource;
use quorate_tests::product::packages::packages;
use quorate_tests::product::registry::Registry;
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::steps;
use std::borrow::Borrow;

const CONTROL_PLANES: [&str; 2] = ["n2", "n3"];
const WORKERS: [&str; 6] = ["w1", "w2", "w3", "w4", "w5", "w6"];
/// A worker that gets the line as user data.
const CLOUD: &str = "w7";
/// A worker that fails its preflight checks.
const UNFIT: &str = "w8";
const CLOUD_INIT: &str = r"mkdir -p /var/lib/cloud/seed/nocloud; cd /var/lib/cloud/seed/nocloud
cat >user-data; echo 'instance-id: lab' >meta-data
cat >/etc/cloud/cloud.cfg.d/99-lab.cfg <<END
datasource_list: [NoCloud]
network: {config: disabled}
cloud_init_modules: []
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts-user]
END
cloud-init init --local; cloud-init init; cloud-init modules --mode config";
/// Builds the agent's package as version `$1`, after running the command `$2` on its files.
const REPACK: &str = r#"cd /var/tmp; rm -rf agent; dpkg-deb --raw-extract agent.deb agent
sed -i "s/^Version: .*/Version: $1/" agent/DEBIAN/control; (cd agent; $2)
dpkg-deb -Znone --build agent newer.deb"#;

/// Machines without an agent, and the servers that their packages come from.
pub struct Machines {
    debian: AptSource,
    registry: Registry,
    fleet: Fleet,
}

impl Borrow<Fleet> for Machines {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Machines {
    fn on(_: Fleet) -> Result<Self> {
        bail!(
            "this test cannot use kept hosts, because its package source ends with the run that started it"
        )
    }
}

pub fn ten_lines_at_once_and_agent_upgrades() -> Steps<Machines> {
    Steps::on(bare_machines)
        .prepare(steps![forms_through_the_proxy, ten_machines_join])
        .each(steps![
            the_unfit_worker_is_named,
            the_export_has_nothing_to_do,
            all_agents_are_upgraded,
            a_broken_agent_reaches_one_worker,
        ])
}

fn members() -> Vec<&'static str> {
    [&["n1"], &CONTROL_PLANES[..], &WORKERS, &[CLOUD]].concat()
}

fn bare_machines() -> Result<Machines> {
    let folder = kit::folder()?;
    let mut fleet = Fleet::new(Lab::open()?, &[])?;
    fleet.nodes = fleet.lab.hosts(&[&members()[..], &[UNFIT]].concat())?;
    let co = &fleet.coordinator;
    let registry = Registry::start(&fleet.lab, co)?;
    let debian = AptSource::serve(&fleet.lab, &folder.join("debs"))?;
    fleet
        .nodes
        .iter()
        .try_for_each(|node| debian.add_to(node))?;
    kubernetes::add_parts(&fleet, &folder, &["bin", "images"])?;
    co.push(&packages()?.agent, "/var/tmp/agent.deb", 0o644)?;
    fleet.quorate(&["artifacts", "add", "/var/tmp/agent.deb"])?;
    Ok(Machines {
        debian,
        registry,
        fleet,
    })
}

fn forms_through_the_proxy(machines: &Machines) -> Result<()> {
    let Machines {
        debian,
        registry,
        fleet,
    } = machines;
    fleet.paste(&["n1"], &[])?;
    let endpoint = format!("{}:6443", fleet.node("n1")?.ip());
    let mut text = kubernetes::file_at(fleet, CLUSTER, Some(&endpoint), &["n1"], &[], &[])?;
    text += &format!(
        "install: {{hostSources: true}}\nproxy: {{http: \"{}\"}}\n",
        registry.proxy
    );
    fleet.apply(&text, FORM)?;
    let log = registry.proxy_log()?;
    ensure!(log.contains(&format!("GET {}/pool/", debian.uri)), "{log}");
    Ok(())
}

fn ten_machines_join(machines: &Machines) -> Result<()> {
    let fleet = &machines.fleet;
    join_at_once(fleet)?;
    wait_joined(fleet, FORM, &members())?;
    let operations = fleet.json(&["operation", "list"])?;
    println!("{}", fleet.quorate(&["operation", "list"])?);
    let rejected = &operations["operations"][0]["rejected_etcd_calls"];
    ensure!(*rejected == 0 || *rejected == "0", "{operations}");
    Ok(())
}

fn the_unfit_worker_is_named(machines: &Machines) -> Result<()> {
    let joins = machines.fleet.status(CLUSTER)?["joins"].to_string();
    ensure!(
        joins.contains("w8 cannot join") && joins.contains("10250"),
        "{joins}"
    );
    Ok(())
}

fn the_export_has_nothing_to_do(machines: &Machines) -> Result<()> {
    let fleet = &machines.fleet;
    let exported = fleet.quorate(&["cluster", "export", CLUSTER])?;
    says_nothing_to_do(&fleet.apply(&exported, FORM)?)
}

fn join_at_once(fleet: &Fleet) -> Result<()> {
    let cloud = fleet.node(CLOUD)?;
    let worker = ["--cluster", CLUSTER, "--role", "worker"];
    cloud.push_dir(&fleet.lab.debs(&["cloud-init"])?, "/var/tmp/debs")?;
    cloud.ok(["sh", "-c", "apt-get -qq install /var/tmp/debs/*.deb"])?;
    let user_data = fleet.quorate(&[&["token", "create", "--cloud-init"], &worker[..]].concat())?;
    cloud.ok_with(["sh", "-ec", CLOUD_INIT], user_data.as_bytes())?;
    occupy_kubelet_port(fleet.node(UNFIT)?)?;
    let workers = [&WORKERS[..], &[UNFIT]].concat();
    let mut booted = cloud.spawn(["cloud-init", "modules", "--mode", "final"])?;
    std::thread::scope(|scope| {
        let flags = ["--cluster", CLUSTER, "--role", "control-plane"];
        let control_planes = scope.spawn(move || fleet.paste(&CONTROL_PLANES, &flags));
        fleet.paste(&workers, &worker)?;
        control_planes.join().expect("no panic")
    })?;
    ensure!(booted.wait(FORM)? == 0, "{}", booted.printed()?);
    Ok(())
}

fn occupy_kubelet_port(host: &Host) -> Result<()> {
    let listen = [
        "systemd-socket-activate",
        "--listen=10250",
        "--accept",
        "true",
    ];
    host.ok(["systemd-run"].iter().chain(&listen)).map(drop)
}

/// Upgrades the agents to a package of this version, whose files the command `change` has changed.
fn upgrade_agents(fleet: &Fleet, version: &str, change: &str) -> Result<Output> {
    fleet
        .coordinator
        .ok(["sh", "-ec", REPACK, "sh", version, change])?;
    fleet.quorate(&["artifacts", "add", "/var/tmp/newer.deb"])?;
    let command = ["node", "upgrade-agent", "--batch-size", "3", "--yes"];
    let output = fleet.quorate_output(&command, FORM)?;
    println!("{}{}", output.stdout, output.stderr);
    Ok(output)
}

fn members_with_agent(fleet: &Fleet, version: &str) -> Result<Vec<&'static str>> {
    let query = [
        "dpkg-query",
        "--show",
        "--showformat=${Version}",
        "quorate-agent",
    ];
    let mut found = Vec::new();
    for name in members() {
        if fleet.node(name)?.ok(query)? == version {
            found.push(name);
        }
    }
    Ok(found)
}

fn all_agents_are_upgraded(machines: &Machines) -> Result<()> {
    let fleet = &machines.fleet;
    let version = fleet.packages.version()? + "+1";
    let output = upgrade_agents(fleet, &version, "true")?;
    ensure!(output.success(), "{}", fleet.journals());
    let upgraded = members_with_agent(fleet, &version)?;
    ensure!(upgraded == members(), "some agents were left out");
    for name in upgraded {
        let program =
            "readlink /proc/$(systemctl show --value --property=MainPID quorate-agent)/exe";
        let program = fleet.node(name)?.ok(["sh", "-c", program])?;
        ensure!(!program.contains("deleted"), "{name} runs the old agent");
    }
    Ok(())
}

fn a_broken_agent_reaches_one_worker(machines: &Machines) -> Result<()> {
    let fleet = &machines.fleet;
    let version = fleet.packages.version()? + "+2";
    let stopped = upgrade_agents(fleet, &version, "cp /bin/false usr/bin/quorate-agent")?;
    // The first worker is the one that happened to enroll first.
    let broken = members_with_agent(fleet, &version)?;
    let is_one_worker = matches!(broken[..], [name] if name.starts_with('w'));
    ensure!(is_one_worker, "the broken package reached {broken:?}");
    let names_it = stopped.stderr.contains(&format!("where: {}", broken[0]));
    ensure!(!stopped.success() && names_it, "{stopped:?}");
    all_ready(fleet, &members())
}
