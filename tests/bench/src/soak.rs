//! `tests/run bench soak`: checks that a coordinator's memory and open files do not grow during an hour of churn.

mod churn;
mod trend;

use crate::loadgen::{Usage, cluster};
use anyhow::{Context, Result, ensure};
use churn::Churn;
use serde_json::json;
use std::time::{Duration, Instant};
use trend::Trend;

/// The ignored first part of the run, in which bounded stores fill up, such as finished operations and the allocator's
/// caches.
const WARM_UP: f64 = 0.3;
/// The allowed growth from the first to the last third of the remaining samples. It covers the noise of a coordinator
/// that does not leak.
const MEMORY_GROWTH: f64 = 0.03;
const FILES_GROWTH: f64 = 0.01;
const MIB: u64 = 1024 * 1024;

struct Sample {
    at: Duration,
    usage: Usage,
    compactions: usize,
}

pub fn run(minutes: u64, agents: usize) -> Result<()> {
    ensure!(minutes > 0, "--minutes must be at least 1");
    ensure!(
        agents > cluster::CONTROL_PLANES,
        "--agents must exceed the {} control planes",
        cluster::CONTROL_PLANES
    );
    let mut churn = Churn::begin(agents)?;
    let begun = Instant::now();
    let time = Duration::from_secs(60 * minutes);
    let mut samples = Vec::new();
    let mut next = Duration::ZERO;
    while begun.elapsed() < time {
        churn.turn()?;
        let at = begun.elapsed();
        let usage = churn.usage()?;
        if at >= next {
            next = at + Duration::from_secs(60);
            let minutes = at.as_secs() / 60;
            let mib = usage.resident / MIB;
            let files = usage.files;
            println!("{minutes:>3} min: {mib} MiB, {files} open files; {churn}");
        }
        let compactions = churn.compactions();
        samples.push(Sample {
            at,
            usage,
            compactions,
        });
    }
    evaluate(&samples, time)
}

fn evaluate(samples: &[Sample], time: Duration) -> Result<()> {
    // Memory rises when compactions begin and then stays within a band, so samples from before and after are not compared.
    let has_compacted = samples.iter().any(|it| it.compactions > 0);
    let is_warm =
        |it: &&Sample| it.at >= time.mul_f64(WARM_UP) && (it.compactions > 0) == has_compacted;
    let warm = samples.iter().filter(is_warm);
    let warm: Vec<&Sample> = warm.collect();
    let of = |part: fn(&Usage) -> f64| {
        let row: Vec<f64> = warm.iter().map(|it| part(&it.usage)).collect();
        Trend::of(&row).context("too few samples; increase --minutes")
    };
    let memory = of(|it| it.resident as f64 / MIB as f64)?;
    let files = of(|it| it.files as f64)?;
    println!("MiB of memory: {memory}\nopen files: {files}");
    let rows = samples.iter();
    let rows = rows.map(|it| {
        json!([
            it.at.as_secs(),
            it.usage.resident,
            it.usage.files,
            it.compactions
        ])
    });
    let document = json!({
        "benchmark": "soak",
        "memory_growth": memory.growth(),
        "files_growth": files.growth(),
        "seconds_resident_files_compactions": rows.collect::<Vec<_>>(),
    });
    super::save("soak", &document)?;
    for (what, trend, most) in [
        ("memory", memory, MEMORY_GROWTH),
        ("open files", files, FILES_GROWTH),
    ] {
        let most_percent = most * 100.0;
        ensure!(
            trend.growth() <= most,
            "{what} grew: {trend}; the limit is {most_percent:.0} %"
        );
    }
    Ok(())
}
