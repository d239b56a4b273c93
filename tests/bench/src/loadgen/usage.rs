//! The resource usage of a process, as the kernel counts it.

use anyhow::{Context, Result};
use nix::unistd::{SysconfVar, sysconf};
use std::path::PathBuf;
use std::time::Duration;

const KIB: u64 = 1024;

#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// CPU time since the process started.
    pub cpu: Duration,
    /// Resident bytes.
    pub resident: u64,
    /// Open files, including sockets.
    pub files: usize,
}

impl Usage {
    pub fn of(process: u32) -> Result<Self> {
        let process = PathBuf::from(format!("/proc/{process}"));
        let stat = std::fs::read_to_string(process.join("stat"))?;
        let status = std::fs::read_to_string(process.join("status"))?;
        let ticks = sysconf(SysconfVar::CLK_TCK)?.context("no clock ticks")?;
        let seconds = cpu_ticks(&stat)? as f64 / ticks as f64;
        Ok(Usage {
            cpu: Duration::from_secs_f64(seconds),
            resident: kib_of(&status, "VmRSS:")? * KIB,
            files: std::fs::read_dir(process.join("fd"))?.count(),
        })
    }
}

/// User and system time. The process name before them may contain anything, and ends at the last parenthesis.
pub fn cpu_ticks(stat: &str) -> Result<u64> {
    let (_, rest) = stat.rsplit_once(')').context("no process")?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let field = |at: usize| -> Result<u64> {
        let text = fields.get(at).context("a short stat")?;
        Ok(text.parse()?)
    };
    Ok(field(11)? + field(12)?)
}

pub fn kib_of(status: &str, key: &str) -> Result<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(key));
    let number = line.and_then(|rest| rest.split_whitespace().next());
    Ok(number.with_context(|| format!("no {key}"))?.parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed() {
        let stat = "42 (a) b) S 1 42 42 0 -1 4194560 100 0 0 0 150 50 0 0 20 0 9 0 100 1 1";
        assert_eq!(cpu_ticks(stat).unwrap(), 200);
        assert!(cpu_ticks("42 (x) S 1").is_err());
        let status = "VmPeak:\t  9 kB\nVmHWM:\t  2048 kB\nVmRSS:\t  1024 kB\n";
        assert_eq!(kib_of(status, "VmHWM:").unwrap(), 2048);
        assert!(kib_of(status, "VmSwap:").is_err());
    }
}
