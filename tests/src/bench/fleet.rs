//! `tests/run bench fleet`: what thousands of agents cost one coordinator, and how quick it stays, beside peers under the same load.
//!
//! - [`figures`]: what is measured and aimed at; [`report`]: the table and the file; [`samples`]: latencies;
//! - [`store`]: the disk alone; [`size`]: fleets of several sizes; [`orders`], [`status`], [`heartbeats`], [`slow`], [`storm`]: the largest
//!   at work; [`clusters`]: many small ones;
//! - [`peers`]: etcd and nats; [`quick`]: a small fleet against what was recorded, which the ordinary tests run too.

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
use size::Scene;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const MIB: f64 = 1024.0 * 1024.0;
/// After the last connection, until memory that was needed for handshakes is free again. The same for all servers.
const SETTLED: Duration = Duration::from_secs(5);
/// The smallest fleet is a hundredth, and has workers.
const FEWEST: usize = 500;

/// No part begins later than this, so that all of it is over in a quarter of an hour on a slow machine, too.
const LATEST: Duration = Duration::from_secs(600);

/// What can be left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Commits and certificates, without a network
    Store,
    /// All agents at once
    Fleet,
    Etcd,
    Nats,
    /// Clusters of a hundredth, a tenth and half of the agents, to see how it grows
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
    ensure!(agents >= FEWEST, "--agents: at least {FEWEST}");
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
        // The others are worth having all the same.
        if let Err(error) = measured {
            println!("{part:?}: {error:#}");
            failed.push(part);
        }
    }
    println!("\n{report}\nas JSON: {}", out.display());
    ensure!(failed.is_empty(), "not measured to the end: {failed:?}");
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
    let mut scene = Scene::new(report, agents)?;
    orders::one_by_one(report, &scene, &figures::ORDER)?;
    status::measure(report, &scene)?;
    heartbeats::measure(report, &scene)?;
    slow::measure(report, &scene)?;
    storm::measure(report, &mut scene)?;
    orders::to_all(report, &scene)
}
