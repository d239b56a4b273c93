//! Runs schedules with the ordinary tests, and proves that the checks detect broken coordinators.

use super::broken::{Missing, without_fence_time};
use super::checks::{Checks, Membership, Voter};
use super::command::{run_all, scratch};
use super::goals::{Goal, NodeState};
use super::pods;
use super::schedule::{Options, run};
use quorate_planner::controllers::dead;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{AddMember, Order};
use ulid::Ulid;

/// The number for `cargo test` alone: `tests/run` runs thousands more.
const SCHEDULES: u64 = 40;
const JOBS: usize = 2;
/// The simulation of pods is much faster.
const POD_SEEDS: u64 = 200;

#[test]
fn schedules_keep_the_invariants() {
    let sum = run_all(1..=SCHEDULES, JOBS, false).expect("run");
    assert_eq!(sum.failed, vec![], "of {} schedules", sum.schedules);
    assert_eq!(sum.schedules, SCHEDULES);
    assert!(sum.faults.len() >= 8, "{:?}", sum.faults);
}

#[test]
fn the_same_seed_is_the_same_schedule() {
    for seed in [1, 7, 42, 1_234] {
        let again = || {
            let report = run(seed, &scratch(), Options::default()).expect("run");
            (report.hash, report.events, report.converged_ms)
        };
        assert_eq!(again(), again(), "seed {seed}");
    }
}

fn members(count: usize) -> Goal {
    Goal::Members {
        count,
        balancer: false,
    }
}

/// Returns the first seed that catches a coordinator without this rule.
fn caught(missing: Missing, goals: &[Goal], expected: &str) -> u64 {
    let found = (1..=SEEDS).find(|seed| {
        let options = Options {
            missing: Some(missing),
            goals: Some(goals.to_vec()),
            ..Options::default()
        };
        let report = run(*seed, &scratch(), options).expect("run");
        report.violations.iter().any(|it| it.contains(expected))
    });
    found.unwrap_or_else(|| panic!("{missing:?} is not caught within {SEEDS} seeds"))
}

/// A broken coordinator must be caught within this many seeds.
const SEEDS: u64 = 200;

#[test]
fn joins_that_are_not_serialized_are_caught() {
    let seed = caught(Missing::Serialization, &[members(3)], "in flight");
    println!("caught by seed {seed}");
}

#[test]
fn stale_learners_that_stay_are_caught() {
    let seed = caught(
        Missing::StaleLearnerCleanup,
        &[members(3)],
        "no convergence",
    );
    println!("caught by seed {seed}");
}

#[test]
fn an_addition_that_ignores_voter_health_is_caught() {
    let seed = caught(Missing::Target, &[members(3), members(5)], "is added to");
    println!("caught by seed {seed}");
}

#[test]
fn a_skipped_storage_check_is_caught() {
    let leave = Goal::Leave {
        node: 3,
        state: NodeState::Living,
        successor: None,
    };
    let seed = caught(Missing::Storage, &[members(3), leave], "was not asked");
    println!("caught by seed {seed}");
}

#[test]
fn members_that_are_updated_at_once_are_caught() {
    let upgrade = Goal::Upgrade {
        count: 3,
        balancer: false,
    };
    let seed = caught(
        Missing::OneAtATime,
        &[members(3), upgrade],
        "are updated at once",
    );
    println!("caught by seed {seed}");
}

#[test]
fn no_pod_runs_twice() {
    // In the last one, a control plane starts the pod within a second of contact after a boot.
    for seed in (1..=POD_SEEDS).chain([2_036_781]) {
        let report = pods::run(seed, dead::next, false).expect("run");
        assert_eq!(report.violation, None, "seed {seed}");
    }
    let again = || pods::run(7, dead::next, true).expect("run").lines;
    assert_eq!(again(), again());
}

#[test]
fn nodes_without_the_time_to_stop_their_pods_are_caught() {
    let twice = |seed: &u64| {
        let report = pods::run(*seed, without_fence_time, false).expect("run");
        report.violation.is_some_and(|it| it.contains("at once"))
    };
    let seed = (1..=SEEDS).find(twice).expect("not caught");
    println!("caught by seed {seed}");
}

/// Of three voters, the second may be down. Stopping or removing the third is then a violation.
#[test]
fn the_checks_detect_an_unsafe_removal() {
    let voter = |member, down_for_ms| Voter {
        member,
        up: down_for_ms == 0,
        down_for_ms,
        excused: false,
    };
    for (down_for_ms, bad) in [(0, false), (60_000, true)] {
        let voters = [voter(1, 0), voter(2, down_for_ms), voter(3, 0)];
        let mut removed = Checks::default();
        removed.removal(3, &voters, "is removed");
        assert_eq!(!removed.violations().is_empty(), bad, "{down_for_ms}");
        let mut stopped = Checks::default();
        stopped.stop(3, &voters);
        assert_eq!(!stopped.violations().is_empty(), bad, "{down_for_ms}");
        let mut own = Checks::default();
        own.removal(2, &voters, "is removed");
        assert_eq!(own.violations(), &[] as &[String], "{down_for_ms}");
    }
}

/// One of three voters has been down for 15 seconds when the order is first sent.
#[test]
fn an_addition_is_judged_as_of_its_decision() {
    let now_ms = 100_000;
    let voters = [(1, 0), (2, 15_000), (3, 0)].map(|(member, down_for_ms)| Voter {
        member,
        up: down_for_ms == 0,
        down_for_ms,
        excused: false,
    });
    let truth = Membership {
        voters: &voters,
        learners: Default::default(),
        stale: false,
        now_ms,
    };
    for (age_ms, violations) in [(0, 1), (2_000, 1), (12_000, 0)] {
        let order = Order {
            id: Ulid::from_parts(now_ms - age_ms, 1).to_string(),
            action: Some(Action::AddMember(AddMember::default())),
            ..Order::default()
        };
        let mut checks = Checks::default();
        checks.sent(&order, 0, &truth, &[order.id.clone()].into());
        assert_eq!(checks.violations().len(), violations, "{age_ms}");
    }
}
