//! Kills a daemon at its writes, by having strace inject SIGKILL at the n-th system call.
//!
//! At a sync, the data is in the file but not yet acknowledged. At `pwrite64` it is missing or partial. A daemon that
//! was killed at every write would make no progress, so it is killed at one in [`KILL_INTERVAL`], and that many cases each start
//! at a different write.

use super::outage::{Cleanup, kill};
use crate::lab::{Host, Lab, eventually};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

const TOOL: &str = "/usr/bin/strace";
const WRAPPER: &str = "/usr/local/sbin/struck";
/// The writes between two kills, enough for steps that keep state in memory across writes.
pub const KILL_INTERVAL: usize = 8;
/// A fixed script that takes its parameters as arguments. `when` counts calls per thread; one thread writes, and its
/// first call is part of startup. Later runs last longer, so that a step with more writes also finishes.
const SCRIPT: &str = r#"#!/bin/sh
call=$1
first=$2
life=$3
shift 3
lives=$(cat "$STATE_DIRECTORY/struck" 2>/dev/null || echo 0)
echo $((lives + 1)) > "$STATE_DIRECTORY/struck"
when=$((1 + (lives ? life * (1 + lives / life) : first)))
exec strace -D -f -q -o /dev/null -e "trace=$call" -e "inject=$call:signal=KILL:when=$when" "$@"
"#;
const BACK: Duration = Duration::from_secs(30);

/// Restarts the unit under strace. The first kill is at call number `first`.
pub fn begin(
    lab: &Lab,
    host: &Host,
    unit: &'static str,
    call: &str,
    first: usize,
) -> Result<Cleanup> {
    if !host.run(["test", "-e", TOOL])?.success() {
        host.install_folder(&lab.debs(&["strace"])?)?;
    }
    host.write(WRAPPER, SCRIPT, 0o755)?;
    let file = format!("/run/systemd/system/{unit}.d/struck.conf");
    let command = host.unit_property(unit, "ExecStart")?;
    let folder = host.unit_property(unit, "StateDirectory")?;
    let count = format!("/var/lib/{folder}/struck");
    let command = argv(&command).with_context(|| format!("{unit}: {command}"))?;
    // The unit's syscall filter blocks ptrace. strace exits by itself, so systemd need not wait for it. The last
    // stop uses SIGKILL, because agents reconnect slowly after an orderly shutdown.
    let text = format!(
        "[Service]\nExecStart=\nExecStart={WRAPPER} {call} {first} {KILL_INTERVAL} {command}\nSystemCallFilter=\nKillMode=process\nKillSignal=SIGKILL\n"
    );
    host.ok(["rm", "-f", &count])?;
    host.write(&file, text, 0o644)?;
    host.ok(["systemctl", "daemon-reload"])?;
    kill(host, unit)?;
    let host = host.clone();
    Ok(Cleanup::lasting(move |testbed| {
        let lives = host.ok(["cat", &count])?;
        host.ok(["systemctl", "stop", unit])?;
        host.ok(["rm", "-f", &file, &count])?;
        host.ok(["systemctl", "daemon-reload"])?;
        host.ok(["systemctl", "start", unit])?;
        if host.name() == testbed.fleet.coordinator.name() {
            eventually(BACK, "the coordinator to be back", || {
                testbed.fleet.quorate(&["nodes"]).map(Some)
            })?;
        } else {
            testbed.fleet.wait_none_lost()?;
        }
        let deaths = lives.trim().parse::<usize>()?.saturating_sub(1);
        ensure!(deaths > 0, "the daemon was never killed");
        Ok(format!("deaths: {deaths}"))
    }))
}

/// Extracts the command from systemd's `{ path=/usr/bin/x ; argv[]=/usr/bin/x run ; ignore_errors=no ; ...`.
fn argv(shown: &str) -> Option<&str> {
    let (_, rest) = shown.split_once("argv[]=")?;
    Some(rest.split_once(" ;")?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_of_a_unit() {
        let shown = "{ path=/usr/bin/quorate ; argv[]=/usr/bin/quorate serve ; ignore_errors=no ; start_time=[n/a] }";
        assert_eq!(argv(shown), Some("/usr/bin/quorate serve"));
        assert_eq!(argv(""), None);
    }
}
