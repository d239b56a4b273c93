//! Today's `-o json` outputs have the fields, values and exit codes of the releases'.

use crate::coordinator::{Coordinator, restore};
use crate::release::{Release, V0_1, V0_2, V0_3, V0_4, V0_5, each, json, name, round_trip};
use anyhow::{Context, Result, bail, ensure};
use quorate_proto::v1;
use quorate_tests::lab::eventually;
use serde_json::{Deserializer, Value};
use std::fs;
use std::time::Duration;

pub const STARTUP: Duration = Duration::from_secs(10);
/// The application of 0.5.0 has the default interval, which is now an hour.
pub const DAILY_BACKUPS: &str = ".backups.every_seconds=86400";

/// The coordinators of 0.3.0 and later ran on a node, and some had a directory for the backups. That of the test has neither.
const OF_THE_MACHINE: [(&str, &str); 9] = [
    ("/availability", "losses"),
    ("/availability", "other_machines"),
    ("/availability", "single_points_of_failure"),
    ("/backups", "problems"),
    ("/clusters/0/availability", "losses"),
    ("/clusters/0/availability", "other_machines"),
    ("/clusters/0/availability", "single_points_of_failure"),
    ("/clusters/0/backups", "newest"),
    ("/clusters/0/backups", "problem"),
];

/// Like [`crate::release::contains`], but messages may be reworded and lists may have more entries. Fields that `changing` names
/// as `PATH` or `PATH=OLD` only have to keep their type.
pub fn resembles(old: &Value, new: &Value, path: &str, changing: &[&str]) -> Result<()> {
    let is_message = |it: &Value| it.as_str().is_some_and(|text| text.contains(' '));
    let may_change = || changing.contains(&path) || changing.contains(&&*format!("{path}={old}"));
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => old.iter().try_for_each(|(key, old)| {
            let path = format!("{path}.{key}");
            let new = new.get(key).with_context(|| format!("{path} is missing"))?;
            resembles(old, new, &path, changing)
        }),
        (Value::Array(old), Value::Array(new)) => {
            old.iter().enumerate().try_for_each(|(at, old)| {
                let compare = |new| resembles(old, new, path, changing);
                match new.iter().any(|new| compare(new).is_ok()) {
                    true => Ok(()),
                    false => compare(new.get(at).unwrap_or(&Value::Null)),
                }
            })
        }
        (Value::String(_), Value::String(_)) | (Value::Number(_), Value::Number(_))
            if is_message(old) || may_change() =>
        {
            Ok(())
        }
        _ if old == new => Ok(()),
        _ => bail!("{path}: {old} became {new}"),
    }
}

/// `chosen` told the command line that the coordinator had applied its filters. The manual never had it.
fn drop_undocumented(output: &mut Value) {
    if let Value::Object(fields) = output {
        fields.remove("chosen");
    }
}

/// 0.5.0 ignored an entrance that it had not tried, although its manual promised a warning. The changelog has the upgrade step.
fn warn_of_untried_entrance(line: &mut Value) {
    let finding = &mut line["finding"];
    let name = finding["name"].as_str().unwrap_or_default();
    if name.starts_with("Entrance-") && finding["problem"]["code"] == "untried" {
        finding["severity"] = "warning".into();
    }
}

/// Runs each "NAME EXIT-CODE COMMAND" of the folder's list, and compares its output with NAME.json.
fn replay(coordinator: &Coordinator, folder: &str, changing: &[&str]) -> Result<()> {
    let folder = coordinator.release.path(folder);
    for line in fs::read_to_string(folder.join("commands"))?.lines() {
        let [name, code, command] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            bail!("cannot parse {line}");
        };
        let mut old = json(&folder.join(format!("{name}.json")))?;
        drop_undocumented(&mut old);
        // Whether a snapshot or a backup is overdue depends on the date.
        if let Some(Value::Array(lines)) = old.get_mut("lines") {
            lines.retain(|line| {
                !matches!(
                    line["finding"]["name"].as_str(),
                    Some("Snapshots" | "Backups")
                )
            });
            lines.iter_mut().for_each(warn_of_untried_entrance);
        }
        if coordinator.release.commit == V0_3 {
            // This was recorded in the half second before the restored coordinator revoked the agents of its former etcd.
            if folder.ends_with("restored") && name == "nodes" {
                old["counts"] = serde_json::json!({"connected": 0, "lost": 3, "revoked": 3});
                for node in old["nodes"].as_array_mut().into_iter().flatten() {
                    let name = node["name"].as_str().unwrap_or_default();
                    node["revoked"] = name.ends_with(".coordinator").into();
                }
            }
        }
        if [V0_3, V0_4, V0_5].contains(&coordinator.release.commit) {
            for (object, field) in OF_THE_MACHINE {
                if let Some(Value::Object(fields)) = old.pointer_mut(object) {
                    fields.remove(field);
                }
            }
        }
        eventually(STARTUP, command, || {
            let (exit, new) = coordinator.json(command)?;
            resembles(&old, &new, "", changing)?;
            ensure!(exit == Some(code.parse()?), "exit code {exit:?}: {new}");
            Ok(Some(()))
        })?;
    }
    Ok(())
}

