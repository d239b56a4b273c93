//! Tests `quorate node replace`.

use super::*;
use crate::engine::agents::AgentEvent;
use crate::engine::tests::{converge, done};

#[tokio::test(start_paused = true)]
async fn the_bootstrap_node_is_replaced_by_a_machine_with_the_same_name() {
    for enrolled_before in [true, false] {
        let (world, _store, engine) = formed(&THREE).await;
        power_off(&world, "n1").await;
        if enrolled_before {
            world.enroll("n1", "new");
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        let request = RemovalRequest {
            dead: !enrolled_before,
            ..replacement("n1", "", "")
        };
        let operation = begin(&engine, request).await;
        if !enrolled_before {
            until("removed", || voters(&world) == ["n2", "n3"]).await;
            until("revoked", || world.state().revoked == ["n1"]).await;
            world.enroll("n1", "new");
        }
        done(&engine, &operation).await;
        assert_eq!(voters(&world), THREE);
        assert_eq!(desired_nodes(&engine), ["n1", "n2", "n3", "lb"]);
        let state = world.state();
        assert_eq!(state.nodes["n1"].identity, "new");
        assert_eq!(state.revoked.len(), usize::from(!enrolled_before));
        let count = |kind: &str| state.done.iter().filter(|it| it.1 == kind).count();
        assert_eq!((count("init"), count("create-authority")), (1, 1));
        assert_eq!(state.members()[2].name, "n1", "it is the newest member");
        drop(state);
        engine.stop();
    }
}

/// The machine is declared dead and then repaired. Its old etcd data must not be reused.
#[tokio::test(start_paused = true)]
async fn a_machine_with_old_data_is_reset_before_it_joins() {
    let (world, _store, engine) = formed(&THREE).await;
    let mut old_state = {
        let mut state = world.state();
        let node = state.nodes.get_mut("n2").expect("node");
        let old_state = std::mem::take(node);
        node.identity.clone_from(&old_state.identity);
        old_state
    };
    power_off(&world, "n2").await;
    let request = RemovalRequest {
        dead: true,
        ..replacement("n2", "", "")
    };
    let operation = begin(&engine, request).await;
    until("revoked", || world.state().revoked == ["n2"]).await;
    let before = world.state().done.len();
    old_state.identity = "new".to_owned();
    old_state.etcd.stop();
    world.state().nodes.insert("n2".to_owned(), old_state);
    done(&engine, &operation).await;
    assert_eq!(voters(&world), THREE);
    let orders = orders(&world, before);
    let at = |kind: &str| orders.iter().position(|it| it.starts_with(kind));
    let reset = at("reset n2");
    assert!(reset.is_some() && reset < at("add-member"), "{orders:?}");
    engine.stop();
}

#[tokio::test(start_paused = true)]
async fn a_replacement_joins_first_unless_the_old_node_is_dead() {
    for dead in [false, true] {
        let (world, _store, engine) = formed(&THREE).await;
        if dead {
            power_off(&world, "n1").await;
        }
        let before = world.state().done.len();
        let request = RemovalRequest {
            dead,
            ..replacement("n1", "n4", "10.0.0.4")
        };
        let plan = engine
            .plan_removal(CALLER, request.clone())
            .await
            .expect("plan");
        assert!(
            plan.warnings
                .iter()
                .any(|it| it.contains("n4 is not enrolled")),
            "{plan:#?}"
        );
        let operation = begin(&engine, request).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        let early = if dead {
            vec!["n2", "n3"]
        } else {
            THREE.to_vec()
        };
        assert_eq!(voters(&world), early, "it waits for n4");
        world.enroll("n4", "n4");
        done(&engine, &operation).await;
        assert_eq!(voters(&world), ["n2", "n3", "n4"]);
        assert_eq!(
            desired_nodes(&engine),
            ["n4", "n2", "n3", "lb"],
            "in its place"
        );
        let orders = orders(&world, before);
        let at = |kind: &str| orders.iter().position(|it| it.starts_with(kind));
        let join_first = at("add-member") < at("remove-member");
        assert_eq!(join_first, !dead, "{orders:?}");
        assert!(in_pool(&world, "n4") && !in_pool(&world, "n1"));
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn the_same_command_resumes_a_failed_replacement() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, "n1").await;
    let request = RemovalRequest {
        dead: true,
        ..replacement("n1", "n4", "10.0.0.4")
    };
    let operation = begin(&engine, request.clone()).await;
    until("revoked", || world.state().revoked == ["n1"]).await;
    world.enroll("n4", "n4");
    world.state().nodes.get_mut("n4").expect("n4").unfit = true;
    assert_eq!(end(&engine, &operation).await.state.as_str(), "failed");

    world.state().nodes.get_mut("n4").expect("n4").unfit = false;
    let elsewhere = engine
        .remove_node(CALLER, replacement("n1", "n4", "10.0.0.5"))
        .await;
    assert_eq!(
        elsewhere.expect_err("a different address").code,
        "invalid-address"
    );
    let operation = begin(&engine, request.clone()).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n2", "n3", "n4"]);
    power_off(&world, "n4").await;
    let again = engine.remove_node(CALLER, request).await;
    assert_eq!(again.expect_err("it is done").code, "not-found-node");
    engine.stop();
}

/// The replacement retries its preflight checks while a peer boots, and the old node's findings must not fail it.
#[tokio::test(start_paused = true)]
async fn a_worker_that_failed_preflight_is_replaced() {
    let world = World::new(&["n1", "n2", "n3"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    let node = |name: &str, role: &str| {
        let number = &name[1..];
        format!("- {{name: {name}, address: 10.0.0.{number}, roles: [{role}]}}\n")
    };
    let first = "name: c\ndistribution: kubeadm\nversion: v1.33.13\nnodes:\n".to_owned()
        + &node("n1", "control-plane");
    converge(&engine, first.clone()).await;
    world.state().nodes.get_mut("n2").expect("n2").unfit = true;
    let both = first + &node("n2", "worker");
    let (operation, _) = apply(&engine, both).await.expect("applied");
    assert_eq!(end(&engine, &operation).await.state.as_str(), "failed");

    world.state().nodes.get_mut("n3").expect("n3").peer_away = 1;
    let operation = begin(&engine, replacement("n2", "n3", "10.0.0.3")).await;
    done(&engine, &operation).await;
    assert_eq!(desired_nodes(&engine), ["n1", "n3"]);
}

#[tokio::test(start_paused = true)]
async fn the_only_member_is_replaced() {
    let (world, _store, engine) = formed(&["n1"]).await;
    let last = refused(&engine, removal("n1")).await;
    assert_eq!(last.code, "refused-quorum-loss");
    assert!(last.what.contains("last voter"), "{last}");
    world.enroll("n2", "n2");
    let request = replacement("n1", "n2", "10.0.0.2");
    let operation = begin(&engine, request).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n2"]);
}

/// Kills the engine after each order in turn, and restarts it on the same store.
#[tokio::test(start_paused = true)]
async fn a_restarted_engine_completes_the_replacement() {
    for kill_after in 0..14 {
        let (world, store, engine) = formed(&THREE).await;
        world.enroll("n4", "n4");
        let before = world.state().done.len();
        let request = replacement("n1", "n4", "10.0.0.4");
        let operation = begin(&engine, request).await;
        let finished = || {
            let record = engine.shared.operation(&operation).expect("store");
            record.is_some_and(|record| record.finished_ms != 0)
        };
        while world.state().done.len() < before + kill_after && !finished() {
            tokio::time::sleep(TICK).await;
        }
        engine.stop();
        let engine = start(&world, &store);
        let events = world.state().events.clone().expect("events");
        for node in ["n1", "n2", "n3", "n4", "lb"] {
            let back = AgentEvent::Connected(node.to_owned(), Default::default());
            events.send(back).await.expect("engine");
        }
        done(&engine, &operation).await;
        assert_eq!(voters(&world), ["n2", "n3", "n4"], "{kill_after}");
        assert_eq!(
            desired_nodes(&engine),
            ["n4", "n2", "n3", "lb"],
            "{kill_after}"
        );
        assert_eq!(world.state().revoked, ["n1"], "{kill_after}");
        assert_eq!(world.state().worst_in_flight, 1);
        engine.stop();
    }
}
