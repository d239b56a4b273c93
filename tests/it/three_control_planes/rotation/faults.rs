//! Rotations that are rolled back, that run while a member is down, and during which the coordinator and agents are
//! killed. Each step starts and ends with the endpoint on the first load balancer.

use crate::support::expect::{ensure_backends, ensure_voters};
use crate::support::fleets::{CLUSTER, MEMBERS, api_on};
use crate::support::nodes::{kill, kill_agents};
use crate::support::rotation::{ensure_names, leave_address, move_clients};
use crate::support::traffic::{ANSWERED, SOME, ensure_undisturbed, start_load};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures};
use quorate_tests::product::{Fleet, endpoint, etcd};
use std::time::{Duration, Instant};

/// Time for a load balancer's health checks, or for a daemon to restart.
const BACK: Duration = Duration::from_secs(90);
/// Longer than a load balancer takes to mark a backend down, so that an election has no delayed effect.
const STEADY: Duration = Duration::from_secs(5);

struct Fixture<'a> {
    fleet: &'a Fleet,
    access: Access,
    one: Target,
    two: Target,
}

impl<'a> Fixture<'a> {
    fn of(fleet: &'a Fleet) -> Result<Self> {
        Ok(Fixture {
            access: Access::kubernetes(fleet.node("n1")?)?,
            one: api_on(fleet, "lb1")?,
            two: api_on(fleet, "lb2")?,
            fleet,
        })
    }

    fn load(&self, through: &Target) -> Result<Load> {
        Ok(start_load(self.fleet, "n1", through)?.1)
    }

    /// Waits until all endpoint references point to `now`, and checks that no certificate keeps `gone`.
    fn settled(&self, now: &Target, gone: &Target) -> Result<()> {
        endpoint::wait_converged(self.fleet, CLUSTER, now)?;
        ensure_names(self.fleet, &self.access, now, gone)
    }
}

pub fn rolled_back_from_every_stage(fleet: &Fleet) -> Result<()> {
    let fixture = Fixture::of(fleet)?;
    let Fixture { one, two, .. } = &fixture;
    let load = fixture.load(one)?;
    for stage in ["accept", "switch", "soak"] {
        endpoint::begin(fleet, CLUSTER, two, endpoint::HELD)?;
        let seen = endpoint::reached(fleet, CLUSTER, stage)?;
        let moved = seen != "accept";
        if moved {
            // Some clients already use the new address, and move back only after the rollback.
            load.through(two)?;
            load.answered(SOME, ANSWERED)?;
        }
        endpoint::change(fleet, CLUSTER, &["rollback", "--no-wait"])?;
        let soaks = endpoint::rolled_back_or_soaks(fleet, CLUSTER)?;
        if moved {
            load.answered(SOME, ANSWERED)?;
            load.not_through(two)?;
        }
        if soaks {
            endpoint::change(fleet, CLUSTER, &["drop"])?;
        }
        fixture
            .settled(one, two)
            .with_context(|| format!("after a rollback from {seen}"))?;
        load.answered(SOME, ANSWERED)?;
        ensure_no_failures(&load.counts(), SOME)
            .with_context(|| format!("rolling back from {seen}"))?;
    }
    let counts = load.finish()?;
    println!("{counts}");
    ensure_no_failures(&counts, SOME)
}

/// Cuts the host's power. Waits until the other members have a leader and the load balancers forward to all of them
/// again, because they fail health checks during the election.
fn power_off(fleet: &Fleet, host: &Host) -> Result<()> {
    host.power_cut()?;
    let mut others: Vec<&str> = MEMBERS.into_iter().filter(|m| *m != host.name()).collect();
    others.sort_unstable();
    for other in &others {
        let other = fleet.node(other)?;
        eventually(BACK, &format!("a leader behind {other}"), || {
            etcd::etcdctl(other, None, &["endpoint", "health"]).map(Some)
        })?;
    }
    let mut since = None;
    eventually(
        BACK,
        &format!("only {others:?} to be up in the load balancers"),
        || {
            if let Err(error) = ensure_backends(fleet, &others) {
                since = None;
                return Err(error);
            }
            let steady = since.get_or_insert_with(Instant::now).elapsed() >= STEADY;
            Ok(steady.then_some(()))
        },
    )
}

