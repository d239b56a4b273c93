//! Forming and growing a cluster behind a load balancer.

mod drill;
mod orphans;
mod preflight;

use crate::support::expect::{ensure_backends, ensure_voters, says_nothing_to_do, wait_for_texts};
use crate::support::fleets::{FORM, MEMBERS, etcd_fleet, hosts};
use crate::support::secrets::ensure_no_leaks;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, etcd, file};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use std::thread;
use std::time::Duration;

const FIVE: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

pub fn three_then_five_behind_a_load_balancer() -> Steps<Fleet> {
    Steps::on(|| etcd_fleet(&["n1", "n2", "n3", "lb"]))
        .prepare(steps![
            the_plan_changes_nothing,
            three_members_form,
            two_members_join,
        ])
        .each(steps![
            extra_frontends_serve,
            original_haproxy_config_is_kept
        ])
        // The leaks and the agents' sizes are those after all of this work.
        .chain(steps![
            orphans_are_removed_or_reported,
            ensure_no_leaks,
            drill::kills_and_restores,
            agents_are_small,
        ])
        .each(steps![
            agents_listen_nowhere,
            agents_are_idle,
            load_balancer_skips_a_dead_member,
        ])
}

fn the_plan_changes_nothing(fleet: &Fleet) -> Result<()> {
    let text = behind_lb(fleet, &MEMBERS)?;
    let path = fleet.write_file("plan.yaml", &text)?;
    let plan = fleet.json(&["plan", "-f", &path])?;
    ensure!(plan["quorum"][2]["tolerance"] == 1, "plan: {plan}");
    ensure!(
        plan["zones"].as_array().is_some_and(|z| z.len() == 3),
        "zones: {plan}"
    );
    ensure!(!fleet.node("n1")?.has("/etc/quorate/etcd/etcd.env")?);
    preflight::reports_all_and_changes_nothing(fleet, &text)
}

fn three_members_form(fleet: &Fleet) -> Result<()> {
    let text = behind_lb(fleet, &MEMBERS)?;
    fleet.apply(&text, FORM)?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n3"])?;
    let status = fleet.wait_health("prod", "healthy", Duration::from_secs(60))?;
    ensure!(status["etcd"]["failure_tolerance"] == 1, "{status}");
    preflight::disks_are_measured(fleet)?;

    // Write through the load balancer, whose address must be in the certificates.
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
    says_nothing_to_do(&again)
}

fn two_members_join(fleet: &mut Fleet) -> Result<()> {
    fleet.add(&["n4", "n5"])?;
    let text = behind_lb(fleet, &FIVE)?;
    preflight::blocked_peer_port_is_reported(fleet, &text, &["n1", "n2", "n3"])?;
    ensure_voters(fleet.node("n5")?, &FIVE)?;
    ensure!(etcd::get(fleet.node("n5")?, None, "through")? == "the load balancer");
    let status = fleet.wait_health("prod", "healthy", Duration::from_secs(60))?;
    ensure!(status["etcd"]["failure_tolerance"] == 2, "{status}");
    balanced(fleet, &FIVE)
}

fn orphans_are_removed_or_reported(fleet: &Fleet) -> Result<()> {
    orphans::removed_or_reported(fleet, &behind_lb(fleet, &FIVE)?, &FIVE)
}

/// Additional load balancer frontends. They forward to the members' plain HTTP health port.
const EXTRA_PORTS: [u16; 3] = [80, 5432, 8800];

fn behind_lb(fleet: &Fleet, members: &[&str]) -> Result<String> {
    let text = file::etcd("prod", &hosts(fleet, members)?, Some(fleet.node("lb")?));
    let frontends = EXTRA_PORTS.map(|port| {
        format!("{{name: tcp-{port}, port: {port}, backendPort: 2381, to: control-planes}}")
    });
    let managed = format!("{{mode: managed, frontends: [{}]}}", frontends.join(", "));
    Ok(text.replace("{mode: managed}", &managed))
}

