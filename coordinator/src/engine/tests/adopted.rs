//! An adopted cluster does not silently lose the settings that the adoption could not read.

use super::*;
use crate::engine::state::Adoption;
use crate::spec::file::Role;
use quorate_proto::v1::UnreadSetting;

const ONLY_A: &str = "files: [{path: /etc/a, content: a, roles: [worker]}]\n";

async fn adopted() -> Cluster {
    let (world, store, engine) =
        bootstrap(World::new(&["n1", "n2", "n3"]), kubeadm_file(1, "")).await;
    let mut record = cluster_record(&engine);
    record.adoption = Some(Adoption {
        unread: [UnreadSetting::Files].into(),
        ..Adoption::default()
    });
    let put = Transaction::new().put(Key::cluster("c"), &record);
    store.commit(put).await.expect("stored");
    (world, store, engine)
}

#[tokio::test(start_paused = true)]
async fn the_plan_names_each_earlier_file_that_is_removed() {
    let (world, _, engine) = adopted().await;
    edit_node(&world, "n2", |it| {
        Arc::make_mut(it.report.as_mut().expect("a report")).written_files =
            owned(&["/etc/a", "/etc/b"]);
    });
    let plan = plan_file(&engine, kubeadm_file(1, ONLY_A)).await;
    assert_eq!(plan.refusals, []);
    let removals = Vec::from_iter(plan.changes.iter().filter(|it| it.contains("removed")));
    assert_eq!(
        removals,
        ["file /etc/b: removed from n2; a copy stays in /var/lib/quorate-agent/earlier-files"]
    );

    edit_node(&world, "n2", |it| it.old = true);
    let plan = plan_file(&engine, kubeadm_file(1, ONLY_A)).await;
    assert_contains(
        &format!("{:?}", plan.refusals),
        "would delete the earlier `files`",
    );
}

#[tokio::test(start_paused = true)]
async fn replacements_and_joins_by_token_wait_for_the_unread_settings() {
    let (_world, _, engine) = adopted().await;
    let refusal = engine
        .remove_node(WHO, replace_with("n2", "n3"))
        .await
        .expect_err("refused");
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
