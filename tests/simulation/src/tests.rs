//! Runs schedules with the ordinary tests, and proves that the checks detect broken coordinators.

mod application;
mod volumes;

use super::absence::Absence;
use super::broken;
use super::checks::{Checks, Membership, Voter};
use super::cluster::{BALANCER, Balancing, Cluster, Policy, Topology};
use super::command::{run_all, scratch};
use super::goals::{Goal, NodeState, Operation};
use super::scenario::Scenario;
use super::schedule::{Kind, Options, run};
use quorate_planner::model::{DesiredState, Facts, Time};
use quorate_planner::round::Round;
use quorate_planner::unattended::Work;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{AddMember, ClusterKey, Order, RotationIntent};
use std::sync::Arc;
use ulid::Ulid;

/// The number for `cargo test` alone: `tests/run` runs more.
const SCHEDULES: u64 = 10;
/// A broken coordinator must be caught within this many seeds.
const SEEDS: u64 = 200;
/// These are tried first, because they have caught the planners whose mistakes rarely show.
const LIKELY: [u64; 3] = [55, 61, 156];
/// The limit for a mistake that shows in most schedules.
const FEW_SEEDS: u64 = 5;
const THREE: [&str; 3] = ["n1", "n2", "n3"];

type Planner = fn(&Facts, &DesiredState, Time) -> Round;

#[test]
fn schedules_keep_the_invariants() {
    let sum = run_all(1..=SCHEDULES, &Options::default(), 1, false).expect("run");
    assert_eq!(sum.failed, vec![], "of {} schedules", sum.schedules);
    assert_eq!(sum.schedules, SCHEDULES);
    assert!(sum.faults.len() >= 8, "{:?}", sum.faults);
}

/// Few schedules have any of these events, most of them fewer than one in a thousand.
#[test]
fn rare_schedules_keep_the_invariants() {
    for (seed, kind, event) in [
        (736_773, None, "a tainted node's etcd member is rebuilt"),
        (748_129, None, "etcd fills up as its defragmentation begins"),
        (741_131, None, "a moved volume's copy is on a silent node"),
        (
            753_921,
            Some(Kind::Volumes),
            "a switch is cancelled as its hold ends",
        ),
    ] {
        let options = Options {
            kind,
            ..Options::default()
        };
        let sum = run_all(seed..=seed, &options, 1, false).expect("run");
        assert_eq!((sum.schedules, sum.failed), (1, vec![]), "{event}");
    }
}

#[test]
fn the_same_seed_is_the_same_schedule() {
    for seed in [1, 7, 13, 25, 42] {
        let again = || {
            let report = run(seed, &scratch(), Options::default()).expect("run");
            (report.hash, report.events, report.converged_ms)
        };
        assert_eq!(again(), again(), "seed {seed}");
    }
}

#[test]
fn outdated_agents_are_upgraded_beside_an_operation() {
    let mut cluster = Cluster::new(Topology::Stacked, &["n1", "n2", "n3", "w1", "w2"]);
    cluster.policy = Policy::Fence;
    let operations = [
        (Operation::Renew, Goal::Renewal),
        (Operation::Upgrade, Goal::Upgrade("v1.32.4")),
        (
            Operation::Grow,
            Goal::Grow(vec!["n4".to_owned(), "n5".to_owned()]),
        ),
    ];
    for (seed, (operation, goal)) in (1..=9).zip(operations.into_iter().cycle()) {
        let options = Options {
            scenario: Some(Scenario::new(cluster.clone()).then(operation, vec![goal])),
            upgrades: true,
            ..Options::default()
        };
        let report = run(seed, &scratch(), options).expect("run");
        assert_eq!(report.violations, [""; 0], "seed {seed}");
        assert!(report.faults.contains_key("the coordinator is upgraded"));
    }
}

fn etcd() -> Scenario {
    Scenario::new(Cluster::new(Topology::Etcd, &THREE))
}

/// Gives the API servers of two control planes a new flag.
fn reconfiguration(balancing: Balancing) -> Scenario {
    let mut cluster = Cluster::new(Topology::External, &["n1", "c1", "c2"]);
    cluster.balancing = balancing;
    (cluster.nodes).extend((balancing == Balancing::Dedicated).then(|| BALANCER.to_owned()));
    let goal = Goal::Reconfigure("/var/log/audit".to_owned());
    Scenario::new(cluster).then(Operation::Reconfigure, vec![goal])
}

/// Some seed must make this planner violate the check with the `expected` text.
#[track_caller]
fn assert_caught(planner: Planner, scenario: Scenario, expected: &str) {
    assert_violates(&with_planner(planner, scenario), SEEDS, expected);
}

fn with_planner(planner: Planner, scenario: Scenario) -> Options {
    Options {
        decide: Some(Arc::new(planner)),
        scenario: Some(scenario),
        ..Options::default()
    }
}

#[track_caller]
fn assert_violates(options: &Options, seeds: u64, expected: &str) {
    let is_caught = LIKELY.into_iter().chain(1..=seeds).any(|seed| {
        let seen = run(seed, &scratch(), options.clone())
            .expect("run")
            .violations;
        println!("seed {seed}: wanted {expected:?}, saw {seen:?}");
        seen.iter().any(|violation| violation.contains(expected))
    });
    assert!(is_caught, "no violation says {expected:?}");
}

