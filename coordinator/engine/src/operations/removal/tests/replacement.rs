//! Tests `quorate node replace`.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_bootstrap_node_is_replaced_by_a_machine_with_the_same_name() {
    for enrolled_before in [true, false] {
        let (world, _store, engine) = formed(&THREE).await;
        power_off(&world, &["n1"]).await;
        if enrolled_before {
            world.enroll("n1", "new");
        }
        sleep_secs(1).await;
        let request = RemovalRequest {
            dead: !enrolled_before,
            ..replacement("n1", "", "")
        };
        let operation = begin_removal(&engine, request).await;
        if !enrolled_before {
            until("removed", || voters(&world) == ["n2", "n3"]).await;
            until("revoked", || world.state().revoked == ["n1"]).await;
            world.enroll("n1", "new");
        }
        done(&engine, &operation).await;
        assert_eq!(voters(&world), THREE);
        assert_eq!(desired_nodes(&engine), ["n1", "n2", "n3", "lb"]);
        assert_bootstrapped_once(&world);
        let state = world.state();
        assert_eq!(state.nodes["n1"].identity, "new");
        assert_eq!(state.revoked.len(), usize::from(!enrolled_before));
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
    power_off(&world, &["n2"]).await;
    let request = dead(replacement("n2", "", ""));
    let operation = begin_removal(&engine, request).await;
    until("revoked", || world.state().revoked == ["n2"]).await;
    let before = world.state().done.len();
    old_state.identity = "new".to_owned();
    old_state.etcd.stop();
    world.state().nodes.insert("n2".to_owned(), old_state);
    done(&engine, &operation).await;
    assert_eq!(voters(&world), THREE);
    assert_sequence(&orders_since(&world, before), &["reset n2", "add-member"]);
    engine.stop();
}

#[tokio::test(start_paused = true)]
async fn a_replacement_joins_first_unless_the_old_node_is_dead() {
    for dead in [false, true] {
        let (world, _store, engine) = formed(&THREE).await;
        if dead {
            power_off(&world, &["n1"]).await;
        }
        let before = world.state().done.len();
        let request = RemovalRequest {
            dead,
            ..replacement("n1", "n4", "10.0.0.4")
        };
        let plan = engine.plan_removal(WHO, request.clone()).await;
        let warnings = plan.expect("plan").warnings.join("\n");
        assert_contains(&warnings, "n4 is not enrolled");
        let operation = begin_removal(&engine, request).await;
        sleep_secs(30).await;
        let early = if dead { &THREE[1..] } else { &THREE[..] };
        assert_eq!(voters(&world), early, "it waits for n4");
        world.enroll("n4", "n4");
        done(&engine, &operation).await;
        assert_eq!(voters(&world), ["n2", "n3", "n4"]);
        assert_eq!(
            desired_nodes(&engine),
            ["n4", "n2", "n3", "lb"],
            "in its place"
        );
        let orders = orders_since(&world, before);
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
    power_off(&world, &["n1"]).await;
    let request = dead(replacement("n1", "n4", "10.0.0.4"));
    let operation = begin_removal(&engine, request.clone()).await;
    until("revoked", || world.state().revoked == ["n1"]).await;
    world.enroll("n4", "n4");
    edit_node(&world, "n4", |it| it.unfit = true);
    ends(&engine, &operation, "failed").await;

    edit_node(&world, "n4", |it| it.unfit = false);
    let elsewhere = engine
        .remove_node(WHO, replacement("n1", "n4", "10.0.0.5"))
        .await;
    assert_code(elsewhere, "invalid-address");
    remove(&engine, request.clone()).await;
    assert_eq!(voters(&world), ["n2", "n3", "n4"]);
    power_off(&world, &["n4"]).await;
    let again = engine.remove_node(WHO, request).await;
    assert_eq!(again.expect_err("it is done").code, "not-found-node");
    engine.stop();
}

/// The replacement retries its preflight checks while a peer boots, and the old node's findings must not fail it.
#[tokio::test(start_paused = true)]
async fn a_worker_that_failed_preflight_is_replaced() {
    let (world, _, engine) = unformed(&THREE);
    converge(&engine, kubeadm_file(0, "")).await;
    edit_node(&world, "n2", |it| it.unfit = true);
    fail_to_converge(&engine, kubeadm_file(1, "")).await;

    edit_node(&world, "n3", |it| it.peer_away = 1);
    remove(&engine, replacement("n2", "n3", "10.0.0.3")).await;
    assert_eq!(desired_nodes(&engine), ["n1", "n3"]);
}

#[tokio::test(start_paused = true)]
async fn the_only_member_is_replaced() {
    let (world, _store, engine) = formed(&["n1"]).await;
    let last = refused_removal(&engine, removal("n1")).await;
    assert_eq!(last.code, "refused-quorum-loss");
    assert!(last.what.contains("last voter"), "{last}");
    world.enroll("n2", "n2");
    remove(&engine, replacement("n1", "n2", "10.0.0.2")).await;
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
        let operation = begin_removal(&engine, request).await;
        while world.state().done.len() < before + kill_after && !has_finished(&engine, &operation) {
            tokio::time::sleep(TICK).await;
        }
        let engine = restart(&world, &store, &engine, &["n1", "n2", "n3", "n4", "lb"]).await;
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

#[tokio::test(start_paused = true)]
async fn a_replacement_loses_the_provider_id_and_the_old_file_gets_a_warning() {
    let (world, _store, engine) = unformed(&["n1", "n2", "n3"]);
    let text = crate::tests::file(3, false).replace("name: n3,", "name: n3, providerID: i-old,");
    converge(&engine, text.clone()).await;
    power_off(&world, &["n3"]).await;
    world.enroll("n3", "new");
    sleep_secs(1).await;
    remove(&engine, replacement("n3", "", "")).await;
    let warnings = plan_file(&engine, text).await.warnings.join("\n");
    assert_contains(&warnings, "n3 gets the providerID i-old");
}

/// The removal blocks that of the replacement, so it must not wait for that machine.
#[tokio::test(start_paused = true)]
async fn a_worker_whose_reset_has_failed_leaves_although_its_replacement_is_lost() {
    let (world, _, engine) = unformed(&THREE);
    converge(&engine, kubeadm_file(1, "")).await;
    world.state().refused.insert("reset");
    let request = replacement("n2", "n3", "10.0.0.3");
    let operation = begin_removal(&engine, request.clone()).await;
    ends(&engine, &operation, "failed").await;
    power_off(&world, &["n3"]).await;

    world.state().refused.clear();
    let id = begin_removal(&engine, request).await;
    until("n2 to leave", || world.state().revoked == ["n2"]).await;
    sleep_secs(1).await;
    let cancel = CancelOperationRequest { id: id.clone() };
    accepted(engine.cancel_operation(WHO, cancel)).await;
    end(&engine, &id).await;
    remove(&engine, dead(removal("n3"))).await;
    assert_eq!(desired_nodes(&engine), ["n1"]);
}
