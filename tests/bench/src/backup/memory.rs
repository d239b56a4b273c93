//! The peak memory of the processes of a program on a host.

use crate::loadgen::usage::kib_of;
use anyhow::{Context, Result};
use quorate_tests::lab::{Background, Host};

const SAMPLE: &str = r#"while sleep 0.2; do
    for pid in $(pgrep -f "$PATTERN"); do grep -sE '^(VmHWM|RssAnon):' "/proc/$pid/status"; done
done"#;

/// It stops when this is dropped.
pub struct Watch(Background);

impl Watch {
    /// `pattern` matches the command line.
    pub fn start(host: &Host, pattern: &str) -> Result<Self> {
        let variable = format!("PATTERN={pattern}");
        host.spawn(["env", &variable, "sh", "-c", SAMPLE])
            .map(Watch)
    }

    /// `key` starts a line of a process's status.
    pub fn peak_mib(&self, key: &str) -> Result<f64> {
        let samples = self.0.printed()?;
        let sizes = samples.lines().filter_map(|line| kib_of(line, key).ok());
        let peak = sizes.max().context("the process was not seen")?;
        Ok(peak as f64 / 1024.0)
    }
}
