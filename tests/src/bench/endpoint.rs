//! `tests/run bench endpoint`: how long an endpoint rotation takes, and how it affects clients.
//!
//! [`real`] rotates real hosts under load, with quorate and with the [`plain`] manual procedure. [`simulated`] measures
//! how the time grows with the number of workers.

mod plain;
mod real;
mod report;
mod simulated;
mod timeline;

pub use real::Clients;

use crate::kit;

use anyhow::Result;
use report::Report;
use std::path::PathBuf;

pub struct Options {
    /// Whether to measure on real hosts too.
    pub real: bool,
    pub clients: Clients,
    /// The numbers of workers to measure, each in a cluster with three control planes.
    pub workers: Vec<usize>,
    /// The duration of each simulated order in the run that measures the coordinator's overhead.
    pub order_ms: u64,
    pub out: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let out = options
        .out
        .clone()
        .unwrap_or_else(|| super::default_out("endpoint.json"));
    let mut report = Report::new(options.order_ms);
    if options.real {
        let folder = kit::given()?;
        report.distribution = if folder.is_some() { "kubeadm" } else { "etcd" };
        report.moved = real::measure(folder.as_deref(), options.clients)?;
        report.write(&out)?;
    }
    for workers in &options.workers {
        simulated::measure(*workers, options.order_ms, |figure| {
            println!("{figure}");
            report.simulated.push(figure);
            // Write after each figure, so that a later error does not lose it.
            report.write(&out)
        })?;
    }
    println!("\n{report}");
    println!("\nas JSON: {}", out.display());
    Ok(())
}
