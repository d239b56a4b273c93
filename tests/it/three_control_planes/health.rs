//! Faults under which no view may call the cluster healthy.

mod at_rest;
pub mod put_back;
mod trial;
mod views;

use crate::support::production::Production;
use quorate_tests::{runner::Steps, steps};

pub fn healthy_is_true() -> Steps<Production> {
    Steps::on(Production::boot).each(steps![
        trial::faults_of_a_new_worker_are_named,
        at_rest::a_failed_check_degrades_until_the_fault_ends,
        at_rest::a_worker_starts_no_pods_and_runs_out_of_disk,
        at_rest::agents_idle_beside_2000_pods,
    ])
}
