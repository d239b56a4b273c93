//! A customer runs an ordinary chart on one machine, and gets support, without kubectl. [`wiki`] says how to add a step.

mod bundle;
mod console;
mod ingress;
mod notifications;
mod settings;
mod site;
mod volumes;
mod workloads;

use crate::support::wiki::{self, Wiki};
use quorate_tests::{runner::Steps, steps};

pub fn an_application_is_run_without_kubectl() -> Steps<Wiki> {
    let steps = Steps::on(Wiki::bare).prepare(steps![wiki::installs]);
    let steps = workloads::add(steps);
    let steps = bundle::add(steps);
    let steps = notifications::add(steps);
    let steps = settings::add(steps);
    let steps = volumes::add(steps);
    let steps = ingress::add(steps);
    let steps = console::add(steps);
    // These come last, because they remove the installation.
    site::add(steps)
}