/// The additional frontends carry traffic and appear on HAProxy's statistics page, which only the load balancer itself gets.
fn extra_frontends_serve(fleet: &Fleet) -> Result<()> {
    let lb = fleet.node("lb")?.ip();
    let get = |port: u16, path: &str| {
        let url = format!("http://{lb}:{port}/{path}");
        fleet.coordinator.ok(["curl", "-sSf", "-m", "5", &url])
    };
    for port in EXTRA_PORTS {
        let health = || get(port, "health");
        wait_for_texts(Duration::from_secs(30), &[r#""health":"true""#], health)?;
    }
    ensure!(get(8080, "").is_err(), "the statistics answer others");
    let local = ["curl", "-sSf", "-m", "5", "http://127.0.0.1:8080/"];
    let page = fleet.node("lb")?.ok(local)?;
    for name in ["api", "tcp-80", "tcp-5432", "tcp-8800"] {
        ensure!(page.contains(name), "no {name} in the statistics: {page}");
    }
    Ok(())
}

/// The backup of the original configuration survives the rewrites caused by later joins.
fn original_haproxy_config_is_kept(fleet: &Fleet) -> Result<()> {
    let first = "/etc/haproxy/haproxy.cfg.quorate-1";
    let first = fleet.node("lb")?.read_text(first)?;
    // Only the package's configuration has this line.
    ensure!(first.contains("errorfile"), "{first}");
    Ok(())
}

/// The limit on an agent's anonymous memory. With the binary of a release build, the total must stay within 10 MiB.
const AGENT_KIB: u64 = 6 * 1024;

fn agents_are_small(fleet: &Fleet) -> Result<()> {
    for host in &fleet.nodes {
        let status = agent_proc_file(host, "status")?;
        let own = status.lines().find_map(|it| it.strip_prefix("RssAnon:"));
        let own = own.and_then(|it| it.trim().strip_suffix(" kB"));
        let own: u64 = own.context("no RssAnon")?.parse()?;
        println!("the agent on {host} uses {own} KiB");
        ensure!(own <= AGENT_KIB, "the agent on {host} uses {own} KiB");
    }
    Ok(())
}

/// Agents only make outbound connections.
fn agents_listen_nowhere(fleet: &Fleet) -> Result<()> {
    for host in &fleet.nodes {
        let listening = host.ok(["ss", "--no-header", "-lntp"])?;
        ensure!(
            listening.contains("users:"),
            "{host}: ss shows no processes: {listening}"
        );
        ensure!(!listening.contains("quorate"), "{host}: {listening}");
    }
    Ok(())
}

/// Reads a file from the agent's directory in /proc.
fn agent_proc_file(host: &Host, file: &str) -> Result<String> {
    let pid = host.unit_property("quorate-agent", "MainPID")?;
    host.read_text(&format!("/proc/{pid}/{file}"))
}

/// The user and system time in a process's `stat`. The name before them may contain anything, and ends at the last parenthesis.
fn cpu_ticks(stat: &str) -> Result<u64> {
    let (_, after_name) = stat.rsplit_once(')').context("no process")?;
    let times = after_name.split_whitespace().skip(11).take(2);
    times.map(|ticks| Ok(ticks.parse::<u64>()?)).sum()
}

/// Short enough to fit between two reports, and long enough to reveal a busy loop.
const QUIET: Duration = Duration::from_secs(2);
/// In units of 10 ms. One tick may have begun before the measurement.
const TICKS: u64 = 1;

/// Every agent must be idle for one `QUIET` period.
fn agents_are_idle(fleet: &Fleet) -> Result<()> {
    let ticks = |host: &&Host| cpu_ticks(&agent_proc_file(host, "stat")?);
    let mut busy: Vec<&Host> = fleet.nodes.iter().collect();
    let what = "the agents to be idle between heartbeats";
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
        ensure!(names.is_empty(), "busy: {names:?}");
        Ok(Some(()))
    })
}

/// Waits until the load balancer forwards to exactly these members.
fn balanced(fleet: &Fleet, names: &[&str]) -> Result<()> {
    let forwards = || ensure_backends(fleet, names).map(|_| Some(()));
    eventually(Duration::from_secs(30), "the backends", forwards)
}

fn load_balancer_skips_a_dead_member(fleet: &Fleet) -> Result<()> {
    let endpoint = format!("https://{}:2379", fleet.node("lb")?.ip());
    fleet.node("n2")?.power_cut()?;
    eventually(
        Duration::from_secs(30),
        "the load balancer to mark n2 down",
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
    // If n2 was the leader, the other members failed their health checks during the election.
    eventually(Duration::from_secs(30), "writes to resume", || {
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
