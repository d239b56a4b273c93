//! The directory of the data, its copy before an update, and its backups.

use super::*;
use crate::application::keep_data::attempts_key;
use quorate_planner::application::ChangeStep;
use quorate_setup::backup::key;

fn keeps_data(status: &ApplicationStatus) -> bool {
    let mut steps = status.steps.iter();
    steps.any(|step| step.description == ChangeStep::KeepData.description())
}

pub(super) fn with_local_volumes(version: &str) -> Vec<u8> {
    let plain = file(1, version, "v1.33.4");
    let mut release = quorate_installer::verify(&plain[..]).unwrap().release;
    release.cluster_file =
        (release.cluster_file).replace("nodes: []", "nodes: [], storage: {local: {}}");
    testing::file(1, release, &[b"helm", version.as_bytes(), b"deb"])
}

#[tokio::test(start_paused = true)]
async fn each_attempt_of_an_update_keeps_the_data_and_a_change_of_settings_does_not() {
    let site = Site::installed(0).await;
    site.set(json!({"size": 2})).await;
    assert!(!keeps_data(&site.deploy(Default::default()).await));
    site.stage(file(1, "2.0.0-broken", "v1.33.4"))
        .await
        .unwrap();
    for _ in ["first", "second"] {
        let status = site.deploy(Default::default()).await;
        assert!(keeps_data(&status), "{status:?}");
        assert_eq!(status.failure.unwrap().what, "a container keeps crashing");
        assert_eq!(status.kept_data, None, "the application has no claim");
    }
}

/// Version 1.1.0, with a pod that keeps writing to its claim.
pub(super) async fn with_database() -> Site {
    let site = Site::installed(0).await;
    site.stage(with_local_volumes("1.1.0")).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    site.world.state().create_workload("db", 1);
    until("the pod", || site.world.state().runs_on("db").is_some()).await;
    sleep_secs(5).await;
    site
}

#[tokio::test(start_paused = true)]
async fn the_data_from_before_the_first_attempt_returns_even_if_the_rollback_has_failed() {
    let site = with_database().await;
    site.stage(with_local_volumes("2.0.0-broken"))
        .await
        .unwrap();
    let first = site.deploy(Default::default()).await.kept_data.unwrap();
    assert_eq!(first.claims, ["default/db-0"]);

    assert_eq!(site.refusals(Default::default()).await, "");
    let state = || site.app.show(WHO).unwrap().state;
    until("the rollback", || state() == "rolling-back").await;
    assert_eq!(site.app.show(WHO).unwrap().kept_data, None);
    edit_node(&site.world, "n1", |node| {
        node.refuses = Some("apply-manifests")
    });
    let status = site.ended().await;
    assert_eq!(status.steps.last().unwrap().state, "failed", "{status:?}");
    let second = status.kept_data.unwrap();
    assert_eq!(second.copy, first.copy);
    assert_contains(&second.notes.concat(), "a newer copy");

    let copy = second.copy.unwrap().id;
    let request = SwitchVolumesRequest {
        cluster: "c".into(),
        to: Some(switch_volumes_request::To::Copy(copy.clone())),
        ..Default::default()
    };
    let begun = site.app.engine.switch_volumes(WHO, request).await;
    done(&site.app.engine, &begun.unwrap().operation).await;
    sleep_secs(5).await;
    assert_eq!(state(), "restoring");
    assert!(site.app.engine.volume_lines()[0].path.ends_with(&copy));
    assert_eq!(site.app.show(WHO).unwrap().kept_data, None);
    let attempts = site.app.store.revision_of(&attempts_key());
    assert_eq!(attempts, None, "a move of the volume would revive them");
}

/// Returns the ID of the operation that puts the data back after a failed update.
async fn returning_to_earlier_data() -> (Site, String) {
    let site = with_database().await;
    site.stage(with_local_volumes("2.0.0-broken"))
        .await
        .unwrap();
    let status = site.deploy(Default::default()).await;
    assert_eq!(status.comeback, None);
    let copy = status.kept_data.unwrap().copy.unwrap().id;
    let request = SwitchVolumesRequest {
        cluster: "c".into(),
        to: Some(switch_volumes_request::To::Copy(copy)),
        ..Default::default()
    };
    let begun = site.app.engine.switch_volumes(WHO, request).await.unwrap();
    (site, begun.operation)
}

fn states_of_return(site: &Site) -> String {
    let status = site.app.show(WHO).unwrap();
    let steps = status.comeback.unwrap().steps;
    format!("{} {} {}", status.state, steps[0].state, steps[1].state)
}

