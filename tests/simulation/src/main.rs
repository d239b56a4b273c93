//! The command line of `tests/run simulate`.

use anyhow::Result;
use clap::Parser;
use quorate_simulation::command::{self, Kind};
use quorate_simulation::restore_points;
use std::ops::RangeInclusive;

/// Run the coordinator and its agents through simulated fault schedules
#[derive(Parser)]
struct Simulate {
    /// The seeds of the schedules to run
    #[arg(long, default_value = "1..1000000", value_name = "FROM..TO", value_parser = seeds)]
    seeds: RangeInclusive<u64>,
    /// Number of schedules to run in parallel [default: the number of CPUs]
    #[arg(long, value_name = "COUNT")]
    jobs: Option<usize>,
    /// Run only this seed
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Print every event of the schedule
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Give every schedule a vendor's application, instead of only a few
    #[arg(long)]
    application: bool,
    /// Give every schedule volumes with data, instead of only a few
    #[arg(long, conflicts_with = "application")]
    volumes: bool,
    /// Run the schedules of the restore points instead, on one thread
    #[arg(long, conflicts_with_all = ["application", "volumes", "jobs"])]
    restore_points: bool,
}

fn main() -> Result<()> {
    let args = Simulate::parse();
    if args.restore_points {
        let seeds = args.seed.map_or(args.seeds, |seed| seed..=seed);
        for (what, count) in restore_points::many(seeds, args.trace)? {
            println!("{count:>10}  {what}");
        }
        return Ok(());
    }
    let application = args.application.then_some(Kind::Application);
    let kind = application.or(args.volumes.then_some(Kind::Volumes));
    if let Some(seed) = args.seed {
        return command::one(seed, args.trace, kind);
    }
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = args.jobs.unwrap_or_else(processors);
    command::many(args.seeds, jobs, kind)
}

/// Parses an inclusive range such as `1..1000`.
fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let wrong = || format!("{text} is not a range of seeds such as 1..1000");
    let (from, to) = text.split_once("..").ok_or_else(wrong)?;
    let number = |text: &str| text.parse::<u64>().map_err(|_| wrong());
    let from = number(from)?;
    let to = number(to)?;
    match from <= to {
        true => Ok(from..=to),
        false => Err(wrong()),
    }
}
