//! Shifts the time of day for quorate on one host.

use crate::lab::{Host, machine};
use anyhow::{Result, ensure};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

const SOURCE: &str = include_str!("clock.c");
pub const LIBRARY: &str = "/usr/local/lib/lab-clock.so";
/// The shift in seconds, as an eight-byte integer. It is mapped into memory, so a write in place takes effect
/// immediately.
const SHIFT: &str = "/etc/lab-clock";

/// Shifts the clock for a time, as if NTP then corrected it. The agent and the coordinator restart to load the library. Services that
/// start meanwhile get it too, but Go programs ignore it.
pub fn shift(host: &Host, seconds: i64, time: Duration) -> Result<()> {
    shift_during(host, seconds, || {
        sleep(time);
        Ok(())
    })
}

/// The same, for as long as `work` takes. A command sees the shift if it has [`LIBRARY`] in `LD_PRELOAD`.
pub fn shift_during(host: &Host, seconds: i64, work: impl FnOnce() -> Result<()>) -> Result<()> {
    host.write(SHIFT, 0_i64.to_le_bytes(), 0o644)?;
    host.write(LIBRARY, compile()?, 0o755)?;
    let preload = format!("LD_PRELOAD={LIBRARY}");
    host.ok(["systemctl", "set-environment", &preload])?;
    host.ok(["systemctl", "restart", "quorate-agent"])?;
    // Not every host has one.
    host.run(["systemctl", "try-restart", "quorate-coordinator"])?;
    set(host, seconds)?;
    let worked = work();
    set(host, 0)?;
    host.ok(["systemctl", "unset-environment", "LD_PRELOAD"])?;
    let pid = host.unit_property("quorate-agent", "MainPID")?;
    let maps = host.read_text(&format!("/proc/{pid}/maps"))?;
    ensure!(maps.contains(LIBRARY), "{host}: the agent lacks {LIBRARY}");
    worked
}

fn compile() -> Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    let library = folder.path().join("library.so");
    let mut gcc = Command::new("gcc");
    gcc.args(["-shared", "-fPIC", "-O2", "-x", "c", "-", "-o"]);
    machine::finish(gcc.arg(&library), SOURCE.as_bytes())?;
    Ok(std::fs::read(library)?)
}

fn set(host: &Host, seconds: i64) -> Result<()> {
    let to = format!("of={SHIFT}");
    let words = ["dd", &to, "conv=notrunc", "status=none"];
    host.ok_with(words, &seconds.to_le_bytes()).map(drop)
}
