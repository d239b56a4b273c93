//! Forming and growing clusters, with the etcd distribution: everything from Debian's packages.

use crate::{drill, orphans, preflight, secrets};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::{Host, Lab, Output, eventually};
use quorate_tests::loadgen::cpu_ticks;
use quorate_tests::product::{Fleet, etcd, file};
use std::thread;
use std::time::Duration;

pub const FORM: Duration = Duration::from_secs(240);
const PACKAGES: [&str; 3] = ["etcd-server", "etcd-client", "haproxy"];

pub fn fleet(nodes: &[&str]) -> Result<Fleet> {
    fleet_also_at(nodes, None)
}

/// For clients that are to notice nothing: of a machine that is busy with another test they might.
pub fn fleet_alone(nodes: &[&str]) -> Result<Fleet> {
    fleet_on(Lab::open()?, nodes, None)
}

/// Its agents know from the start that the coordinator may be at that node's address too.
pub fn fleet_also_at(nodes: &[&str], second: Option<&str>) -> Result<Fleet> {
    fleet_on(Lab::open_beside()?, nodes, second)
}

fn fleet_on(lab: Lab, nodes: &[&str], second: Option<&str>) -> Result<Fleet> {
    let debs = lab.debs(&PACKAGES)?;
    let fleet = Fleet::also_at(lab, nodes, second)?;
    fleet.add_artifacts(&debs)?;
    Ok(fleet)
}

pub fn hosts<'a>(fleet: &'a Fleet, names: &[&str]) -> Result<Vec<&'a Host>> {
    names.iter().map(|name| fleet.node(name)).collect()
}

pub fn held_voters(host: &Host, names: &[&str]) -> Result<()> {
    let voters = etcd::voters(host)?;
    ensure!(voters == names, "voters are {voters:?}, not {names:?}");
    Ok(())
}

/// To people it says so on standard error: there is no data.
pub fn says_nothing_to_do(output: &Output) -> Result<()> {
    let said = format!("{}{}", output.stdout, output.stderr);
    ensure!(said.contains("othing to do"), "it said: {said:?}");
    Ok(())
}

#[test]
fn three_then_five_behind_a_load_balancer() -> Result<()> {
    let mut fleet = fleet(&["n1", "n2", "n3", "lb"])?;
    let text = behind_lb(&fleet, &["n1", "n2", "n3"])?;

    // The plan says what will happen and changes nothing.
    let path = fleet.write_file("plan.yaml", &text)?;
    let plan = fleet.json(&["plan", "-f", &path])?;
    ensure!(plan["quorum"][2]["tolerance"] == 1, "plan: {plan}");
    ensure!(
        plan["zones"].as_array().is_some_and(|z| z.len() == 3),
        "zones: {plan}"
    );
    ensure!(
        !fleet
            .node("n1")?
            .run(["test", "-e", "/etc/quorate/etcd/etcd.env"])?
            .success()
    );
    preflight::all_is_told_and_nothing_touched(&fleet, &text)?;

    fleet.apply(&text, FORM)?;
    held_voters(fleet.node("n1")?, &["n1", "n2", "n3"])?;
    let status = fleet.wait_health("prod", "healthy", Duration::from_secs(60))?;
    ensure!(status["etcd"]["failure_tolerance"] == 1, "{status}");
    preflight::disks_are_measured(&fleet)?;

    // Through the load balancer, under its own name in the certificates.
    let endpoint = format!("https://{}:2379", fleet.node("lb")?.ip());
    etcd::put(
        fleet.node("n1")?,
        Some(&endpoint),
        "through",
        "the load balancer",
    )?;
    ensure!(etcd::get(fleet.node("n2")?, None, "through")? == "the load balancer");

    // The same file again does nothing and says so.
    let again = fleet.apply(&text, FORM)?;
    says_nothing_to_do(&again)?;

    // Two more.
    fleet.add(&["n4", "n5"])?;
    let all = ["n1", "n2", "n3", "n4", "n5"];
    let text = behind_lb(&fleet, &all)?;
    preflight::newcomers_let_members_in(&fleet, &text, &["n1", "n2", "n3"])?;
    held_voters(fleet.node("n5")?, &all)?;
    ensure!(etcd::get(fleet.node("n5")?, None, "through")? == "the load balancer");
    let status = fleet.wait_health("prod", "healthy", Duration::from_secs(60))?;
    ensure!(status["etcd"]["failure_tolerance"] == 2, "{status}");
    balanced(&fleet, &all)?;
    further_ports_serve(&fleet)?;
    what_haproxy_had_is_kept(&fleet)?;
    orphans::cleaned_or_shown(&fleet, &text, &all)?;
    secrets::stay_where_they_belong(&fleet)?;
    drill::of_etcd(&fleet)?;
    agents_are_small(&fleet)?;
    agents_listen_nowhere(&fleet)?;
    agents_rest(&fleet)?;
    follows_a_dead_member(&fleet)
}

/// Further front ends of the load balancer, as a file may name them. They lead to what members answer without TLS: their health.
const FURTHER: [u16; 3] = [80, 5432, 8800];

fn behind_lb(fleet: &Fleet, members: &[&str]) -> Result<String> {
    let text = file::etcd("prod", &hosts(fleet, members)?, Some(fleet.node("lb")?));
    let frontends = FURTHER.map(|port| {
        format!("{{name: tcp-{port}, port: {port}, backendPort: 2381, to: control-planes}}")
    });
    let managed = format!("{{mode: managed, frontends: [{}]}}", frontends.join(", "));
    Ok(text.replace("{mode: managed}", &managed))
}

