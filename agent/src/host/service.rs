//! Controls this host's systemd units. State is read from properties, never from the text of `systemctl status`.

use super::files;
use super::tool::Tool;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Slightly longer than systemd's own 90 s timeout for a start or stop, so that systemd's error is the one reported.
const UNIT_TIMEOUT: Duration = Duration::from_secs(100);

pub fn unit_file(paths: &Paths, unit: &str) -> PathBuf {
    paths.at("/etc/systemd/system").join(unit)
}

/// Writes one of quorate's own units, and has systemd read it.
pub async fn install(paths: &Paths, unit: &str, text: &str) -> Result<(), Problem> {
    install_at(&unit_file(paths, unit), unit, text).await
}

/// Like [`install`], for a file elsewhere, such as a drop-in. It also reloads if an earlier run was interrupted after it wrote the file.
pub async fn install_at(file: &Path, unit: &str, text: &str) -> Result<(), Problem> {
    let wrote = files::write_if_changed(file, text.as_bytes(), 0o644)?;
    match wrote || property(unit, "NeedDaemonReload").await? == "yes" {
        true => daemon_reload().await,
        false => Ok(()),
    }
}

/// Stops and deletes one of quorate's own units.
pub async fn uninstall(paths: &Paths, unit: &str) -> Result<(), Problem> {
    stop_and_disable(unit).await?;
    files::remove(&unit_file(paths, unit))?;
    daemon_reload().await
}

pub async fn daemon_reload() -> Result<(), Problem> {
    systemctl(&["daemon-reload"]).await
}

/// Checks the state first, because enabling a unit that also has an init script takes a second or more.
pub async fn enable(unit: &str) -> Result<(), Problem> {
    if is_enabled(unit).await? {
        return Ok(());
    }
    systemctl(&["enable", unit]).await
}

pub async fn disable(unit: &str) -> Result<(), Problem> {
    systemctl(&["disable", unit]).await
}

pub async fn start(unit: &str) -> Result<(), Problem> {
    systemctl(&["start", unit]).await
}

/// Queues the start without waiting. Use it for units that become ready only after their peers have joined.
pub async fn start_no_wait(unit: &str) -> Result<(), Problem> {
    systemctl(&["start", "--no-block", unit]).await
}

pub async fn restart(unit: &str) -> Result<(), Problem> {
    systemctl(&["restart", unit]).await
}

pub async fn reload(unit: &str) -> Result<(), Problem> {
    systemctl(&["reload", unit]).await
}

/// Succeeds if the unit does not exist.
pub async fn stop(unit: &str) -> Result<(), Problem> {
    if property(unit, "LoadState").await? == "not-found" {
        return Ok(());
    }
    systemctl(&["stop", unit]).await
}

/// Kills the unit as a crash would, then stops it, because systemd would otherwise restart it within a second.
pub async fn kill(unit: &str) -> Result<(), Problem> {
    // The exit code is ignored, because the unit may not be running.
    Tool::new("systemctl")
        .args(["kill", "--signal=SIGKILL", unit])
        .run()
        .await?;
    stop(unit).await
}

pub async fn reset_failed(unit: &str) -> Result<(), Problem> {
    Tool::new("systemctl")
        .args(["reset-failed", unit])
        .run()
        .await?;
    Ok(())
}

/// Enables and starts a unit, even one that has failed too often.
pub async fn bring_up(unit: &str) -> Result<(), Problem> {
    enable(unit).await?;
    reset_failed(unit).await?;
    start(unit).await
}

pub async fn is_active(unit: &str) -> Result<bool, Problem> {
    Ok(active_state(unit).await? == "active")
}

pub async fn is_enabled(unit: &str) -> Result<bool, Problem> {
    Ok(property(unit, "UnitFileState").await? == "enabled")
}

/// Returns "active", "inactive", "activating", "failed" and so on.
pub async fn active_state(unit: &str) -> Result<String, Problem> {
    property(unit, "ActiveState").await
}

pub async fn property(unit: &str, name: &str) -> Result<String, Problem> {
    let output = Tool::new("systemctl")
        .args(["show", "--value", "--property", name, "--", unit])
        .ok()
        .await?;
    Ok(output.stdout.trim().to_owned())
}

/// They last until the unit ends.
pub async fn set_properties(unit: &str, properties: &[&str]) -> Result<(), Problem> {
    systemctl(&[&["set-property", "--runtime", unit], properties].concat()).await
}

async fn systemctl(arguments: &[&str]) -> Result<(), Problem> {
    Tool::new("systemctl")
        .args(arguments.iter().copied())
        .timeout(UNIT_TIMEOUT)
        .ok()
        .await
        .map(|_| ())
}

/// Stops the unit and keeps it from starting at boot.
pub async fn stop_and_disable(unit: &str) -> Result<(), Problem> {
    stop(unit).await?;
    if property(unit, "LoadState").await? == "loaded" {
        disable(unit).await?;
    }
    Ok(())
}

/// The time since the unit last became active. `None` if it never has.
pub async fn uptime(unit: &str) -> Result<Option<Duration>, Problem> {
    let since = property(unit, "ActiveEnterTimestampMonotonic").await?;
    Ok(age(&since, now()?))
}

/// `since` is in microseconds since the boot.
fn age(since: &str, now: Duration) -> Option<Duration> {
    let since = since.parse().ok().filter(|since| *since > 0)?;
    Some(now.saturating_sub(Duration::from_micros(since)))
}

fn now() -> Result<Duration, Problem> {
    nix::time::clock_gettime(nix::time::ClockId::CLOCK_MONOTONIC)
        .map(Duration::from)
        .map_err(|error| Problem::new(Code::Clock, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_how_long_a_unit_has_run() {
        let now = Duration::from_secs(10);
        for (since, expected) in [
            ("4000000", Some(6)),
            ("11000000", Some(0)),
            ("0", None),
            ("", None),
        ] {
            assert_eq!(
                age(since, now),
                expected.map(Duration::from_secs),
                "{since}"
            );
        }
    }
}