#[test]
fn the_old_state_gives_the_same_outputs() -> Result<()> {
    each(|release| {
        let coordinator = Coordinator::on_state(release)?;
        let changing = [
            ".epoch",
            ".version",
            ".quorate_version",
            r#".tokens.state="live""#,
            DAILY_BACKUPS,
        ];
        replay(&coordinator, "stored", &changing)?;

        // A plan shows a higher revision if today's code reads the same cluster file differently.
        let records = coordinator.release.backup("final")?.records;
        for (file, key) in [
            ("etcd", "cluster/prod"),
            ("kubeadm", "cluster/kube"),
            ("wiki", "cluster/wiki"),
        ] {
            let Some(record) = records.get(key) else {
                continue;
            };
            let (_, plan) = coordinator.json(&format!("plan -f {file}.yaml"))?;
            ensure!(plan["revision"] == record["revision"], "{plan:#}");
        }
        Ok(())
    })
}

#[test]
fn a_restored_backup_gives_the_same_outputs() -> Result<()> {
    for (commit, backup) in [
        (V0_1, "recovery"),
        (V0_2, "updating"),
        (V0_3, "rotating"),
        (V0_4, "updating"),
        (V0_5, "updating"),
    ] {
        let coordinator = Coordinator::on_backup(Release::unpack(commit)?, backup)?;
        let changing = [".epoch", ".version", ".tokens.state"];
        // The restore ends the operation that was running.
        let ended = [".operations.finished", ".operations.finished_unix_ms"];
        // With the backup of 0.3.0, the restored coordinator starts an operation.
        let begun = [
            ".operations.id",
            ".operations.started",
            ".operations.started_unix_ms",
        ];
        let begun = if commit == V0_3 { &begun[..] } else { &[] };
        replay(
            &coordinator,
            "restored",
            &[&changing[..], &ended, begun].concat(),
        )
        .context(commit)?;

        let (_, expiring) = coordinator.json("certificates --state ends-soon")?;
        let ca = serde_json::json!({"certificates": [
            {"node": "coordinator", "state": "ends-soon", "certificate": {"kind": "ca"}},
        ]});
        resembles(&ca, &expiring, "", &[])?;
    }
    Ok(())
}

#[test]
fn every_backup_is_restored() -> Result<()> {
    each(|release| {
        for backup in release.list("backups")? {
            quorate_setup::backup::check(&backup)?;
            restore(&release, backup, "127.0.0.1:7443")?;
        }
        Ok(())
    })
}

/// Undoes what the command line adds to a message: the schema version, formatted times and the names of enum values.
pub fn undecorate(value: &mut Value) {
    if let Some(list) = value.as_array_mut() {
        list.iter_mut().for_each(undecorate);
    } else if let Some(map) = value.as_object_mut() {
        let times = map.keys().filter_map(|key| key.split_once("_unix"));
        let mut added: Vec<String> = times.map(|(stem, _)| stem.to_owned()).collect();
        added.extend(map.get("unix_ms").map(|_| "time".to_owned()));
        map.retain(|key, it| key != "schema_version" && !(added.contains(key) && it.is_string()));
        for (key, value) in map {
            let name = value.as_str().unwrap_or_default().to_uppercase();
            let number = match key.as_str() {
                "distribution" | "part" => Some(0),
                "severity" => Some(
                    v1::Severity::from_str_name(&format!("SEVERITY_{name}")).map_or(0, i32::from),
                ),
                "kind" => {
                    v1::ArtifactKind::from_str_name(&format!("ARTIFACT_KIND_{name}")).map(i32::from)
                }
                _ => None,
            };
            match number {
                Some(number) => *value = number.into(),
                None => undecorate(value),
            }
        }
    }
}

/// These outputs need connected agents, so they are checked against the messages that the commands print.
#[test]
fn outputs_of_a_live_cluster_fit_the_messages() -> Result<()> {
    each(|release| {
        for file in release.list("live")? {
            let name = name(&file);
            let check = match name.split('-').next().unwrap_or_default() {
                "adopt" => round_trip::<v1::PlanAdoptionResponse>,
                "application" => round_trip::<v1::ApplicationStatus>,
                "backup" => round_trip::<v1::BackUpVolumesResponse>,
                "certificates" => round_trip::<v1::ShowCertificatesResponse>,
                "check" => round_trip::<v1::CheckResponse>,
                "coordinators" => round_trip::<v1::ListCoordinatorsResponse>,
                "drain" | "reboot" | "upgrade" => round_trip::<v1::PlanMaintenanceResponse>,
                "drill" if name == "drill" => round_trip::<v1::Measured>,
                "drill" => round_trip::<v1::PlanDrillResponse>,
                "endpoint" => round_trip::<v1::ShowEndpointResponse>,
                "keys" => round_trip::<v1::PlanKeyRotationResponse>,
                "member" | "remove" | "replace" => round_trip::<v1::PlanRemovalResponse>,
                "nodes" => round_trip::<v1::ListNodesResponse>,
                "plan" => round_trip::<v1::PlanResponse>,
                "progress" => round_trip::<v1::OperationEvent>,
                "recover" => round_trip::<v1::PlanRecoveryResponse>,
                "repair" => round_trip::<v1::PlanRepairResponse>,
                "rotate" => round_trip::<v1::PlanRotationResponse>,
                "snapshot" => round_trip::<v1::ListSnapshotsResponse>,
                "start" | "stop" => round_trip::<v1::PlanPowerResponse>,
                "status" => round_trip::<v1::StatusResponse>,
                "switch" => round_trip::<v1::PlanSwitchResponse>,
                "volumes" => round_trip::<v1::ListVolumesResponse>,
                "watch" => round_trip::<v1::StatusEvent>,
                _ => bail!("no message for {name}"),
            };
            for document in Deserializer::from_slice(&fs::read(file)?).into_iter() {
                let mut old = document?;
                undecorate(&mut old);
                drop_undocumented(&mut old);
                check(&old).with_context(|| name.clone())?;
            }
        }
        Ok(())
    })
}
