//! Stopping and starting a whole cluster, in order and by power cuts.

use crate::forget_and_reform;
use crate::formation::{FORM, ensure_voters, fleet, hosts};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, etcd, file};
use std::thread;
use std::time::Duration;

pub const SOON: Duration = Duration::from_secs(120);
/// The delay between two boots, so that the first member is alone for a few seconds.
const BOOT_INTERVAL: Duration = Duration::from_secs(1);
const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
const ALL: [&str; 4] = ["n1", "n2", "n3", "lb"];

/// The same cluster also tests a wrong first file and `cluster forget`.
#[test]
#[ignore = "runs in tests/run full"]
fn a_cluster_survives_power_cuts_and_stops_and_starts() -> Result<()> {
    let fleet = fleet(&ALL)?;
    let members = hosts(&fleet, &MEMBERS)?;
    let text = file::etcd("prod", &members, Some(fleet.node("lb")?));
    forget_and_reform::a_wrong_file_is_refused(&fleet, &text, &members)?;
    fleet.apply(&text, FORM)?;
    let endpoint = format!("https://{}:2379", fleet.node("lb")?.ip());
    etcd::put(
        members[0],
        Some(&endpoint),
        "acknowledged",
        "before the cut",
    )?;

    // All machines lose power at once, and the cluster recovers without intervention.
    cut_all(&fleet)?;
    boot(&fleet, &["n3", "lb", "co", "n1", "n2"])?;
    ensure_intact(&fleet, &endpoint, "before the cut")?;

    stop(&fleet)?;
    // A stopped cluster stays stopped across a power cycle.
    etcd_is(&members, "inactive")?;
    cut_all(&fleet)?;
    boot(&fleet, &["n2", "co", "n1", "lb", "n3"])?;
    stays_stopped(&fleet, &members)?;

    // n3 is off when the start is requested, and boots during the operation.
    members[2].power_cut()?;
    let begun = fleet.quorate(&["cluster", "start", "prod", "--yes", "--no-wait"])?;
    eventually(SOON, "two members to serve", || {
        Ok(etcd::get(members[0], None, "acknowledged").ok())
    })?;
    boot(&fleet, &["n3"])?;
    fleet.wait_operation(begun.trim(), FORM)?;
    ensure_intact(&fleet, &endpoint, "before the cut")?;
    forget_and_reform::forgets_and_forms_again(&fleet, &text, &members, &MEMBERS)
}

pub fn cut_all(fleet: &Fleet) -> Result<()> {
    let all = fleet.nodes.iter().chain([&fleet.coordinator]);
    all.into_iter().try_for_each(Host::power_cut)
}

/// Boots the hosts in this order without waiting for each, because one member cannot finish starting alone.
pub fn boot(fleet: &Fleet, order: &[&str]) -> Result<()> {
    let host = |name: &str| match name {
        "co" => Ok(&fleet.coordinator),
        name => fleet.node(name),
    };
    let hosts = order
        .iter()
        .map(|it| host(it))
        .collect::<Result<Vec<_>>>()?;
    thread::scope(|scope| {
        let tasks: Vec<_> = hosts
            .into_iter()
            .enumerate()
            .map(|(at, host)| {
                if at > 0 {
                    thread::sleep(BOOT_INTERVAL);
                }
                scope.spawn(|| host.boot())
            })
            .collect();
        tasks
            .into_iter()
            .try_for_each(|task| task.join().unwrap_or_else(|_| bail!("booting panicked")))
    })
}

/// The cluster is healthy with the same members, has the acknowledged write, and accepts new ones.
fn ensure_intact(fleet: &Fleet, endpoint: &str, value: &str) -> Result<()> {
    let healthy = eventually(SOON, "prod to be healthy", || {
        let status = fleet.status("prod")?;
        ensure!(
            status["health"] == "healthy",
            "{} {}",
            status["health"],
            status["waiting_on"]
        );
        Ok(Some(()))
    });
    healthy.with_context(|| fleet.journals())?;
    let n2 = fleet.node("n2")?;
    ensure_voters(n2, &MEMBERS)?;
    ensure!(etcd::get(n2, Some(endpoint), "acknowledged")? == value);
    etcd::put(n2, Some(endpoint), "after", "it")
}

fn stop(fleet: &Fleet) -> Result<()> {
    let plan = fleet.quorate(&["cluster", "stop", "prod", "--dry-run"])?;
    ensure!(plan.contains("an etcd snapshot is saved"), "{plan}");
    let stopped = fleet.quorate_output(&["cluster", "stop", "prod", "--yes"], FORM)?;
    ensure!(stopped.success(), "{stopped:?}\n{}", fleet.journals());
    let list = fleet.json(&["snapshot", "list"])?;
    let saved = list["snapshots"].as_array().map_or(0, Vec::len);
    ensure!(saved >= 2, "no snapshot was taken before the stop: {list}");
    let refused = fleet.quorate_output(&["node", "remove", "n3", "--yes"], SOON)?;
    ensure!(
        refused.status == 5 && refused.stderr.contains("the cluster is stopped (since"),
        "{refused:?}"
    );
    says_stopped(fleet)
}

/// `status` shows the cluster as stopped and exits with 0.
pub fn says_stopped(fleet: &Fleet) -> Result<()> {
    let status = fleet.quorate_output(&["status", "prod"], SOON)?;
    ensure!(
        status.success() && status.stdout.contains("stopped, since"),
        "{status:?}"
    );
    Ok(())
}

fn stays_stopped(fleet: &Fleet, members: &[&Host]) -> Result<()> {
    for name in ALL {
        fleet.wait_connected(name)?;
    }
    let stopped = eventually(SOON, "prod to be stopped", || {
        let health = fleet.status("prod")?["health"].clone();
        Ok((health == "stopped").then_some(()))
    });
    stopped?;
    says_stopped(fleet)?;
    etcd_is(members, "inactive")
}

fn etcd_is(members: &[&Host], state: &str) -> Result<()> {
    for member in members {
        let found = member.run(["systemctl", "is-active", "etcd"])?;
        ensure!(found.stdout.trim() == state, "{member}: {found:?}");
    }
    Ok(())
}
