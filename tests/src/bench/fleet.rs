//! `tests/run bench fleet`: a coordinator's resource use and latency with thousands of agents, compared with etcd and
//! NATS under the same load.
//!
//! [`figures`] lists the measurements and their targets. [`quick`] compares a small fleet with recorded results, and
//! also runs with the unit tests.

mod clusters;
mod figures;
mod heartbeats;
pub mod orders;
mod peers;
pub mod quick;
mod report;
mod samples;
mod size;
mod slow;
mod status;
pub mod store;
mod storm;

use crate::loadgen::fleet::allow_files;
use anyhow::{Result, anyhow, ensure};
use clap::ValueEnum;
use report::Report;
use size::Setup;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const MIB: f64 = 1024.0 * 1024.0;
/// The wait after the last connection, for handshake memory to be freed. It is the same for all servers.
const SETTLED: Duration = Duration::from_secs(5);
/// The smallest fleet is a hundredth of this, and must still have workers.
const MIN_AGENTS: usize = 500;

/// No part starts later than this, so that the run ends within 15 minutes even on a slow machine.
const LATEST: Duration = Duration::from_secs(600);

/// The parts that `--only` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Commits and certificates, without a network
    Store,
    /// All agents at once
    Fleet,
    Etcd,
    Nats,
    /// Clusters with 1 %, 10 % and 50 % of the agents, to measure scaling
    Growth,
    /// The agents in clusters of ten
    Clusters,
}

pub struct Options {
    pub agents: usize,
    /// Empty: all.
    pub only: Vec<Part>,
    pub out: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let agents = options.agents;
    ensure!(
        agents >= MIN_AGENTS,
        "--agents must be at least {MIN_AGENTS}"
    );
    let out = options.out.clone();
    let out = out.unwrap_or_else(|| super::default_out("fleet.json"));
    allow_files()?;
    let begun = Instant::now();
    let mut report = Report::new(out.clone());
    let mut failed = Vec::new();
    for part in Part::value_variants() {
        if !options.only.is_empty() && !options.only.contains(part) {
            continue;
        }
        let measured = match begun.elapsed() < LATEST {
            true => measure(*part, &mut report, agents),
            false => Err(anyhow!("no time is left")),
        };
        // Continue with the other parts.
        if let Err(error) = measured {
            println!("{part:?}: {error:#}");
            failed.push(part);
        }
    }
    println!("\n{report}\nas JSON: {}", out.display());
    ensure!(failed.is_empty(), "these parts failed: {failed:?}");
    Ok(())
}

fn measure(part: Part, report: &mut Report, agents: usize) -> Result<()> {
    match part {
        Part::Store => store::measure(report),
        Part::Fleet => all(report, agents),
        Part::Etcd => peers::measure::<peers::Etcd>(report, agents),
        Part::Nats => peers::measure::<peers::Nats>(report, agents),
        Part::Growth => size::growth(report, agents),
        Part::Clusters => clusters::measure(report, agents),
    }
}

fn all(report: &mut Report, agents: usize) -> Result<()> {
    let mut setup = Setup::new(report, agents)?;
    orders::one_by_one(report, &setup, &figures::ORDER)?;
    status::measure(report, &setup)?;
    heartbeats::measure(report, &setup)?;
    slow::measure(report, &setup)?;
    storm::measure(report, &mut setup)?;
    orders::to_all(report, &setup)
}