/// They carry traffic, and HAProxy's own page shows them.
fn further_ports_serve(fleet: &Fleet) -> Result<()> {
    let lb = fleet.node("lb")?.ip();
    let get = |port: u16, path: &str| {
        let url = format!("http://{lb}:{port}/{path}");
        fleet.coordinator.ok(["curl", "-sSf", "-m", "5", &url])
    };
    for port in FURTHER {
        let what = format!("port {port} to lead to a member");
        eventually(Duration::from_secs(30), &what, || {
            let health = get(port, "health")?;
            ensure!(health.contains(r#""health":"true""#), "{health}");
            Ok(Some(()))
        })?;
    }
    let page = get(8080, "")?;
    for name in ["api", "tcp-80", "tcp-5432", "tcp-8800"] {
        ensure!(page.contains(name), "no {name} in the statistics: {page}");
    }
    Ok(())
}

/// Members have joined since, and the file has changed with them.
fn what_haproxy_had_is_kept(fleet: &Fleet) -> Result<()> {
    let first = "/etc/haproxy/haproxy.cfg.quorate-1";
    let first = fleet.node("lb")?.read_text(first)?;
    // It is of the package, and not of quorate.
    ensure!(first.contains("errorfile"), "{first}");
    Ok(())
}

/// What an agent may hold beside its program, which a release makes small: 10 MiB are for both.
const AGENT_KIB: u64 = 6 * 1024;

fn agents_are_small(fleet: &Fleet) -> Result<()> {
    for host in &fleet.nodes {
        let status = of_agent(host, "status")?;
        let own = status.lines().find_map(|it| it.strip_prefix("RssAnon:"));
        let own = own.and_then(|it| it.trim().strip_suffix(" kB"));
        let own: u64 = own.context("no RssAnon")?.parse()?;
        println!("the agent of {host} holds {own} KiB");
        ensure!(own <= AGENT_KIB, "the agent of {host} holds {own} KiB");
    }
    Ok(())
}

/// They dial out.
fn agents_listen_nowhere(fleet: &Fleet) -> Result<()> {
    for host in &fleet.nodes {
        let listening = host.ok(["ss", "--no-header", "-lntp"])?;
        ensure!(
            listening.contains("users:"),
            "{host}: nobody in {listening}"
        );
        ensure!(!listening.contains("quorate"), "{host}: {listening}");
    }
    Ok(())
}

/// What the kernel tells of its process.
fn of_agent(host: &Host, file: &str) -> Result<String> {
    let unit = ["show", "--property", "MainPID", "--value", "quorate-agent"];
    let pid = host.ok(["systemctl"].into_iter().chain(unit))?;
    host.ok(["cat", &format!("/proc/{}/{file}", pid.trim())])
}

/// Fits between two reports, and work that never ends shows in it.
const QUIET: Duration = Duration::from_secs(2);
/// Of a hundredth of a second each: one may have begun before.
const TICKS: u64 = 1;

/// Each is seen to do nothing for a while.
fn agents_rest(fleet: &Fleet) -> Result<()> {
    let ticks = |host: &&Host| cpu_ticks(&of_agent(host, "stat")?);
    let mut busy: Vec<&Host> = fleet.nodes.iter().collect();
    let what = "the agents to rest between heartbeats";
    eventually(Duration::from_secs(60), what, || {
        let before: Vec<u64> = busy.iter().map(ticks).collect::<Result<_>>()?;
        thread::sleep(QUIET);
        let after: Vec<u64> = busy.iter().map(ticks).collect::<Result<_>>()?;
        let mut used = after
            .iter()
            .zip(&before)
            .map(|(after, before)| after - before);
        busy.retain(|_| used.next().is_some_and(|it| it > TICKS));
        let names: Vec<&str> = busy.iter().map(|it| it.name()).collect();
        ensure!(names.is_empty(), "at work: {names:?}");
        Ok(Some(()))
    })
}

/// The load balancer forwards to exactly these.
pub fn balanced(fleet: &Fleet, names: &[&str]) -> Result<()> {
    eventually(
        Duration::from_secs(30),
        "the load balancer to forward to all",
        || {
            let status = fleet.status("prod")?;
            let backends = status["load_balancers"][0]["backends"]
                .as_array()
                .context("no backends")?
                .clone();
            let mut up: Vec<String> = backends
                .iter()
                .filter(|b| b["frontend"] == "api" && b["up"] == true)
                .filter_map(|b| b["name"].as_str().map(str::to_owned))
                .collect();
            up.sort();
            if up == names {
                Ok(Some(()))
            } else {
                bail!("up: {up:?}")
            }
        },
    )
}

fn follows_a_dead_member(fleet: &Fleet) -> Result<()> {
    let endpoint = format!("https://{}:2379", fleet.node("lb")?.ip());
    fleet.node("n2")?.power_cut()?;
    eventually(
        Duration::from_secs(30),
        "the load balancer to leave n2 out",
        || {
            let status = fleet.status("prod")?;
            let backends = status["load_balancers"][0]["backends"]
                .as_array()
                .context("no backends")?
                .clone();
            let down = backends
                .iter()
                .any(|b| b["name"] == "n2" && b["up"] == false);
            Ok(down.then_some(()))
        },
    )?;
    let write = |value: &str| etcd::put(fleet.node("n1")?, Some(&endpoint), "after", value);
    // It may have led, and while the others elected one of them they were left out too.
    eventually(Duration::from_secs(30), "writes to go on", || {
        write("it").map(Some)
    })?;
    for round in 0..10 {
        write(&round.to_string())?;
    }
    fleet.wait_health("prod", "degraded", Duration::from_secs(90))?;
    fleet.node("n2")?.boot()?;
    fleet
        .wait_health("prod", "healthy", Duration::from_secs(90))
        .map(drop)
}
