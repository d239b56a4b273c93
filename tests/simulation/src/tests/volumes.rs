//! Proves that the checks of volumes detect planners that lack one rule.

use super::{Planner, assert_violates};
use crate::broken::volumes as broken;
use crate::owner::Action;
use crate::schedule::{Kind, Options};
use std::sync::Arc;

/// Each mistake shows in most schedules that take the action.
const SEEDS: u64 = 10;
const REPLACE: Action = Action::Replace { is_dead: false };

#[track_caller]
fn assert_caught(planner: Planner, actions: &[Action], expected: &str) {
    let options = Options {
        kind: Some(Kind::Volumes),
        decide: Some(Arc::new(planner)),
        actions: Some(actions.to_vec()),
        ..Options::default()
    };
    assert_violates(&options, SEEDS, expected);
}

#[test]
fn data_that_goes_with_its_claim_is_caught() {
    assert_caught(broken::without_keeping, &[Action::Delete], "is deleted");
}

#[test]
fn data_that_leaves_with_a_node_is_caught() {
    assert_caught(broken::without_carrying, &[REPLACE], "leaves the cluster");
}

#[test]
fn a_carry_beside_a_running_pod_is_caught() {
    assert_caught(broken::without_stopping, &[REPLACE], "partial data");
}

#[test]
fn a_carry_that_loses_writes_is_caught() {
    let actions = [Action::Copy, REPLACE];
    let expected = "lacks an acknowledged write";
    assert_caught(broken::without_newest_data, &actions, expected);
}

#[test]
fn a_pod_with_old_and_new_data_is_caught() {
    let actions = [Action::Copy, Action::Revert];
    assert_caught(broken::without_unity, &actions, "mixed");
}

#[test]
fn a_claim_that_stays_held_is_caught() {
    assert_caught(broken::without_releases, &[Action::Import], "stays held");
}

#[test]
fn a_claim_without_a_volume_is_caught() {
    assert_caught(broken::without_provisioning, &[], "gets no volume");
}
