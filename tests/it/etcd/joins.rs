//! Joins under faults.

mod storage;

use crate::support::expect::ensure_voters;
use crate::support::fleets::{FORM, etcd_fleet, hosts};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::load::Target;
use quorate_tests::product::observer::Observer;
use quorate_tests::product::relay::Relay;
use quorate_tests::product::{Fleet, endpoint, etcd, file};
use std::time::{Duration, Instant};
use storage::{AGENT, COORDINATOR, Running};

fn no_violations(observer: Observer) -> Result<()> {
    let (reads, violations) = observer.finish();
    ensure!(reads > 10, "the observer read only {reads} member lists");
    ensure!(violations.is_empty(), "{violations:?}");
    Ok(())
}

/// About 15 s on an idle machine. The limit is below the 30 s after which a joining node is abandoned if only its etcd
/// is missing.
const STALE_LEARNER: Duration = Duration::from_secs(25);
/// Time for an idle CLI to react.
const CLI_TIMEOUT: Duration = Duration::from_secs(20);
const ALL: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// Both cases share one cluster.
pub fn two_clients_apply_at_once_and_a_joiner_dies() -> Result<()> {
    let fleet = etcd_fleet(&ALL)?;
    two_clients_applying_at_once(&fleet).context("two clients")?;
    a_joiner_killed_between_addition_and_promotion(&fleet).context("a joiner that dies")
}

/// Two clients apply at the same time. One cluster results, and it grows by one member at a time.
fn two_clients_applying_at_once(fleet: &Fleet) -> Result<()> {
    let two = file::etcd("prod", &hosts(fleet, &["n1", "n2"])?, None);
    let three = file::etcd("prod", &hosts(fleet, &["n1", "n2", "n3"])?, None);
    let a = fleet.write_file("a.yaml", &two)?;
    let b = fleet.write_file("b.yaml", &three)?;
    let observer = Observer::start(vec![fleet.node("n1")?.clone()]);
    let run = |path: &str| {
        fleet.quorate_output(&["apply", "-f", path, "--yes", "--progress", "plain"], FORM)
    };
    let (first, second) = std::thread::scope(|scope| {
        let first = scope.spawn(|| run(&a));
        let second = scope.spawn(|| run(&b));
        (first.join(), second.join())
    });
    let outputs =
        [first, second].map(|output| output.map_err(|_| anyhow::anyhow!("a client panicked")));
    for output in outputs {
        let output = output??;
        let printed = format!("{}{}", output.stdout, output.stderr);
        // A file may be replaced until the cluster has formed, and the other client has done so.
        let corrected = output.status == 1 && printed.contains("prod: superseded");
        // Exit code 5: refused, because the other client was first.
        ensure!(
            corrected || matches!(output.status, 0 | 5),
            "{}: {printed}",
            output.status
        );
    }
    // Apply the larger file again, in case it was refused.
    fleet.apply(&three, FORM)?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n3"])?;
    no_violations(observer)
}

/// The joining machine dies between being added and being promoted. Its learner is removed promptly, the other nodes
/// continue, and it joins under the same name and address when it returns.
fn a_joiner_killed_between_addition_and_promotion(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let n4 = fleet.node("n4")?;
    let peers = hosts(fleet, &["n1", "n2", "n3", "n5"])?;
    let text = file::etcd("prod", &hosts(fleet, &ALL)?, None);
    let observer = Observer::start(vec![n1.clone()]);
    let operation = fleet.begin_apply(&text)?;

    // Once it installs, its preflight has passed. Partitioned from its peers now, it is added but cannot catch up.
    eventually(FORM, "n4 to install", || {
        let status = fleet.status("prod")?;
        let nodes = status["nodes"].as_array().context("no nodes")?;
        let installs = |n: &&serde_json::Value| n["name"] == "n4" && n["phase"] == "install";
        Ok(nodes.iter().find(installs).map(|_| ()))
    })?;
    peers.iter().try_for_each(|peer| n4.cut_from(peer))?;
    let peer_url = format!("https://{}:2380", n4.ip());
    let learner = eventually(Duration::from_secs(90), "n4 to be added", || {
        let members = etcd::members(n1)?;
        Ok(members
            .into_iter()
            .find(|m| m.learner && m.peer_url == peer_url))
    })?;
    n4.power_cut()?;
    let died = Instant::now();
    eventually(
        Duration::from_secs(30),
        "the stale learner to be removed",
        || {
            let still = etcd::members(n1)?
                .iter()
                .any(|m| m.peer_url == learner.peer_url);
            Ok((!still).then_some(()))
        },
    )?;
    let gone_after = died.elapsed();
    println!("the stale learner was removed after {gone_after:?}");
    ensure!(
        gone_after <= STALE_LEARNER,
        "the stale learner remained for {gone_after:?}"
    );

    watch_is_interrupted(fleet, &operation)?;

    // The dead node does not block the others.
    eventually(Duration::from_secs(60), "n5 to vote without n4", || {
        Ok(etcd::members(n1)?
            .iter()
            .any(|m| m.name == "n5" && !m.learner)
            .then_some(()))
    })?;
    peers.iter().try_for_each(|peer| n4.heal_from(peer))?;
    n4.boot()?;
    fleet.wait_operation(&operation, FORM)?;
    ensure_voters(n1, &ALL)?;
    no_violations(observer)
}

