//! A customer installs an ordinary chart on one machine, and changes no default. [`wiki`] says how to add a step.

mod cluster;
mod files;
mod network;
mod room;
mod updates;

use crate::support::wiki::{self, Wiki};
use quorate_tests::{runner::Steps, steps};

pub fn an_application_is_safe_by_default() -> Steps<Wiki> {
    let steps = Steps::on(Wiki::bare).prepare(steps![wiki::installs]);
    let steps = network::add(steps);
    let steps = files::add(steps);
    let steps = updates::add(steps);
    let steps = room::add(steps);
    // These come last, because they forget the cluster.
    cluster::add(steps)
}
