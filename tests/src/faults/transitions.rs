//! A daemon that dies at each of its writes: strace kills it as it enters a system call, of which the kernel tells the number exactly.
//!
//! At `fsync` the write is in the file, and nobody has been told of it; in `pwrite64` it is not, or half of it. Each life of the daemon
//! ends at another one, as its first ones belong to its start; between two deaths there are from none to some that it survives, and more
//! where it dies at one in so many only.

use super::scene::Scene;
use super::strike::{After, kill};
use crate::lab::{Host, eventually};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

const TOOL: &str = "/usr/bin/strace";
const WRAPPER: &str = "/usr/local/sbin/struck";
/// Fixed: what varies comes as arguments. `when` counts each thread's calls, and one thread writes. A start has some of its own, so
/// that not every life comes far.
const SCRIPT: &str = r#"#!/bin/sh
call=$1
every=$2
shift 2
lives=$(cat "$STATE_DIRECTORY/struck" 2>/dev/null || echo 0)
echo $((lives + 1)) > "$STATE_DIRECTORY/struck"
exec strace -D -f -q -o /dev/null -e "trace=$call" -e "inject=$call:signal=KILL:when=$((lives % 12 * every + 2))" "$@"
"#;
const BACK: Duration = Duration::from_secs(30);
/// Fewer would say that the operation was over before it was struck.
const DEATHS: usize = 3;

pub struct Struck;

impl Struck {
    pub fn install(scene: &Scene, host: &Host) -> Result<()> {
        if !host.run(["test", "-e", TOOL])?.success() {
            host.install_debs(&scene.tools()?)?;
        }
        host.write(WRAPPER, SCRIPT, 0o755)
    }

    /// From its next start on, which is now. Each life lasts for so many calls more than the one before.
    pub fn begin(host: &Host, unit: &'static str, call: &str, every: usize) -> Result<After> {
        let file = format!("/run/systemd/system/{unit}.d/struck.conf");
        let command = host.ok(["systemctl", "show", "--property=ExecStart", "--value", unit])?;
        let folder = host.ok([
            "systemctl",
            "show",
            "--property=StateDirectory",
            "--value",
            unit,
        ])?;
        let count = format!("/var/lib/{}/struck", folder.trim());
        let command = argv(&command).with_context(|| format!("{unit}: {command}"))?;
        // Its own filter has no ptrace; strace, which ends by itself, is not to be waited for; and after an orderly end of its last life
        // agents would take their time to come back.
        let text = format!(
            "[Service]\nExecStart=\nExecStart={WRAPPER} {call} {every} {command}\nSystemCallFilter=\nKillMode=process\nKillSignal=SIGKILL\n"
        );
        host.ok(["rm", "-f", &count])?;
        host.write(&file, text, 0o644)?;
        host.ok(["systemctl", "daemon-reload"])?;
        kill(host, unit)?;
        let host = host.clone();
        Ok(After::lasting(move |scene| {
            let lives = host.ok(["cat", &count])?;
            host.ok(["systemctl", "stop", unit])?;
            host.ok(["rm", "-f", &file, &count])?;
            host.ok(["systemctl", "daemon-reload"])?;
            host.ok(["systemctl", "start", unit])?;
            if host.name() == scene.fleet.coordinator.name() {
                eventually(BACK, "the coordinator to be back", || {
                    scene.fleet.quorate(&["nodes"]).map(Some)
                })?;
            } else {
                scene.fleet.wait_none_lost()?;
            }
            let deaths = lives.trim().parse::<usize>()?;
            ensure!(deaths >= DEATHS, "it died {deaths} times only");
            Ok(format!("it died {deaths} times"))
        }))
    }
}

/// Of what systemd shows: `{ path=/usr/bin/x ; argv[]=/usr/bin/x run ; ignore_errors=no ; ...`.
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