#[test]
fn joins_that_are_not_serialized_are_caught() {
    assert_caught(broken::without_serialization, etcd(), "in flight");
}

#[test]
fn stale_learners_that_stay_are_caught() {
    assert_caught(broken::without_cleanup, etcd(), "no convergence");
}

#[test]
fn an_addition_that_ignores_voter_health_is_caught() {
    let grow = Goal::Grow(vec!["n4".to_owned(), "n5".to_owned()]);
    let scenario = etcd().then(Operation::Grow, vec![grow]);
    assert_caught(broken::without_target, scenario, "is added to");
}

#[test]
fn a_skipped_storage_check_is_caught() {
    let leave = Goal::Leave {
        node: "n3".to_owned(),
        state: NodeState::Living,
        successor: None,
    };
    let scenario = etcd().then(Operation::Remove, vec![leave]);
    assert_caught(broken::without_storage, scenario, "was not asked");
}

#[test]
fn a_rollout_that_takes_a_second_server_down_is_caught() {
    let upgrade = etcd().then(Operation::Upgrade, vec![Goal::Upgrade("3.5.21")]);
    assert_caught(broken::without_turns, upgrade, "are updated at once");
    let scenario = reconfiguration(Balancing::None);
    assert_caught(broken::without_turns, scenario, "are updated at once");
}

#[test]
fn members_that_are_defragmented_together_are_caught() {
    let scenario = etcd().then(Operation::Repair, vec![Goal::Repair { full: false }]);
    let options = with_planner(broken::without_turns_in_repairs, scenario);
    assert_violates(&options, FEW_SEEDS, "are updated at once");
}

#[test]
fn a_key_that_signs_too_early_is_caught() {
    let goals = [RotationIntent::Unspecified, RotationIntent::Complete]
        .map(|intent| Goal::Keys(intent, vec![ClusterKey::EtcdCa]));
    let scenario = etcd().then(Operation::RotateKeys, goals.to_vec());
    let options = with_planner(broken::without_trust, scenario);
    assert_violates(&options, FEW_SEEDS, "would refuse");
}

#[test]
fn a_window_that_takes_what_cannot_be_spared_is_caught() {
    for (nodes, after_loss, expected) in [
        (&["n1", "w1"][..], false, "the workers cannot spare"),
        (&["n1", "w1", "w2"][..], true, "is down"),
    ] {
        let options = Options {
            decide: Some(Arc::new(broken::without_window)),
            choose: Some(broken::without_spares),
            scenario: Some(Scenario::new(Cluster::new(Topology::Stacked, nodes))),
            absence: Some(Absence::Window { after_loss }),
            ..Options::default()
        };
        assert_violates(&options, FEW_SEEDS, expected);
    }
}

#[test]
fn work_that_an_operation_holds_back_for_ever_is_caught() {
    let mut options = Options {
        scenario: Some(Scenario::new(Cluster::new(Topology::Etcd, &["n1"]))),
        absence: Some(Absence::StuckOperation),
        ..Options::default()
    };
    options.choose = Some(|cx, backlog| broken::without_deadline(Work::Snapshot, cx, backlog));
    assert_violates(&options, FEW_SEEDS, "holds back the snapshots");
    options.choose = Some(|cx, backlog| broken::without_deadline(Work::Renewal, cx, backlog));
    assert_violates(&options, FEW_SEEDS, "holds back the renewal");
}

#[test]
fn a_rollout_that_skips_the_admission_is_caught() {
    for (balancing, expected) in [
        (Balancing::None, "is taken down"),
        (Balancing::Dedicated, "is taken out of a load balancer"),
    ] {
        assert_caught(
            broken::without_admission,
            reconfiguration(balancing),
            expected,
        );
    }
}

fn outage_with_fencing(calm: bool) -> Scenario {
    let mut cluster = Cluster::new(Topology::Stacked, &["n1", "n2", "n3", "w1", "w2"]);
    cluster.policy = Policy::Fence;
    Scenario::new(cluster).then(Operation::Outage, vec![Goal::Outage { calm }])
}

#[test]
fn nodes_without_the_time_to_stop_their_pods_are_caught() {
    assert_caught(
        broken::without_fence_time,
        outage_with_fencing(true),
        "the pod runs on",
    );
}

#[test]
fn pods_that_stop_needlessly_are_caught() {
    assert_caught(
        broken::without_other_signals,
        outage_with_fencing(false),
        "needlessly",
    );
}

/// The second has been down for this long.
fn three_voters(down_for_ms: u64) -> [Voter; 3] {
    [(1, 0), (2, down_for_ms), (3, 0)].map(|(member, down_for_ms)| Voter {
        member,
        up: down_for_ms == 0,
        down_for_ms,
        excused: false,
    })
}

/// Of three voters, the second may be down. Stopping or removing the third is then a violation.
#[test]
fn the_checks_detect_an_unsafe_removal() {
    for (down_for_ms, bad) in [(0, false), (60_000, true)] {
        let voters = three_voters(down_for_ms);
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
    let voters = three_voters(15_000);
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