/// Ctrl-C prints the command that resumes watching, and the operation continues.
fn watch_is_interrupted(fleet: &Fleet, operation: &str) -> Result<()> {
    let host = &fleet.coordinator;
    let mut watch = host.spawn(["quorate", "operation", "watch", operation])?;
    eventually(CLI_TIMEOUT, "the watch to show something", || {
        Ok((!watch.printed()?.is_empty()).then_some(()))
    })?;
    // The daemon has the same name, and is older.
    host.ok(["pkill", "--newest", "--exact", "--signal", "INT", "quorate"])?;
    let code = watch.wait(CLI_TIMEOUT)?;
    let printed = watch.printed()?;
    let back = format!("The operation is still running: quorate operation watch {operation}");
    ensure!(code == 6 && printed.contains(&back), "{code}: {printed}");
    Ok(())
}

/// A client writes throughout, and no write that etcd has acknowledged may be missing.
pub fn a_coordinator_dies_at_its_writes_and_orders_are_mangled() -> Result<()> {
    let fleet = etcd_fleet(&["n1", "n2", "n3", "n4", "lb1", "lb2"])?;
    let n1 = fleet.node("n1")?;
    let mut written = Vec::<String>::new();
    let observer = Observer::start(vec![n1.clone()]);
    std::thread::scope(|scope| {
        let changes = scope.spawn(|| form_join_and_rotate(&fleet));
        while !changes.is_finished() {
            let key = format!("/written/{}/", written.len());
            written.extend(etcd::put(n1, None, &key, "").map(|()| key));
            std::thread::sleep(Duration::from_millis(200));
        }
        changes
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    let stored = etcd::etcdctl(n1, None, &["get", "--prefix", "/written/"])?;
    let lost = written.iter().find(|key| !stored.contains(key.as_str()));
    ensure!(!written.is_empty(), "no write was acknowledged");
    ensure!(lost.is_none(), "the write of {lost:?} is lost");
    ensure_voters(n1, &ALL[..4])?;
    no_violations(observer)
}

fn form_join_and_rotate(fleet: &Fleet) -> Result<()> {
    let members = hosts(fleet, &ALL[..4])?;
    let balancers = hosts(fleet, &["lb1", "lb2"])?;
    let from = Target::ip(balancers[0], 2379).to_string();
    let text = |size: usize| file::etcd_at("prod", Some(&from), &members[..size], &balancers);
    let own = &fleet.coordinator;
    let n2 = members[1];
    let strace = fleet.lab.debs(&["strace"])?;
    own.install_folder(&strace)?;
    n2.install_folder(&strace)?;
    let operation = fleet.begin_apply(&text(3))?;
    Running { fleet, operation }.kill_at(own, COORDINATOR, "fdatasync")?;
    let relay = Relay::between(fleet)?;
    fleet.apply(&text(4), FORM)?;
    println!("{}", relay.finish(fleet)?);

    let mut turn = 0_usize;
    let mut rotation = || {
        fleet.wait_health("prod", "healthy", FORM)?;
        turn += 1;
        let to = Target::ip(balancers[turn % 2], 2379);
        let operation = endpoint::begin(fleet, "prod", &to, "3s")?;
        anyhow::Ok(Running { fleet, operation })
    };
    rotation()?.kill_at(own, COORDINATOR, "fdatasync")?;
    rotation()?.kill_at(own, COORDINATOR, "pwrite64")?;
    rotation()?.kill_at(n2, AGENT, "fsync")?;
    rotation()?.fill_disk(own, COORDINATOR)?;
    rotation()?.fill_disk(n2, AGENT)?;
    rotation()?.damage_store("truncate --size=4096 $db")?;
    // Every page is hit, because most of the database is stale and never read.
    rotation()?.damage_store("for at in $(seq 2048 4096 $(stat -c %s $db)); do printf xxxx | dd of=$db bs=1 seek=$at conv=notrunc; done")?;
    endpoint::wait_converged(fleet, "prod", &Target::ip(balancers[turn % 2], 2379))
}
