//! An update has a backup and a fresh copy before its migration, or stops.

use super::data::{with_database, with_local_volumes};
use super::*;
use quorate_engine::testing::harness::count_received;
use quorate_planner::application::ChangeStep;
use quorate_setup::backup::key;

fn accepting(no_copy: bool, no_backup: bool) -> DeployApplicationRequest {
    DeployApplicationRequest {
        accept_no_copy: no_copy,
        accept_no_backup: no_backup,
        ..Default::default()
    }
}

fn shown(status: &ApplicationStatus, step: ChangeStep) -> &ApplicationStep {
    let mut steps = status.steps.iter();
    let found = steps.find(|shown| shown.description == step.description());
    found.unwrap()
}

/// Version 1.1.0 runs, and 2.0.0 is staged.
async fn before_an_update() -> Site {
    let site = with_database().await;
    site.stage(with_local_volumes("2.0.0")).await.unwrap();
    site
}

async fn before_an_update_with_backups() -> Site {
    let site = with_database().await;
    let recipient = key::generate("c").recipient;
    let s3 = "{endpoint: 'https://s3.invalid', accessKeyID: a, secretAccessKey: b}";
    let section = format!("backups: {{location: 's3://b', recipient: {recipient}, s3: {s3}}}\n");
    apply(&site.app.engine, site.export().await + &section)
        .await
        .unwrap();
    sleep_secs(10).await;
    site.stage(with_local_volumes("2.0.0")).await.unwrap();
    site
}

fn assert_old_version_runs(site: &Site, status: &ApplicationStatus) {
    assert_eq!((&*status.state, &*status.version), ("ready", "1.1.0"));
    assert_eq!(site.values()["tag"], "1.1.0");
}

#[tokio::test(start_paused = true)]
async fn a_failed_copy_stops_the_update_before_the_charts_unless_that_is_accepted() {
    let site = before_an_update().await;
    edit_node(&site.world, "n1", |node| {
        node.refuses = Some("copy-volumes")
    });
    let applies = count_received(&site.world, "apply-manifests");
    let status = site.deploy(accepting(false, true)).await;
    assert_old_version_runs(&site, &status);
    assert_eq!(count_received(&site.world, "apply-manifests"), applies);
    assert_eq!(site.newest_artifact(), "1.1.0");
    let failure = status.failure.unwrap();
    assert_contains(&failure.what, "default/db-0 has no local copy");
    assert_contains(&failure.next, "--accept-no-copy");

    let status = site.deploy(accepting(true, false)).await;
    assert_eq!((&status.failure, &*status.version), (&None, "2.0.0"));
    let copy = shown(&status, ChangeStep::KeepData);
    assert_eq!(copy.state, "failed");
    assert_contains(&copy.warnings.concat(), "default/db-0 has no local copy");
}

/// The claim's data is on no node's disk, so it cannot be copied.
fn move_the_data_elsewhere(site: &Site) {
    let mut state = site.world.state();
    let claims = state.kubernetes.storage.claims.values_mut();
    for volume in claims.filter_map(|claim| claim.volume.as_mut()) {
        volume.source = VolumeSource::Unspecified;
    }
}

