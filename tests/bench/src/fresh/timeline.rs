//! The profile of a run: when each event happens, how long the cores have worked and waited for the disk by then, and which programs used them.

use crate::loadgen::cpu_ticks;
use crate::pairs::Figures;
use crate::seconds;
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::fs;
use std::time::Instant;

const TICKS_PER_SECOND: f64 = 100.0;

pub struct Timeline {
    begun: Instant,
    cores_before: (f64, f64),
    programs_before: BTreeMap<String, f64>,
}

impl Timeline {
    pub fn begin() -> Result<Self> {
        Ok(Timeline {
            programs_before: cpu_by_program()?,
            cores_before: cpu_and_iowait((0.0, 0.0))?,
            begun: Instant::now(),
        })
    }

    pub fn seconds(&self) -> f64 {
        seconds(self.begun.elapsed())
    }

    pub fn note(&self, what: &str) -> Result<()> {
        let (time, (cpu, iowait)) = (self.seconds(), cpu_and_iowait(self.cores_before)?);
        println!("{time:5.1} s  CPU {cpu:5.1}  iowait {iowait:4.1}  {what}");
        Ok(())
    }

    pub fn end(self) -> Result<Figures> {
        let (time, (cpu, iowait)) = (self.seconds(), cpu_and_iowait(self.cores_before)?);
        let mut programs = cpu_by_program()?;
        programs.retain(|name, used| {
            *used -= self.programs_before.get(name).unwrap_or(&0.0);
            *used >= 0.5
        });
        println!("CPU seconds of the processes that still run: {programs:.1?}");
        Ok(Figures::from([
            ("seconds", time),
            ("cpu_seconds", cpu),
            ("iowait_seconds", iowait),
        ]))
    }
}

/// The seconds of all cores since an earlier result.
fn cpu_and_iowait(before: (f64, f64)) -> Result<(f64, f64)> {
    let stat = fs::read_to_string("/proc/stat")?;
    let words = stat.split_whitespace().skip(1);
    let ticks = Vec::from_iter(words.map_while(|word| word.parse::<f64>().ok()));
    let [user, nice, system, _idle, iowait, irq, softirq] =
        ticks.first_chunk().context("cannot read /proc/stat")?;
    let cpu = (user + nice + system + irq + softirq) / TICKS_PER_SECOND;
    Ok((cpu - before.0, iowait / TICKS_PER_SECOND - before.1))
}

fn cpu_by_program() -> Result<BTreeMap<String, f64>> {
    let mut programs = BTreeMap::<String, f64>::new();
    // Links such as /proc/self would count this process again.
    for entry in fs::read_dir("/proc")?
        .flatten()
        .filter(|entry| !entry.path().is_symlink())
    {
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        if let (Some(name), Ok(ticks)) = (stat.split(['(', ')', '/']).nth(1), cpu_ticks(&stat)) {
            *programs.entry(name.to_owned()).or_default() += ticks as f64 / TICKS_PER_SECOND;
        }
    }
    Ok(programs)
}
