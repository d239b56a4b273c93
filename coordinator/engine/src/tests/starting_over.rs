//! Correcting a cluster file before the bootstrap, and forgetting a cluster.

use super::*;
use quorate_proto::v1::{ApplyResponse, Installation};

/// Applies a file whose preflight check fails on n2 three times.
async fn failed_preflight() -> (Arc<World>, Arc<Engine>) {
    let (world, _, engine) = unformed(&THREE);
    edit_node(&world, "n2", |it| it.peer_away = 3);
    fail_to_converge(&engine, file(3, false)).await;
    (world, engine)
}

#[tokio::test(start_paused = true)]
async fn a_first_file_may_be_corrected_in_every_way() {
    let (world, engine) = failed_preflight().await;
    let corrected = file(3, false)
        .replace("10.0.0.2", "10.0.0.22")
        .replace("  - {name: n3, address: 10.0.0.3, roles: [etcd]}\n", "");
    converge(&engine, corrected).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
    // After the bootstrap, such changes are refused.
    assert_code(apply(&engine, file(3, false)).await, "refused-change");
}

/// The engine does not wait for the result of a node that the corrected file omits.
#[tokio::test(start_paused = true)]
async fn a_file_can_be_corrected_during_preflight_checks() {
    let (world, _, engine) = unformed(&THREE);
    apply(&engine, file(3, false)).await.expect("applied");
    sleep_ms(50).await;
    assert!(!engine.shared.pending_orders("c").expect("store").is_empty());
    set_alive(&world, &["n3"], false);
    converge(&engine, file(2, false)).await;
}

async fn forget(engine: &Engine, reset: bool) -> Result<ApplyResponse, Problem> {
    engine.set_power(WHO, forgetting(reset)).await
}

async fn forgotten(engine: &Engine, reset: bool) {
    let answer = forget(engine, reset).await.expect("taken");
    done(engine, &answer.operation).await;
    assert!(engine.shared.cluster("c").expect("store").is_none());
}

fn resets(world: &World) -> Vec<String> {
    let mut nodes = recipients(world, "reset");
    nodes.sort();
    nodes
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_cluster_can_be_created_again_on_the_same_machines() {
    let (world, _, engine) = unformed(&["n1", "n2", "n3", "lb"]);
    for _ in 0..2 {
        converge(&engine, file(3, true)).await;
        assert_eq!(voters(&world), THREE);
        forgotten(&engine, true).await;
        assert_eq!(resets(&world), ["lb", "n1", "n2", "n3"]);
        assert!(
            engine.shared.inbox("c").is_none(),
            "its loop has ended with it"
        );
        let mut state = world.state();
        state.done.clear();
        state.clusters.clear();
    }
}

/// The preflight check may have failed because of another cluster's data, which must not be touched. The other machines have
/// been installed, and so may hold passwords.
#[tokio::test(start_paused = true)]
async fn a_machine_that_has_failed_its_preflight_is_not_reset() {
    let (world, engine) = failed_preflight().await;
    forgotten(&engine, true).await;
    assert_eq!(resets(&world), ["n1", "n3"]);
}

#[tokio::test(start_paused = true)]
async fn forgetting_without_a_reset_leaves_the_machines_running() {
    let (world, _, engine) = three_members().await;
    let denied = engine.set_power("operator/test", forgetting(false)).await;
    assert_code(denied, "denied-forget");
    forgotten(&engine, false).await;
    assert_eq!(resets(&world), Vec::<String>::new());
    assert!(world.state().nodes["n1"].etcd.runs());
}

/// A later uninstallation would continue from that record, and so reset the machines.
#[tokio::test(start_paused = true)]
async fn only_a_forget_without_a_reset_drops_an_abandoned_uninstallation() {
    for reset in [false, true] {
        let (_world, _, engine) = three_members().await;
        let store = &engine.shared.store;
        let begun = Installation::default();
        store.put(Key::uninstallation(), &begun).await.unwrap();
        forgotten(&engine, reset).await;
        assert_eq!(store.revision_of(&Key::uninstallation()).is_some(), reset);
    }
}

/// A failed reset fails the operation. Other requests are refused until the forget is repeated, with or without a reset.
#[tokio::test(start_paused = true)]
async fn a_failed_reset_is_reported() {
    let (world, _, engine) = three_members().await;
    edit_node(&world, "n2", |it| it.refuses = Some("reset"));
    for _ in 0..2 {
        let answer = forget(&engine, true).await.expect("taken");
        let cause = ends(&engine, &answer.operation, "failed").await.cause;
        assert!(cause.contains("n2") && !cause.contains("n1"), "{cause}");
        assert_code(apply(&engine, file(3, false)).await, "refused-stopped");
    }
    forgotten(&engine, false).await;
}
