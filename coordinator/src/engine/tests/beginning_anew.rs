//! A first file that was wrong, and clusters that are given up.

use super::*;
use quorate_proto::v1::{ApplyResponse, PowerRequest};

/// Fails at the preflight of n2, three times.
async fn examined() -> (Arc<World>, Arc<Engine>) {
    let world = World::new(&["n1", "n2", "n3"]);
    world.state().nodes.get_mut("n2").expect("n2").peer_away = 3;
    let engine = start(&world, &Arc::new(Store::in_memory()));
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    assert_eq!(end(&engine, &operation).await.state.word(), "failed");
    (world, engine)
}

#[tokio::test(start_paused = true)]
async fn a_first_file_may_be_corrected_in_every_way() {
    let (world, engine) = examined().await;
    let corrected = file(3, false)
        .replace("10.0.0.2", "10.0.0.22")
        .replace("  - {name: n3, address: 10.0.0.3, roles: [etcd]}\n", "");
    converge(&engine, corrected).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
    // From here on it counts.
    let refused = apply(&engine, file(3, false)).await.expect_err("n2 moved");
    assert_eq!(refused.code, "refused-change", "{refused}");
}

/// The answer of a machine that the corrected file does not name any more is not waited for.
#[tokio::test(start_paused = true)]
async fn a_file_is_corrected_while_its_nodes_are_examined() {
    let world = World::new(&["n1", "n2", "n3"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    apply(&engine, file(3, false)).await.expect("applied");
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(!engine.shared.pending("c").expect("store").is_empty());
    world.state().nodes.get_mut("n3").expect("n3").alive = false;
    converge(&engine, file(2, false)).await;
}

fn forgetting(reset: bool) -> PowerRequest {
    PowerRequest {
        forget: "c".into(),
        reset,
        ..PowerRequest::default()
    }
}

async fn forget(engine: &Engine, reset: bool) -> Result<ApplyResponse, Problem> {
    engine.set_power("admin/test", forgetting(reset)).await
}

async fn forgotten(engine: &Engine, reset: bool) {
    let answer = forget(engine, reset).await.expect("taken");
    done(engine, &answer.operation).await;
    assert!(engine.shared.cluster("c").expect("store").is_none());
}

fn resets(world: &World) -> Vec<String> {
    let state = world.state();
    let resets = state.done.iter().filter(|(_, kind)| kind == "reset");
    let mut nodes: Vec<String> = resets.map(|(node, _)| node.clone()).collect();
    nodes.sort();
    nodes
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_torn_down_and_formed_anew_of_the_same_machines() {
    let world = World::new(&["n1", "n2", "n3", "lb"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    for _ in 0..2 {
        converge(&engine, file(3, true)).await;
        assert_eq!(voters(&world), ["n1", "n2", "n3"]);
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

/// What another cluster has left on them is why nothing was formed; that is not touched.
#[tokio::test(start_paused = true)]
async fn machines_that_the_cluster_never_had_are_not_reset() {
    let (world, engine) = examined().await;
    forgotten(&engine, true).await;
    assert_eq!(resets(&world), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn machines_that_are_kept_go_on() {
    let (world, _, engine) = bootstrap(World::new(&["n1", "n2", "n3"]), file(3, false)).await;
    let denied = engine.set_power("operator/test", forgetting(false)).await;
    assert_eq!(denied.expect_err("denied").code, "denied-forget");
    // As an older coordinator reads it: not as a stop.
    let unread = PowerRequest {
        forget: String::new(),
        ..forgetting(false)
    };
    let refused = engine.set_power("admin/test", unread).await;
    assert_eq!(refused.expect_err("refused").code, "not-found-cluster");
    forgotten(&engine, false).await;
    assert_eq!(resets(&world), Vec::<String>::new());
    assert!(world.state().nodes["n1"].etcd.runs());
}

/// A machine that cannot be reset ends the operation; nothing else is taken until it is asked again, or asked to leave it alone.
#[tokio::test(start_paused = true)]
async fn a_reset_that_fails_is_told() {
    let world = World::new(&["n1", "n2", "n3"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    done(&engine, &operation).await;
    world.state().nodes.get_mut("n2").expect("n2").refuses = Some("reset");
    for _ in 0..2 {
        let answer = forget(&engine, true).await.expect("taken");
        let record = end(&engine, &answer.operation).await;
        assert_eq!(record.state.word(), "failed");
        let cause = record.problem.unwrap_or_default().cause;
        assert!(cause.contains("n2") && !cause.contains("n1"), "{cause}");
        let refused = apply(&engine, file(3, false)).await.expect_err("refused");
        assert_eq!(refused.code, "refused-stopped", "{refused}");
    }
    forgotten(&engine, false).await;
}
