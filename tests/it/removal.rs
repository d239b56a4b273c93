//! Members that leave and are replaced while clients call through the load balancer, with the etcd distribution on real hosts.

use crate::formation::{FORM, balanced, fleet_alone, held_voters, hosts};
use crate::quorum_lost::{NOTICED, reinstalled};
use crate::rotation::{ANSWERED, CLUSTER, SOME, balancer};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::load::{Access, Counts, DENSE, Load, RATE, Target};
use quorate_tests::product::{Fleet, etcd, file};
use std::time::Duration;

/// A removal gives connections time, and a machine with two cores takes its own. The longest is a control plane's replacement.
const LEAVE: Duration = Duration::from_secs(540);

fn node(fleet: &Fleet, words: &[&str]) -> Result<Output> {
    let mut command = vec!["node"];
    command.extend(words);
    command.extend(["--yes", "--progress", "plain"]);
    fleet.quorate_output(&command, LEAVE)
}

pub fn done(fleet: &Fleet, words: &[&str]) -> Result<Output> {
    let output = node(fleet, words)?;
    ensure!(
        output.success(),
        "node {words:?} ended with {}:\n{}{}\n{}",
        output.status,
        output.stdout,
        output.stderr,
        fleet.journals()
    );
    Ok(output)
}

/// A watch goes through one member and ends with it; requests do not.
pub fn none_failed(counts: &Counts) -> Result<()> {
    println!("{counts}");
    ensure!(counts.failed == 0, "clients noticed: {counts}");
    ensure!(counts.ok >= SOME, "too few requests: {counts}");
    Ok(())
}

/// Storage is well while this is there.
const STORAGE_OK: &str = "/run/storage-ok";

pub fn text(fleet: &Fleet, members: &[&str]) -> Result<String> {
    let (members, lb) = (hosts(fleet, members)?, fleet.node("lb1")?);
    let check = format!("storage: {{check: {{command: [/usr/bin/test, -e, {STORAGE_OK}]}}}}\n");
    Ok(file::etcd(CLUSTER, &members, Some(lb)) + &check)
}

/// It is held back while storage says no, still serves, and goes on once that says yes.
fn leaves_once_storage_is_well(fleet: &Fleet, goes: &str, all: &[&str]) -> Result<Output> {
    let begun = fleet.quorate(&["node", "remove", goes, "--yes", "--no-wait"])?;
    let why = format!("storage cannot do without {goes}: it ended with 1");
    eventually(ANSWERED, "storage to hold it back", || {
        let status = fleet.status(CLUSTER)?;
        let waits = status["waiting_on"].to_string();
        Ok(waits.contains(&why).then_some(()))
    })?;
    held_voters(fleet.node(goes)?, all)?;
    for member in all {
        fleet.node(member)?.write(STORAGE_OK, "", 0o644)?;
    }
    let watched =
        fleet.quorate_output(&["operation", "watch", begun.trim(), "--verbose"], LEAVE)?;
    ensure!(watched.success(), "{watched:?}\n{}", fleet.journals());
    Ok(watched)
}

/// The same file, as an operator would edit it.
fn without(text: &str, node: &str) -> String {
    let named = format!("{{name: {node},");
    let lines = text.lines().filter(|line| !line.contains(&named));
    lines.map(|line| format!("{line}\n")).collect()
}

/// As the agents themselves told it: the leader, and these many others, held their clients meanwhile.
pub fn handed_over(output: &Output, others: usize) -> Result<()> {
    let said = format!("{}{}", output.stdout, output.stderr);
    let held = said.matches("held its clients for").count();
    ensure!(
        said.contains("handed the leadership to") && held == others,
        "{held} of {others} held their clients: {said}"
    );
    Ok(())
}

/// The name of the member that leads, as etcd itself says.
pub fn leader(host: &Host) -> Result<String> {
    let status = etcd::etcdctl(
        host,
        None,
        &["endpoint", "status", "--cluster", "-w", "json"],
    )?;
    let status: serde_json::Value = serde_json::from_str(&status).context("endpoint status")?;
    let leads = status[0]["Status"]["leader"].as_u64();
    let members = etcd::members(host)?;
    let leader = members.into_iter().find(|it| Some(it.id) == leads);
    Ok(leader.context("no leader")?.name)
}

