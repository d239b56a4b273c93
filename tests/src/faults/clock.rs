//! Shifts one host's time of day by hours or years, for all its services except Go programs.

use super::outage::OUTAGE;
use crate::lab::{Host, machine};
use anyhow::{Result, ensure};
use std::fmt;
use std::process::Command;
use std::thread::sleep;

const SOURCE: &str = include_str!("clock.c");
const LIBRARY: &str = "/usr/local/lib/lab-clock.so";
/// The shift in seconds, as an eight-byte integer. It is mapped into memory, so a write in place takes effect
/// immediately.
const SHIFT: &str = "/etc/lab-clock";

const HOUR: i64 = 3600;
/// Longer than the validity of a one-year certificate.
const YEAR: i64 = 400 * 24 * HOUR;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shift {
    HoursAhead,
    HoursBehind,
    YearAhead,
    YearBehind,
}

impl Shift {
    fn seconds(self) -> i64 {
        match self {
            Shift::HoursAhead => 2 * HOUR,
            Shift::HoursBehind => -2 * HOUR,
            Shift::YearAhead => YEAR,
            Shift::YearBehind => -YEAR,
        }
    }
}

impl fmt::Display for Shift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Shift::HoursAhead => "+2 h",
            Shift::HoursBehind => "-2 h",
            Shift::YearAhead => "+400 d",
            Shift::YearBehind => "-400 d",
        })
    }
}

/// Preloads the clock library, with no shift, into `unit` (which is restarted) and all services started later.
pub fn install(host: &Host, unit: &str) -> Result<()> {
    if !is_preloaded(host, unit)? {
        host.write(SHIFT, 0_i64.to_le_bytes(), 0o644)?;
        host.write(LIBRARY, compile()?, 0o755)?;
        let preload = format!("LD_PRELOAD={LIBRARY}");
        host.ok(["systemctl", "set-environment", &preload])?;
        host.ok(["systemctl", "restart", unit])?;
    }
    ensure!(
        is_preloaded(host, unit)?,
        "{host}: {unit} runs without {LIBRARY}"
    );
    Ok(())
}

fn compile() -> Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    let library = folder.path().join("library.so");
    let mut gcc = Command::new("gcc");
    gcc.args(["-shared", "-fPIC", "-O2", "-x", "c", "-", "-o"]);
    machine::finish(gcc.arg(&library), SOURCE.as_bytes())?;
    Ok(std::fs::read(library)?)
}

fn is_preloaded(host: &Host, unit: &str) -> Result<bool> {
    let pid = host.unit_property(unit, "MainPID")?;
    let maps = host.run(["cat", &format!("/proc/{pid}/maps")])?;
    Ok(maps.stdout.contains(LIBRARY))
}

/// Shifts the clock temporarily, as if NTP then corrected it. While its clock is behind, a coordinator rejects newer
/// certificates.
pub fn wrong(host: &Host, shift: Shift) -> Result<()> {
    set(host, shift.seconds())?;
    sleep(OUTAGE);
    set(host, 0)
}

fn set(host: &Host, seconds: i64) -> Result<()> {
    let to = format!("of={SHIFT}");
    let words = ["dd", &to, "conv=notrunc", "status=none"];
    host.ok_with(words, &seconds.to_le_bytes()).map(drop)
}