#[tokio::test(start_paused = true)]
async fn the_review_refuses_an_update_that_would_leave_a_claim_without_a_copy() {
    let site = before_an_update().await;
    move_the_data_elsewhere(&site);
    sleep_secs(5).await;
    let refusals = site.refusals(Default::default()).await;
    assert_contains(&refusals, "default/db-0 gets no local copy");
    assert!(!site.app.show(WHO).unwrap().busy);

    let plan = site.app.deploy(WHO, accepting(true, false)).await.unwrap();
    assert_eq!(plan.uncopied_claims, ["default/db-0"]);
    assert_contains(&plan.warnings.concat(), "default/db-0 gets no local copy");
    assert_eq!(site.ended().await.version, "2.0.0");
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_is_left_out_after_the_review_stops_the_update() {
    let site = before_an_update().await;
    assert_eq!(site.refusals(Default::default()).await, "");
    move_the_data_elsewhere(&site);
    let status = site.ended().await;
    assert_eq!(status.version, "1.1.0");
    assert_contains(&status.failure.unwrap().cause, "cannot be read on n1");
}

#[tokio::test(start_paused = true)]
async fn cancelling_the_copy_stops_even_an_update_that_may_do_without() {
    let site = before_an_update().await;
    edit_node(&site.world, "n1", |node| {
        node.hangs_at = Some("copy-volumes")
    });
    assert_eq!(site.refusals(accepting(true, true)).await, "");
    let has_begun = || count_received(&site.world, "copy-volumes") > 0;
    until("the copy", has_begun).await;
    let id = cluster_record(&site.app.engine).operation.unwrap();
    let engine = &site.app.engine;
    let cancelled = engine.cancel_operation(WHO, CancelOperationRequest { id });
    cancelled.await.unwrap();
    let status = site.ended().await;
    assert_contains(&status.failure.unwrap().what, "stopped by");
    assert_eq!((&*status.version, status.kept_data), ("1.1.0", None));
}

#[tokio::test(start_paused = true)]
async fn the_copy_waits_for_a_slow_import_of_the_images() {
    let site = with_database().await;
    let plain = with_local_volumes("2.0.0");
    let mut release = quorate_installer::verify(&plain[..]).unwrap().release;
    release.artifacts[1].images = vec!["example.com/web:2.0.0".into()];
    let contents: [&[u8]; 3] = [b"helm", b"2.0.0", b"deb"];
    site.stage(testing::file(1, release, &contents))
        .await
        .unwrap();
    edit_node(&site.world, "n1", |node| node.hangs_at = Some("install"));
    assert_eq!(site.refusals(Default::default()).await, "");
    sleep_secs(200).await;
    let status = site.app.show(WHO).unwrap();
    assert_eq!(shown(&status, ChangeStep::ImportImages).state, "running");
    assert_eq!(count_received(&site.world, "copy-volumes"), 0);

    // The order is delivered again to a new coordinator, and then ends.
    edit_node(&site.world, "n1", |node| node.hangs_at = None);
    site.app.engine.stop();
    let site = Site::start(site.world, site.app.store.clone(), site.folder);
    reconnect(&site.world, &THREE).await;
    let status = site.ended().await;
    assert_eq!((&status.failure, &*status.version), (&None, "2.0.0"));
    assert_eq!(shown(&status, ChangeStep::ImportImages).state, "done");
    let world = site.world.state();
    let mut orders = world.done.iter().map(|(_, kind)| kind.as_str());
    let last = orders.rfind(|kind| ["install", "copy-volumes"].contains(kind));
    assert_eq!(last, Some("copy-volumes"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_backup_stops_the_update_before_anything_is_stored_unless_that_is_accepted() {
    let site = before_an_update_with_backups().await;
    site.location.set(LocationState::Refuses);
    let artifacts = site.app.artifacts.list().unwrap();
    let status = site.deploy(accepting(true, false)).await;
    assert_old_version_runs(&site, &status);
    assert_eq!(site.app.artifacts.list().unwrap(), artifacts);
    assert_eq!(site.location.backups_begun(), 1);
    let failure = status.failure.unwrap();
    assert_contains(&failure.what, "the bucket is full");
    assert_contains(&failure.next, "--accept-no-backup");

    let status = site.deploy(accepting(false, true)).await;
    assert_eq!((&status.failure, &*status.version), (&None, "2.0.0"));
    let backup = shown(&status, ChangeStep::BackUp);
    assert_eq!(backup.state, "failed");
    assert_contains(&backup.warnings.concat(), "the bucket is full");
}

#[tokio::test(start_paused = true)]
async fn a_long_backup_can_be_stopped_and_is_repeated_by_a_new_coordinator() {
    let site = before_an_update_with_backups().await;
    site.location.set(LocationState::Hangs);
    assert_eq!(site.refusals(accepting(true, true)).await, "");
    sleep_secs(120).await;
    let stopped = site.app.stop(WHO, StopApplicationChangeRequest {});
    stopped.await.unwrap();
    let status = site.ended().await;
    assert_old_version_runs(&site, &status);
    assert_contains(&status.failure.unwrap().what, "stopped by");

    assert_eq!(site.refusals(Default::default()).await, "");
    until("the second backup", || site.location.backups_begun() == 2).await;
    site.app.engine.stop();
    let site = Site::start(site.world, site.app.store.clone(), site.folder);
    reconnect(&site.world, &THREE).await;
    let status = site.ended().await;
    assert_eq!((status.failure, &*status.version), (None, "2.0.0"));
    assert_eq!(site.location.backups_begun(), 1);
}