/// Waits until the rotation reports that it is blocked by this node.
fn held_up_by(fleet: &Fleet, host: &Host) -> Result<()> {
    eventually(BACK, &format!("the drop to wait for {host}"), || {
        let rotation = endpoint::show(fleet, CLUSTER)?["rotation"].take();
        let lists = |key: &str| {
            let list = rotation[key].as_array().cloned().unwrap_or_default();
            list.iter()
                .any(|one| one.as_str().is_some_and(|text| text.contains(host.name())))
        };
        ensure!(
            lists("behind") && lists("waiting_on"),
            "not waiting for it: {rotation}"
        );
        Ok(Some(()))
    })
}

/// A member that is down blocks only the drop stage.
pub fn members_are_off(fleet: &Fleet) -> Result<()> {
    let fixture = Fixture::of(fleet)?;
    let Fixture { one, two, .. } = &fixture;
    let n2 = fleet.node("n2")?;
    let n3 = fleet.node("n3")?;

    // With --without-absent the rotation finishes, and the member is updated when it returns.
    power_off(fleet, n3)?;
    let load = fixture.load(one)?;
    let operation = endpoint::begin(fleet, CLUSTER, two, "1s")?;
    move_clients(fleet, &load, one, two)?;
    held_up_by(fleet, n3)?;
    endpoint::change(fleet, CLUSTER, &["drop", "--without-absent"])?;
    endpoint::finish(fleet, &operation)?;
    n3.boot()?;
    fleet.wait_health(CLUSTER, "healthy", BACK)?;
    // A cluster is healthy while the member catches up, which is an operation of its own.
    endpoint::wait_converged(fleet, CLUSTER, two)?;
    endpoint::finish(fleet, &fleet.newest_operation()?)?;
    fixture.settled(two, one).context("after n3 came back")?;
    ensure_undisturbed(load)?;

    // Without the flag, the drop continues automatically once the member returns.
    power_off(fleet, n2)?;
    let load = fixture.load(two)?;
    let operation = endpoint::begin(fleet, CLUSTER, one, "1s")?;
    move_clients(fleet, &load, two, one)?;
    held_up_by(fleet, n2)?;
    n2.boot()?;
    endpoint::finish(fleet, &operation)?;
    fleet.wait_health(CLUSTER, "healthy", BACK)?;
    fixture.settled(one, two).context("after n2 came back")?;
    let counts = load.finish()?;
    println!("{counts}");
    ensure_no_failures(&counts, SOME)
}

/// The coordinator and all agents are killed in turn, so that after two rotations each was killed in every stage.
/// Agents back off for up to ten seconds when the coordinator dies repeatedly.
pub fn both_die_in_every_stage(fleet: &Fleet) -> Result<()> {
    let fixture = Fixture::of(fleet)?;
    let victims: [(&str, &dyn Fn() -> Result<()>); 2] = [
        ("coordinator", &|| {
            kill(&fleet.coordinator, "quorate-coordinator.service")
        }),
        ("agents", &|| kill_agents(fleet)),
    ];
    let mut from = &fixture.one;
    let mut to = &fixture.two;
    for first in 0..victims.len() {
        let one_dies = |turn: usize, stage: &str| -> Result<()> {
            let (victim, kill) = victims[(first + turn) % victims.len()];
            kill()?;
            println!("killed: {victim} in {stage}");
            Ok(())
        };
        let load = fixture.load(from)?;
        let operation = endpoint::begin(fleet, CLUSTER, to, endpoint::HELD)?;
        for (turn, stage) in ["accept", "switch", "soak"].into_iter().enumerate() {
            let seen = endpoint::reached(fleet, CLUSTER, stage)?;
            if stage == "switch" {
                load.through(to)?;
            }
            one_dies(turn, &seen)?;
        }
        leave_address(&load, from)?;
        // The reply may be lost when the coordinator is killed, but the request is persisted.
        eventually(BACK, "the drop to be accepted", || {
            endpoint::change(fleet, CLUSTER, &["drop", "--no-wait"]).map(Some)
        })?;
        one_dies(3, "drop")?;
        fleet.wait_coordinator()?;
        endpoint::finish(fleet, &operation)?;
        fixture
            .settled(to, from)
            .with_context(|| format!("after crashes during the rotation to {to}"))?;
        let counts = load.finish()?;
        println!("{from} -> {to}: {counts}");
        ensure_no_failures(&counts, SOME)?;
        (from, to) = (to, from);
    }
    ensure_voters(fleet.node("n1")?, &MEMBERS)
}
