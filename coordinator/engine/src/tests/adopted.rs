//! An adoption survives an upgrade of the coordinator, and the cluster does not silently lose the settings that the adoption could not read.

use super::*;
use quorate_proto::v1::UnreadSetting;
use quorate_spec::file::Role;
use quorate_state::{AdoptionRecord, OperationKind, OperationState};

const ONLY_A: &str = "files: [{path: /etc/a, content: a, roles: [worker]}]\n";

async fn adopted() -> Cluster {
    let (world, store, engine) =
        bootstrap(World::new(&["n1", "n2", "n3"]), kubeadm_file(1, "")).await;
    let mut record = cluster_record(&engine);
    record.adoption = Some(AdoptionRecord {
        unread: [UnreadSetting::Files].into(),
        ..AdoptionRecord::default()
    });
    let put = Transaction::new().put(Key::cluster("c"), &record);
    store.commit(put).await.expect("stored");
    (world, store, engine)
}

#[tokio::test(start_paused = true)]
async fn the_plan_names_each_earlier_file_that_is_removed() {
    let (world, _, engine) = adopted().await;
    edit_report(&world, "n2", |report| {
        report.written_files = owned(&["/etc/a", "/etc/b"])
    });
    let plan = plan_file(&engine, kubeadm_file(1, ONLY_A)).await;
    assert_eq!(plan.refusals, []);
    let removals = Vec::from_iter(plan.changes.iter().filter(|it| it.contains("removed")));
    assert_eq!(
        removals,
        ["file /etc/b: removed from n2; a copy stays in /var/lib/quorate-agent/earlier-files"]
    );
}

#[tokio::test(start_paused = true)]
async fn replacements_and_joins_by_token_wait_for_the_unread_settings() {
    let (_world, _, engine) = adopted().await;
    let refusal = refused_removal(&engine, replace_with("n2", "n3")).await;
    assert_contains(&refusal.next, "UnreadSettings");
    enrolled_for(&engine, "n3", "c", Role::Worker).await;
    sleep_secs(60).await;
    assert_contains(
        &status(&engine).await.joins[0].what,
        "n3 waits to join: the nodes have settings from `files`",
    );

    converge(&engine, kubeadm_file(1, ONLY_A)).await;
    assert_eq!(cluster_record(&engine).unread_settings(), []);
}

/// 0.2.0 stored the operation's record and the pending nodes, but no active operation.
#[tokio::test(start_paused = true)]
async fn an_adoption_that_0_2_began_goes_on() {
    let (world, store, engine) = unformed(&THREE);
    let mut operation = apply_and_wait(&engine, kubeadm_file(2, "")).await;
    engine.stop();
    (operation.kind, operation.state) = (OperationKind::Adopt, OperationState::Running);
    operation.finished_ms = 0;
    let mut record = serde_json::to_value(cluster_record(&engine)).expect("written");
    record
        .as_object_mut()
        .expect("an object")
        .remove("adopting");
    record["operation"] = operation.id.clone().into();
    record["adoption"] = serde_json::json!({"pending": ["n2", "n3"]});
    let put = Transaction::new()
        .put(Key::cluster("c"), &record)
        .put(Key::operation(&operation.id), &operation);
    store.commit(put).await.expect("stored");
    let migrated = quorate_state::migrations::migrate(&store).await;
    migrated.expect("migrated");
    set_alive(&world, &["n3"], false);

    let engine = restart(&world, &store, &engine, &["n1", "n2"]).await;
    done(&engine, &operation.id).await;
    assert_eq!(recipients(&world, "adopt"), ["n2"]);
    assert_eq!(cluster_record(&engine).active.current(), None);
    set_alive(&world, &["n3"], true);
    sleep_secs(60).await;
    assert_eq!(cluster_record(&engine).unadopted().count(), 0);
}
