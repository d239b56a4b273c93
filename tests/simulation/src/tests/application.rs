//! Proves that the checks of a vendor's application detect agents that lack one rule.

use crate::application::{COPY_OF_FAILED_VERSION, Procedure};
use crate::broken;
use crate::command::scratch;
use crate::customer::Plot;
use crate::schedule::{Kind, Options, run};

/// A broken agent must be caught within this many seeds.
const SEEDS: u64 = 100;

/// `likely_seed` is tried first, because it has caught this agent.
#[track_caller]
fn assert_caught(procedure: Procedure, likely_seed: u64, expected: &str) {
    assert_caught_with(options(procedure), likely_seed, expected);
}

fn options(procedure: Procedure) -> Options {
    Options {
        kind: Some(Kind::Application),
        procedure,
        ..Options::default()
    }
}

#[track_caller]
fn assert_caught_with(options: Options, likely_seed: u64, expected: &str) {
    let is_caught = [likely_seed].into_iter().chain(1..=SEEDS).any(|seed| {
        let report = run(seed, &scratch(), options.clone()).expect("run");
        let seen = report.violations;
        println!("seed {seed}: wanted {expected:?}, saw {seen:?}");
        seen.iter().any(|violation| violation.contains(expected))
    });
    assert!(is_caught, "no violation says {expected:?}");
}

fn impatient() -> Procedure {
    Procedure {
        awaits_hooks: false,
        ..Procedure::default()
    }
}

#[test]
fn hooks_that_run_at_once_are_caught() {
    assert_caught(impatient(), 5, "run at once");
}

#[test]
fn a_rollback_beside_a_hook_is_caught() {
    let options = Options {
        plot: Plot::LateHooksAreStopped,
        ..options(impatient())
    };
    assert_caught_with(options, 10, "is put back while the hook");
}

#[test]
fn a_migration_without_a_way_back_is_caught() {
    let procedure = Procedure {
        needs_acceptance: false,
        ..Procedure::default()
    };
    assert_caught(procedure, 10, "migrates the data without a copy");
    assert_caught(procedure, 1, "migrates the data without a backup");
}

#[test]
fn updates_keep_their_ways_back_under_faults() {
    let options = Options {
        kind: Some(Kind::Application),
        ..Options::default()
    };
    let mut protected = 0;
    for seed in 1..=12 {
        let report = run(seed, &scratch(), options.clone()).expect("run");
        assert!(
            report.violations.is_empty(),
            "seed {seed}: {:?}",
            report.violations
        );
        let count = report
            .reached
            .get("a migration follows a backup and a copy");
        protected += count.copied().unwrap_or_default();
    }
    assert!(protected > 0, "no update had data to protect");
}

/// The add-ons of that version must not be applied again during the copy.
#[test]
fn the_data_is_copied_while_a_failed_version_stays() {
    let options = Options {
        plot: Plot::BadVersionStays,
        ..options(Procedure::default())
    };
    let is_reached = (1..=4).any(|seed| {
        let report = run(seed, &scratch(), options.clone()).expect("run");
        println!("seed {seed}: {:?}", report.reached);
        assert_eq!(report.violations, [""; 0], "seed {seed}");
        report.reached.contains_key(COPY_OF_FAILED_VERSION)
    });
    assert!(
        is_reached,
        "no schedule copies the data of a failed version"
    );
}

#[test]
fn a_deleted_claim_is_caught() {
    let procedure = Procedure {
        keeps_data: false,
        ..Procedure::default()
    };
    assert_caught(procedure, 4, "holds data, and is deleted");
}

#[test]
fn a_failed_version_that_counts_as_ready_is_caught() {
    let procedure = Procedure {
        reads_revision: broken::without_status,
        ..Procedure::default()
    };
    assert_caught(procedure, 7, "is reported as ready, but");
}

#[test]
fn a_pending_revision_that_blocks_later_versions_is_caught() {
    let procedure = Procedure {
        reads_revision: broken::without_own_revisions,
        ..Procedure::default()
    };
    assert_caught(procedure, 5, "does not install");
}
