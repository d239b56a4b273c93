//! Takes snapshots and runs `quorate recover`, for which the operator must type a confirmation.

use crate::support::fleets::{CLUSTER, SOON, sh};
use crate::support::nodes::NOTICED;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::kubectl;
use serde_json::Value;
use std::time::Duration;

/// Stopping, copying, forcing a new cluster and rejoining take minutes with real control planes.
const RECOVER: Duration = Duration::from_secs(540);

/// Runs `quorate recover` in a terminal and types `answer` at the prompt.
pub fn recover_with_answer(fleet: &Fleet, words: &str, answer: &str) -> Result<Output> {
    let command = format!("quorate recover --cluster {CLUSTER} {words} --progress plain");
    let script = format!("echo {answer} | script --quiet --return --command '{command}' /dev/null");
    let line = ["env", "TERM=xterm", "sh", "-c", script.as_str()];
    fleet.coordinator.run_within(RECOVER, line)
}

pub fn recover(fleet: &Fleet, words: &str) -> Result<String> {
    let output = recover_with_answer(fleet, words, CLUSTER)?;
    fleet.ensure_success("recover", &output)?;
    Ok(output.stdout)
}

/// Waits until a dry run of the recovery succeeds, which needs the dead nodes to be detected. Returns its output.
pub fn recovery_plan(fleet: &Fleet, words: &[&str]) -> Result<String> {
    let mut command = vec!["recover", "--cluster", CLUSTER, "--dry-run"];
    command.extend(words);
    eventually(NOTICED, "the recovery not to be refused", || {
        let output = fleet.quorate_output(&command, SOON)?;
        ensure!(output.success(), "{}{}", output.stdout, output.stderr);
        Ok(Some(output.stdout))
    })
}

/// Retries kubectl, because the API server may have just restarted.
pub fn kubectl_retried(host: &Host, words: &[&str]) -> Result<String> {
    eventually(SOON, &format!("kubectl {words:?}"), || {
        kubectl(host, words).map(Some)
    })
}

pub fn has_config_map(host: &Host, map: &str) -> Result<bool> {
    let all = kubectl_retried(host, &["get", "configmaps", "-o", "name"])?;
    Ok(all.lines().any(|line| line == format!("configmap/{map}")))
}

/// Takes a snapshot, and returns its ID and one of these nodes that stores it.
pub fn snapshot_on(fleet: &Fleet, nodes: &[&str]) -> Result<(String, String)> {
    let stored = || {
        let list = fleet.json(&["snapshot", "list", "--cluster", CLUSTER])?;
        let lines = list["snapshots"].as_array().context("no snapshots")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let pair = |line: &Value| (text(&line["snapshot"]["id"]), text(&line["node"]));
        anyhow::Ok(lines.iter().map(pair).collect::<Vec<_>>())
    };
    let before = stored()?;
    fleet.quorate(&["snapshot", "create", "--cluster", CLUSTER])?;
    eventually(SOON, "the new snapshot to be listed", || {
        let wanted = |it: &(String, String)| !before.contains(it) && nodes.contains(&it.1.as_str());
        Ok(stored()?.into_iter().find(wanted))
    })
}

/// Restores a new snapshot from one of these members. A ConfigMap from before it is there afterwards, and one from after it is not.
pub fn restore_new_snapshot(fleet: &Fleet, control_plane: &str, members: &[&str]) -> Result<()> {
    let host = fleet.node(control_plane)?;
    kubectl_retried(host, &["create", "configmap", "before"])?;
    let (id, holder) = snapshot_on(fleet, members)?;
    kubectl_retried(host, &["create", "configmap", "after"])?;
    let plan = recovery_plan(fleet, &["--snapshot", &id, "--from-member", &holder])?;
    ensure!(plan.contains("has quorum"), "{plan}");
    let words = format!("--snapshot {id} --from-member {holder}");
    let source = fleet.node(&holder)?;
    // They belong to the magic number of the database, so they differ.
    let swap_two_bytes = || {
        sh(
            source,
            &format!(
                "f=$(ls /var/lib/quorate-agent/snapshots/*/{id}.db); dd if=$f of=$f bs=2 skip=8 seek=8 count=1 conv=swab,notrunc"
            ),
        )
    };
    swap_two_bytes()?;
    let refused = recover_with_answer(fleet, &words, CLUSTER);
    swap_two_bytes()?;
    let refused = refused?.printed();
    ensure!(
        refused.contains("has not started") && refused.contains("checksum"),
        "{refused}"
    );
    ensure!(has_config_map(host, "after")?);
    recover(fleet, &words)?;
    ensure!(
        has_config_map(host, "before")?,
        "the snapshot's data is missing"
    );
    ensure!(
        !has_config_map(host, "after")?,
        "a later write survived the restore"
    );
    Ok(())
}
