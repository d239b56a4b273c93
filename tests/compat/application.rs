//! A vendor's installer, licences and application from 0.4.0 and later keep working, at each stage of a change.

use crate::coordinator::Coordinator;
use crate::outputs::{DAILY_BACKUPS, STARTUP, resembles};
use crate::release::{Release, V0_4, V0_5, contains, json, name, program, run};
use anyhow::{Context, Result, ensure};
use quorate_installer::deployment::{Attachments, Deployment};
use quorate_installer::{SigningKey, licence};
use quorate_spec::APPLICATION;
use quorate_tests::lab::eventually;
use serde_json::{Value, from_str, from_value, json};
use std::fs;

/// The fields of the status that need agents, artifacts or the release's own program.
const OF_THE_SITE: [&str; 6] = [
    "held_release",
    "kept_data",
    "link_problem",
    "machines",
    "quorate_version",
    "workloads",
];
/// The fields of its backups that need their location.
const OF_THE_LOCATION: [&str; 3] = ["newest", "newest_unix_ms", "problems"];
/// The fields of an issued certificate that its renewal changes.
const OF_THE_DATE: [&str; 3] = ["expires", "expires_unix", "fingerprint"];

/// Runs the test for each release that has applications.
fn each(test: impl Fn(&'static str) -> Result<()>) -> Result<()> {
    let run = |commit| test(commit).context(commit);
    [V0_4, V0_5].into_iter().try_for_each(run)
}

fn vendor_key(release: &Release) -> Result<String> {
    let status = json(&release.path("application/installed.json"))?;
    Ok(from_value(status["vendor_key"].clone())?)
}

fn coordinator_at(commit: &'static str, stage: &str) -> Result<Coordinator> {
    let release = Release::unpack(commit)?;
    let mut backup = release.backup(stage)?;
    // A rotated CA would replace the one that the test's context trusts.
    backup.records.remove("meta/next-ca");
    Coordinator::on_records(release, backup)
}

fn status(coordinator: &Coordinator) -> Result<Value> {
    Ok(coordinator.json("application status")?.1)
}

/// Removes from a recorded status what does not follow from the coordinator's records.
fn keep_stored_fields(status: &mut Value) {
    let remove = |object: Option<&mut Value>, names: &[&str]| {
        if let Some(Value::Object(fields)) = object {
            fields.retain(|field, _| !names.contains(&field.as_str()));
        }
    };
    remove(status.get_mut("backups"), &OF_THE_LOCATION);
    if status.pointer("/https/ca_pem").is_some_and(|ca| ca != "") {
        remove(status.get_mut("https"), &OF_THE_DATE);
    }
    for step in status["steps"].as_array_mut().into_iter().flatten() {
        remove(Some(step), &["activities"]);
    }
    remove(Some(status), &OF_THE_SITE);
}

#[test]
fn each_stage_of_a_change_is_shown_as_it_was() -> Result<()> {
    each(|commit| {
        for path in Release::unpack(commit)?.list("application")? {
            let stage = name(&path);
            let coordinator = coordinator_at(commit, &stage)?;
            let recorded = format!("application/{stage}.json");
            let mut old = json(&coordinator.release.path(recorded))?;
            keep_stored_fields(&mut old);
            // Without a change, the state is the health that the agents report.
            let changing = [r#".state="ready""#, DAILY_BACKUPS];
            eventually(STARTUP, &stage, || {
                let new = status(&coordinator)?;
                resembles(&old, &new, "", &changing)?;
                // Text with a space would pass as a reworded message.
                contains(&old["forms"][0]["settings"], &new["forms"][0]["settings"]).map(Some)
            })?;
        }
        Ok(())
    })
}

#[test]
fn an_update_in_flight_is_put_back_if_it_is_cancelled() -> Result<()> {
    each(|commit| {
        let coordinator = coordinator_at(commit, "updating")?;
        let record = coordinator.release.backup("updating")?.cluster("wiki")?;
        let operation = record.operation.context("no operation")?;
        let cancel = format!("operation cancel {operation} --timeout 1s");
        eventually(STARTUP, "the rollback", || {
            coordinator.command(&cancel)?.output()?;
            let new = status(&coordinator)?;
            let expected = json!({"state": "rolling-back", "version": "1.0.0"});
            contains(&expected, &new).map(Some)
        })
    })
}

/// Otherwise the next change, even of a licence, would give the charts other values.
#[test]
fn a_deployment_gives_the_same_files() -> Result<()> {
    each(|commit| {
        let release = Release::unpack(commit)?;
        for path in release.list("application")? {
            let stage = name(&path);
            let mut records = release.backup(&stage)?.records;
            let Some(old) = records.remove("source/wiki/attachments") else {
                ensure!(stage == "drafted", "{stage} has no attachments");
                continue;
            };
            let old: Attachments = from_value(old)?;
            let mut new = old.clone();
            let deployment = Deployment::attached(&old).context("no deployment")?;
            deployment.attach(&mut new)?;
            // The coordinator attaches the customer's certificate in a step of its own.
            if let Some(own) = deployment.https.and_then(|site| site.certificate) {
                let pem = format!("{}{}", own.chain_pem, own.key_pem);
                new.insert("installer:/https/certificate.pem".to_owned(), pem);
            }
            for (file, old) in &old {
                let new = new.get(file).context(file.clone())?;
                match file.as_str() {
                    APPLICATION => contains(&from_str(old)?, &from_str(new)?)?,
                    _ => ensure!(old == new, "{file} of {stage} became {new}"),
                }
            }
        }
        Ok(())
    })
}

#[test]
fn an_installer_is_verified_and_taken_as_an_update() -> Result<()> {
    each(|commit| {
        let coordinator = coordinator_at(commit, "updated")?;
        let file = coordinator.release.path("installer/wiki-1.3.0.run");
        let key = vendor_key(&coordinator.release)?;
        let mut verify = program("quorate")?;
        run(verify
            .args(["installer", "verify", "--vendor", &key])
            .arg(&file))?;

        eventually(STARTUP, "the plan of the update", || {
            let mut dry_run = coordinator.command("installer run --dry-run")?;
            let output = dry_run.arg(&file).output()?;
            let plan = String::from_utf8_lossy(&output.stdout);
            ensure!(plan.contains("1.3.0"), "{output:?}");
            Ok(Some(()))
        })
    })
}

#[test]
fn a_vendors_key_and_licences_are_read() -> Result<()> {
    each(|commit| {
        let release = Release::unpack(commit)?;
        let read = |file: &str| fs::read_to_string(release.path("installer").join(file));
        let key = vendor_key(&release)?;
        ensure!(SigningKey::from_pem(&read("vendor.key")?)?.public() == key);
        for (file, expires, fields) in [
            ("first.licence", "", json!({"seats": 50})),
            (
                "second.licence",
                "2999-12-31T23:59:59Z",
                json!({"seats": 80, "tier": "gold"}),
            ),
            ("expired.licence", "2020-01-01T23:59:59Z", json!({})),
        ] {
            let old = json!({"customer": "Smith & <Sons>", "expires": expires, "fields": fields});
            let new = licence::verify(&read(file)?, &key, "wiki")?.values();
            contains(&old, &new).context(file)?;
        }
        Ok(())
    })
}
