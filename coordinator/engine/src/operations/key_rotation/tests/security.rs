//! Adds the `security` section to a running cluster.

use super::*;

const SECTION: &str = "security: {}";

fn is_encrypted(world: &World) -> bool {
    world.state().kubernetes.keys.used(ClusterKey::Encryption) != FIRST
}

#[tokio::test(start_paused = true)]
async fn the_kubelets_go_first_and_the_encryption_follows_by_itself() {
    let (world, _, engine) = formed(stacked(3, 1, OFF)).await;
    let since = world.state().done.len();
    let warnings = plan_file(&engine, stacked(3, 1, SECTION)).await.warnings;
    assert_contains(&warnings.concat(), "encrypts the Secrets");
    converge(&engine, stacked(3, 1, SECTION)).await;
    let orders = orders_since(&world, since);
    let last = |kind| {
        orders
            .iter()
            .rposition(|it| it.starts_with(kind))
            .expect(kind)
    };
    let first_server = orders
        .iter()
        .position(|it| it.starts_with("update-control-plane"));
    assert!(
        Some(last("update-node").max(last("approve-serving"))) < first_server,
        "{orders:?}"
    );

    until("the Secrets are encrypted", || is_encrypted(&world)).await;
    sleep_secs(60).await;
    let operations = list_operations(&engine).await;
    let own = operations
        .iter()
        .filter(|it| it.ordered_by == "coordinator");
    assert_eq!(
        Vec::from_iter(own.map(|it| (&*it.kind, &*it.state))),
        [("certificates-rotate", "done")]
    );
    assert_eq!(count_orders(&world, "install-keys"), 6);
    for off in [OFF, "security: {encryptSecrets: false}"] {
        assert_code(apply(&engine, stacked(3, 1, off)).await, "refused-change");
    }
}

#[tokio::test(start_paused = true)]
async fn no_key_encrypts_while_an_api_server_could_not_read_it() {
    let (world, _, engine) = formed(stacked(3, 0, OFF)).await;
    edit_node(&world, "n3", |it| it.refuses = Some("update-control-plane"));
    fail_to_converge(&engine, stacked(3, 0, SECTION)).await;
    sleep_secs(30).await;
    assert_code(begin(&engine, Begin, &[]).await, "refused-keys");
    edit_node(&world, "n3", |it| it.refuses = None);
    converge(&engine, stacked(3, 0, OFF)).await;
    assert_eq!(count_orders(&world, "create-keys"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_needs_no_rotation() {
    let (world, _, _engine) = formed(stacked(1, 0, SECTION)).await;
    sleep_secs(30).await;
    assert!(is_encrypted(&world) && count_orders(&world, "create-keys") == 0);
}
