//! The visitors of the virtual IP, while coordinators and machines are away.

use super::customer::PROMPTLY;
use super::entrances::{Crowd, ensure_open, under_visits};
use super::growth::ensure_console_answers;
use crate::support::fleets::{SOON, sh};
use crate::support::production::{WITHDRAWAL, containers};
use crate::support::timing::timed;
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::{Host, each, eventually, with_margin};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::virtual_ip::{self, ADDRESS};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// No visit may fail later after a loss. The aim is [`WITHDRAWAL`].
const LIMIT: Duration = Duration::from_secs(15);
/// A lost machine stays away for longer than [`LIMIT`], so that its return cannot be what ends the failures.
const AWAY: Duration = Duration::from_secs(20);

/// The pod of each running container whose name has this part, with its machine.
fn running<'a>(fleet: &'a Fleet, part: &str) -> Result<Vec<(&'a str, String)>> {
    let mut pods = Vec::new();
    for host in &fleet.nodes {
        let names = containers::running(host)?;
        let own = names.values().filter(|name| name.contains(part));
        pods.extend(own.filter_map(|name| Some((host.name(), name.split('/').nth(2)?.to_owned()))));
    }
    Ok(pods)
}

/// Waits until the wiki would survive the next loss. The machines are asked too, because after a short outage Kubernetes and quorate may
/// still report the state from before it.
fn await_whole(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    eventually(2 * SOON, "the cluster to be whole", || {
        fleet.quorate_output(&["status"], SOON)?.or_fail("status")?;
        fleet.quorate(&["coordinator", "list"])?;
        let taints = kubectl(n1, &["get", "nodes", "-o=jsonpath={..taints[*].key}"])?;
        ensure!(!taints.contains("node.kubernetes.io/"), "{taints}");
        let lacking = kubectl(
            n1,
            &[
                "get",
                "deployments",
                "-A",
                "-o=jsonpath={..unavailableReplicas}",
            ],
        )?;
        ensure!(lacking.is_empty(), "Deployments lack pods: {lacking}");
        let web = running(fleet, "/wiki/web-")?;
        let traefik = running(fleet, "/traefik/")?;
        ensure!(
            web.len() == 3 && traefik.len() == 2,
            "{web:?} and {traefik:?} run"
        );
        // Kubernetes moves no pod back to a machine that has returned.
        if web.iter().all(|(node, _)| *node == web[0].0) {
            kubectl(n1, &["delete", "pod", "-n=wiki", &web[0].1])?;
            bail!("one machine had {web:?}");
        }
        for host in &fleet.nodes {
            ensure_open(&fleet.lab, host.ip())?;
        }
        Ok(Some(()))
    })
}

pub fn visits_need_no_coordinator(fleet: &Fleet) -> Result<()> {
    let all = |verb: &str| {
        each(&fleet.nodes, |host| {
            host.ok(["systemctl", verb, "quorate-coordinator"])
                .map(drop)
        })
    };
    await_whole(fleet)?;
    under_visits(&fleet.lab, ADDRESS, || {
        let stopped = all("stop");
        sleep(AWAY);
        stopped.and(all("start"))?;
        await_whole(fleet)
    })
}

pub fn the_holder_reboots_under_visits(fleet: &Fleet) -> Result<()> {
    await_whole(fleet)?;
    let holder = virtual_ip::holder(&fleet.nodes)?;
    let other = fleet.nodes.iter().find(|it| it.name() != holder.name());
    let other = other.context("no other machine")?;
    under_visits(&fleet.lab, ADDRESS, || {
        timed(&format!("the reboot of {holder}"), || {
            sh(
                other,
                &format!("quorate node reboot {holder} --yes --no-wait"),
            )?;
            let operations = sh(other, "quorate operation list -o name")?;
            let id = operations.lines().next().context("no operation")?;
            timed("until it is off", || holder.wait_off(2 * SOON))?;
            holder.boot()?;
            let watch = ["quorate", "operation", "watch", id];
            other
                .run_within(with_margin(2 * SOON), watch)?
                .or_fail("the reboot")?;
            await_whole(fleet)
        })
    })
}

/// Returns what was wrong, if the cluster has recovered from it.
fn lose(fleet: &Fleet, lost: &Host) -> Result<Vec<String>> {
    let holder = virtual_ip::holder(&fleet.nodes)?;
    let web = running(fleet, "/wiki/web-")?;
    let traefik = running(fleet, "/traefik/")?;
    println!(
        "{lost} is lost. {holder} has the virtual IP, and the pods are {web:?} and {traefik:?}."
    );
    let crowd = Crowd::start(&fleet.lab, ADDRESS)?;
    let cut = Instant::now();
    lost.power_cut()?;
    let console = eventually(PROMPTLY, "the console", || {
        ensure_console_answers(&fleet.lab)?;
        println!("the console answered {:.1?} after the loss", cut.elapsed());
        Ok(Some(()))
    });
    sleep(AWAY.saturating_sub(cut.elapsed()));
    println!("{lost} boots {:.0?} after the loss", cut.elapsed());
    let whole = lost.boot().and_then(|()| await_whole(fleet));
    let last = crowd.last_failure(&format!("the loss of {lost}"), cut);
    whole?;
    println!(
        "without {lost}, the last failed visit began after {last:.1?}; the aim is {WITHDRAWAL:?}"
    );
    let late = last.filter(|last| *last > LIMIT);
    let late = late.map(|last| format!("a visit failed {last:.1?} after the loss of {lost}"));
    let silent = console
        .err()
        .map(|error| format!("without {lost}: {error:#}"));
    Ok(late.into_iter().chain(silent).collect())
}

pub fn visits_outlast_each_machine(fleet: &Fleet) -> Result<()> {
    await_whole(fleet)?;
    // The holder goes first, so that the address moves at least once.
    let holder = virtual_ip::holder(&fleet.nodes)?.name();
    let mut hosts = fleet.nodes.clone();
    hosts.sort_by_key(|host| host.name() != holder);
    let mut faults = Vec::new();
    for lost in &hosts {
        faults.extend(lose(fleet, lost)?);
    }
    ensure!(faults.is_empty(), "{faults:#?}");
    Ok(())
}
