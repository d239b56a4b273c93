//! Runs and inspects endpoint rotations through the command line.

use super::Fleet;
use super::load::Target;
use crate::lab::{Output, eventually};
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::time::{Duration, Instant};

/// The limit for one stage on two cores, which restarts kubelets one at a time.
const STAGE: Duration = Duration::from_secs(240);
/// The limit for a command that starts an operation, including probes of an unresponsive load balancer.
const COMMAND: Duration = Duration::from_secs(90);
/// The exit code of a command that a safety rule refuses.
const REFUSED: i32 = 5;
/// A soak longer than any test, so that only `endpoint drop` ends it.
pub const HELD: &str = "30m";
pub const STAGES: [&str; 5] = ["accept", "switch", "soak", "drop", "retire"];

/// The output of `endpoint show`. Exit code 3, for a stale reference, is accepted.
pub fn show(fleet: &Fleet, cluster: &str) -> Result<Value> {
    fleet.report(&["endpoint", "show", cluster])
}

/// Starts a rotation, and returns the operation's ID.
pub fn begin(fleet: &Fleet, cluster: &str, to: &Target, soak: &str) -> Result<String> {
    begun(fleet, request_rotation(fleet, cluster, to, soak, &[])?)
}

/// Starts a rotation to an external load balancer.
pub fn begin_external(fleet: &Fleet, cluster: &str, to: &Target, soak: &str) -> Result<String> {
    let output = request_rotation(fleet, cluster, to, soak, &["--external"])?;
    begun(fleet, output)
}

/// Requests a rotation that a safety rule must refuse, and returns the output.
pub fn refused_external(fleet: &Fleet, cluster: &str, to: &Target) -> Result<String> {
    let output = request_rotation(fleet, cluster, to, HELD, &["--external"])?;
    let printed = output.printed();
    ensure!(
        output.status == REFUSED,
        "endpoint rotate to {to} ended with {}, not {REFUSED}: {printed}",
        output.status
    );
    Ok(printed)
}

fn request_rotation(
    fleet: &Fleet,
    cluster: &str,
    to: &Target,
    soak: &str,
    more: &[&str],
) -> Result<Output> {
    let to = to.to_string();
    let mut words = vec!["endpoint", "rotate", "--cluster", cluster, &to];
    words.extend(["--soak", soak, "--yes", "--no-wait"]);
    words.extend(more);
    fleet.quorate_output(&words, COMMAND)
}

fn begun(fleet: &Fleet, output: Output) -> Result<String> {
    let what = format!("endpoint rotate ended with {}", output.status);
    output.or_fail(&what)?;
    fleet.newest_operation()
}

/// Runs an `endpoint` subcommand such as `rollback` or `drop`. It waits for the operation unless `words` has
/// `--no-wait`.
pub fn change(fleet: &Fleet, cluster: &str, words: &[&str]) -> Result<()> {
    let mut command = vec!["endpoint"];
    command.extend(words);
    command.extend(["--cluster", cluster, "--yes"]);
    fleet.succeeds(&command, STAGE).map(drop)
}

/// Waits until the operation succeeds.
pub fn finish(fleet: &Fleet, operation: &str) -> Result<()> {
    fleet.wait_operation(operation, STAGE)
}

/// Waits until the rotation is in this stage or a later one, and returns the stage.
pub fn reached(fleet: &Fleet, cluster: &str, stage: &str) -> Result<String> {
    let wanted = rank(stage)?;
    let begun = Instant::now();
    let seen = eventually(STAGE, &format!("the stage {stage}"), || {
        let shown = show(fleet, cluster)?;
        let Some(now) = shown["rotation"]["stage"].as_str() else {
            bail!("no rotation is in progress");
        };
        Ok((rank(now)? >= wanted).then(|| now.to_owned()))
    });
    let seen = seen.with_context(|| fleet.journals())?;
    println!(
        "stage {seen} (wanted {stage}) after {:.1} s",
        begun.elapsed().as_secs_f64()
    );
    Ok(seen)
}

/// Waits until a rollback has finished (false) or is in its soak stage (true).
pub fn rolled_back_or_soaks(fleet: &Fleet, cluster: &str) -> Result<bool> {
    let seen = eventually(STAGE, "the rollback", || {
        let rotation = show(fleet, cluster)?["rotation"].take();
        if rotation.is_null() {
            return Ok(Some(false));
        }
        let soaks = rotation["rolling_back"] == true && rotation["stage"] == "soak";
        ensure!(soaks, "{rotation}");
        Ok(Some(true))
    });
    seen.with_context(|| fleet.journals())
}

fn rank(stage: &str) -> Result<usize> {
    let at = STAGES.iter().position(|one| *one == stage);
    at.with_context(|| format!("no stage {stage:?}"))
}

/// Checks that no rotation is in progress, every managed reference points to this endpoint, and every member has the
/// SANs that it needs.
pub fn is_converged(shown: &Value, endpoint: &Target) -> Result<()> {
    ensure!(
        shown["rotation"].is_null(),
        "a rotation is in progress: {shown:#}"
    );
    let host = &shown["endpoint"]["host"];
    let port = &shown["endpoint"]["port"];
    ensure!(
        *host == endpoint.host && *port == endpoint.port,
        "the endpoint is {host}:{port}, not {endpoint}"
    );
    let references = shown["carriers"].as_array().context("no carriers")?;
    let odd: Vec<&Value> = references
        .iter()
        // quorate does not manage references in the state "outside".
        .filter(|one| {
            !["in-line", "local", "outside"]
                .iter()
                .any(|state| one["state"] == *state)
        })
        .collect();
    ensure!(odd.is_empty(), "stale endpoint references: {odd:?}");
    let members = shown["members"].as_array().context("no members")?;
    ensure!(!members.is_empty(), "no members: {shown:#}");
    for member in members {
        let none_missing = member["missing"].as_array().is_none_or(Vec::is_empty);
        ensure!(
            member["known"] == true && none_missing,
            "unknown or missing SANs: {member}"
        );
    }
    Ok(())
}

/// Waits until [`is_converged`] passes. Agents report every few seconds.
pub fn wait_converged(fleet: &Fleet, cluster: &str, endpoint: &Target) -> Result<()> {
    eventually(
        Duration::from_secs(60),
        "all endpoint references to be current",
        || is_converged(&show(fleet, cluster)?, endpoint).map(Some),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn shown() -> Value {
        json!({
            "endpoint": {"host": "10.77.0.20", "port": 2379},
            "rotation": null,
            "carriers": [
                {"node": "n1", "place": "p", "value": "v", "state": "in-line"},
                {"node": "", "place": "p", "value": "v", "state": "outside"},
            ],
            "members": [{"node": "n1", "names": ["a"], "missing": [], "known": true}],
        })
    }

    #[test]
    fn each_kind_of_mismatch_is_detected() {
        let target = Target {
            host: "10.77.0.20".into(),
            port: 2379,
            at: [10, 77, 0, 20].into(),
        };
        is_converged(&shown(), &target).unwrap();
        for (pointer, value) in [
            ("/endpoint/port", json!(2380)),
            ("/endpoint/host", json!("10.77.0.21")),
            ("/rotation", json!({"stage": "drop"})),
            ("/carriers/0/state", json!("stray")),
            ("/carriers/0/state", json!("unknown")),
            ("/members", json!([])),
            ("/members/0/known", json!(false)),
            ("/members/0/missing", json!(["b"])),
        ] {
            let mut shown = shown();
            *shown.pointer_mut(pointer).unwrap() = value;
            assert!(is_converged(&shown, &target).is_err(), "{pointer}");
        }
    }
}