#[tokio::test(start_paused = true)]
async fn a_return_to_the_earlier_data_ends_only_once_the_application_is_ready() {
    let (site, operation) = returning_to_earlier_data().await;
    assert_eq!(states_of_return(&site), "restoring running waiting");
    done(&site.app.engine, &operation).await;
    assert_eq!(states_of_return(&site), "restoring done running");
    sleep_secs(30).await;
    assert_eq!(states_of_return(&site), "ready done done");
    sleep_secs(600).await;
    assert_eq!(site.app.show(WHO).unwrap().comeback, None);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_goes_on_waiting_for_the_application_after_a_return() {
    let (site, operation) = returning_to_earlier_data().await;
    done(&site.app.engine, &operation).await;
    site.app.engine.stop();
    sleep_secs(30).await;
    let site = Site::start(site.world, site.app.store.clone(), site.folder);
    assert_eq!(states_of_return(&site), "restoring done running");
    reconnect(&site.world, &THREE).await;
    sleep_secs(120).await;
    assert_eq!(states_of_return(&site), "ready done done");
}

#[tokio::test(start_paused = true)]
async fn the_review_of_high_availability_names_the_data_that_stays_on_one_machine() {
    let site = with_database().await;
    let mut request = on_any_machine("10.0.0.100");
    request.dry_run = true;
    let plan = site.app.deploy(WHO, request).await.unwrap();
    assert_contains(&plan.warnings.concat(), "default/db-0 stays on n1");
}

#[tokio::test(start_paused = true)]
async fn the_directory_is_chosen_before_the_installation_and_outlasts_an_update() {
    let site = Site::staged().await;
    let choose = |directory: &str| {
        let request = ConfigureApplicationRequest {
            data_directory: directory.into(),
            ..Default::default()
        };
        site.app.configure(WHO, request)
    };
    assert_contains(&choose("/data").await.unwrap_err().what, "its own storage");
    site.stage(with_local_volumes("1.1.0")).await.unwrap();
    assert_contains(&choose("/tmp/a").await.unwrap_err().what, "does not last");
    choose("/data/").await.unwrap();
    site.license(json!({"pin": SECRET}), 0).await;
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    assert_contains(&choose("/other").await.unwrap_err().what, "is installed");
    site.stage(with_local_volumes("2.0.0")).await.unwrap();
    let status = site.deploy(Default::default()).await;
    assert_eq!(
        (&*status.version, &*status.data_directory),
        ("2.0.0", "/data")
    );
}

#[tokio::test(start_paused = true)]
async fn backups_need_a_key_and_a_writable_location_and_keep_the_key_for_good() {
    let site = Site::installed(0).await;
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let set = |location: &Path, recipient: &str| {
        let request = SetApplicationBackupsRequest {
            location: location.display().to_string(),
            recipient: recipient.into(),
            copied_elsewhere: true,
            ..Default::default()
        };
        site.app.set_backups(WHO, request)
    };
    let recipient = key::generate("c").recipient;
    assert_contains(&set(first.path(), "").await.unwrap_err().what, "no key yet");
    let absent = set(&first.path().join("absent"), &recipient).await;
    assert_contains(&absent.unwrap_err().cause, "No such file");
    let on_own_disk = SetApplicationBackupsRequest {
        location: first.path().display().to_string(),
        recipient: recipient.clone(),
        ..Default::default()
    };
    let refusal = site.app.set_backups(WHO, on_own_disk).await.unwrap_err();
    assert_contains(&refusal.what, "this machine's own disk");
    assert_eq!(site.app.show(WHO).unwrap().backups, None);

    for (folder, recipient) in [(&first, recipient.as_str()), (&second, "")] {
        let begun = set(folder.path(), recipient).await.unwrap();
        if !begun.operation.is_empty() {
            done(&site.app.engine, &begun.operation).await;
        }
    }
    let other = set(first.path(), &key::generate("c").recipient).await;
    assert_contains(&other.unwrap_err().what, "have a key already");
    assert!(!site.app.show(WHO).unwrap().has_draft);

    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    let status = site.deploy(Default::default()).await;
    assert_eq!(status.version, "2.0.0");
    let shown = status.backups.unwrap();
    assert_eq!(Path::new(&shown.location), second.path());
    assert_eq!((shown.every_seconds, shown.is_thinned), (3_600, true));
    let stored = cluster_record(&site.app.engine).spec.backups.unwrap();
    assert_eq!(stored.recipients, [recipient]);
}

#[tokio::test(start_paused = true)]
async fn the_secret_of_a_bucket_outlasts_an_update_and_is_never_shown() {
    let site = Site::installed(0).await;
    let recipient = key::generate("c").recipient;
    let path = record::S3_SECRET;
    let s3 = format!(
        "{{endpoint: 'https://s3.invalid', accessKeyID: a, secretAccessKeyFile: '{path}'}}"
    );
    let section = format!("backups: {{location: 's3://b', recipient: {recipient}, s3: {s3}}}\n");
    let mut attachments = site.app.load().unwrap().attachments;
    attachments.insert(path.into(), "open-sesame".into());
    let request = ApplyRequest {
        plan: Some(PlanRequest {
            file: site.export().await + &section,
            attachments,
            ..Default::default()
        }),
        expected_revision: cluster_record(&site.app.engine).revision,
    };
    site.app.engine.apply(WHO, request).await.unwrap();
    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    let status = site.deploy(Default::default()).await;
    assert_eq!(status.version, "2.0.0");
    assert_eq!(site.app.load().unwrap().attachments[path], "open-sesame");
    let export = site.export().await;
    let audit = site.app.store.audit(99);
    assert!(!format!("{status:?} {export} {audit:?}").contains("open-sesame"));
    let viewed = site.app.show("viewer/bob").unwrap().backups.unwrap();
    assert_eq!((&*viewed.location, &*viewed.access_key_id), ("s3://b", ""));
}