#[test]
#[ignore = "runs in tests/run full"]
fn the_leader_leaves_comes_back_and_a_dead_member_is_replaced() -> Result<()> {
    let mut fleet = fleet_alone(&["n1", "n2", "n3", "lb1"])?;
    let three = ["n1", "n2", "n3"];
    let whole = text(&fleet, &three)?;
    fleet.apply(&whole, FORM)?;
    let access = Access::etcd(&fleet, CLUSTER)?;
    let load = Load::start(&fleet.lab, access, &[balancer(&fleet, "lb1")?])?;
    load.answered(SOME, ANSWERED)?;

    let goes = leader(fleet.node("n2")?)?;
    let stay: Vec<&str> = three.into_iter().filter(|it| *it != goes).collect();
    println!("{goes} leads, and leaves");
    // Not only behind the load balancer: writes that followers have forwarded are what a change of the leader loses.
    for member in hosts(&fleet, &stay)? {
        load.through(&Target::ip(member, 2379))?;
    }
    // It changes within milliseconds.
    load.at_rate(DENSE);
    let output = leaves_once_storage_is_well(&fleet, &goes, &three)?;
    load.at_rate(RATE);
    handed_over(&output, stay.len())?;
    let said = format!("{}{}", output.stdout, output.stderr);
    ensure!(said.contains("all requests were answered"), "{said}");
    held_voters(fleet.node(stay[0])?, &stay)?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.counts()).context("the leader left")?;
    let left = fleet.node(&goes)?;
    let data = left.run(["test", "-e", "/var/lib/etcd/member"])?;
    ensure!(!data.success(), "its data is still there");

    // A file without it does nothing; enrolled anew and with it in the file, it is a member again.
    let output = fleet.apply(&without(&whole, &goes), FORM)?;
    crate::formation::says_nothing_to_do(&output)?;
    fleet.enroll_again(left)?;
    fleet.apply(&whole, FORM)?;
    held_voters(fleet.node("n1")?, &three)?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.counts()).context("it came back")?;

    // A host that lost its power: the load balancer's own checks find out, which may cost what was under way there.
    load.finish()?;
    fleet.dies_with_a_word(fleet.node("n3")?)?;
    fleet.add(&["n4"])?;
    eventually(NOTICED, "n3 to be missed", || {
        let words = ["node", "remove", "n3", "--dead", "--dry-run"];
        let output = fleet.quorate_output(&words, LEAVE)?;
        ensure!(output.success(), "{}", output.stdout);
        Ok(Some(()))
    })?;
    balanced(&fleet, &["n1", "n2"])?;
    let load = Load::start(
        &fleet.lab,
        Access::etcd(&fleet, CLUSTER)?,
        &[balancer(&fleet, "lb1")?],
    )?;
    let address = fleet.node("n4")?.ip().to_string();
    let words = ["replace", "n3", "n4", "--address", &address, "--dead"];
    done(&fleet, &words)?;
    held_voters(fleet.node("n1")?, &["n1", "n2", "n4"])?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?).context("a dead member was replaced")?;
    fleet.wait_health(CLUSTER, "healthy", NOTICED)?;
    the_first_one_is_reinstalled(&mut fleet)
}

/// The member that formed the cluster gives its place to a fresh machine of its own name and address.
fn the_first_one_is_reinstalled(fleet: &mut Fleet) -> Result<()> {
    let before = fleet.node("n1")?.ip();
    etcd::put(fleet.node("n2")?, None, "kept", "yes")?;
    let access = Access::etcd(fleet, CLUSTER)?;
    let through = balancer(fleet, "lb1")?;
    let load = Load::start(&fleet.lab, access, std::slice::from_ref(&through))?;
    load.answered(SOME, ANSWERED)?;
    let begun = load.without_pause(&through, || {
        let begun = fleet.quorate(&["node", "replace", "n1", "--yes", "--no-wait"])?;
        has_left(fleet, "n1").map(|()| begun)
    })?;
    held_voters(fleet.node("n2")?, &["n2", "n4"])?;
    reinstalled(fleet, &["n1"])?;
    ensure!(fleet.node("n1")?.ip() == before, "it has another address");
    let watched = fleet.quorate_output(&["operation", "watch", begun.trim()], LEAVE)?;
    ensure!(watched.success(), "{watched:?}\n{}", fleet.journals());
    held_voters(fleet.node("n2")?, &["n1", "n2", "n4"])?;
    ensure!(etcd::get(fleet.node("n1")?, None, "kept")? == "yes");
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?).context("the first member was reinstalled")
}

/// Its certificate is taken back last: whoever is enrolled before would be the one that goes.
pub fn has_left(fleet: &Fleet, name: &str) -> Result<()> {
    eventually(LEAVE, &format!("{name} to leave"), || {
        let nodes = fleet.json(&["nodes"])?;
        let nodes = nodes["nodes"].as_array().context("no nodes")?;
        let stays = nodes
            .iter()
            .any(|it| it["name"] == name && it["revoked"] != true);
        Ok((!stays).then_some(()))
    })
}
