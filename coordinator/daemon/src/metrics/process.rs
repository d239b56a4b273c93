//! Process metrics, under the standard names of the Prometheus client libraries.

use nix::unistd::{SysconfVar, sysconf};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

/// Omits the values that cannot be read.
pub fn register(registry: &mut Registry) {
    if let Some(resident) = resident() {
        registry.register(
            "process_resident_memory_bytes",
            "Resident memory size in bytes",
            ConstGauge::new(resident),
        );
    }
    if let Some(seconds) = cpu() {
        registry.register(
            "process_cpu_seconds",
            "Total user and system CPU time spent in seconds",
            ConstCounter::new(seconds),
        );
    }
    if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
        // One descriptor is the directory being read.
        let open = files.count().saturating_sub(1) as u64;
        registry.register(
            "process_open_fds",
            "Number of open file descriptors",
            ConstGauge::new(open),
        );
    }
}

fn resident() -> Option<u64> {
    let pages = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = pages.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * number(SysconfVar::PAGE_SIZE)?)
}

/// The command name in `/proc/self/stat` may contain any character, and ends at the last parenthesis.
fn cpu() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some((ticks(11)? + ticks(12)?) as f64 / number(SysconfVar::CLK_TCK)? as f64)
}

fn number(variable: SysconfVar) -> Option<u64> {
    u64::try_from(sysconf(variable).ok()??).ok()
}
