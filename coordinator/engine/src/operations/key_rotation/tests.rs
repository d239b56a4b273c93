//! After each order of a rotation, the fake agents check that no part of the cluster would refuse another's keys.

mod drains;
mod security;

use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_model::keys::{ALL, FIRST};
use quorate_proto::v1::RotationIntent::{Complete, RollBack, Unspecified as Begin};
use quorate_proto::v1::*;

const NODES: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "lb"];
/// Leaves the cluster without a key for Secrets.
const OFF: &str = "security: false";

/// The control planes are behind a load balancer.
fn stacked(control_planes: usize, workers: usize, more: &str) -> String {
    balanced_cluster("v1.33.4", &kubeadm_nodes(control_planes, workers), more)
}

async fn formed(file: String) -> Cluster {
    bootstrap(World::new(&NODES), file).await
}

fn request(intent: RotationIntent, keys: &[&str]) -> RotateKeysRequest {
    RotateKeysRequest {
        cluster: "c".into(),
        keys: owned(keys),
        intent: intent.into(),
        expected_revision: 0,
    }
}

async fn plan(engine: &Engine, intent: RotationIntent, keys: &[&str]) -> PlanKeyRotationResponse {
    accepted(engine.plan_key_rotation(WHO, request(intent, keys))).await
}

async fn begin(engine: &Engine, intent: RotationIntent, keys: &[&str]) -> Result<String, Problem> {
    let begun = engine.rotate_cluster_keys(WHO, request(intent, keys));
    Ok(begun.await?.operation)
}

async fn rotate(engine: &Engine, intent: RotationIntent, keys: &[&str]) {
    done(engine, &begin(engine, intent, keys).await.expect("begun")).await;
}

async fn fails(engine: &Engine, intent: RotationIntent) -> Problem {
    let operation = accepted(begin(engine, intent, &[])).await;
    ends(engine, &operation, "failed").await
}

/// Which keys anything accepts: of the Kubernetes, etcd and front proxy CAs, of service accounts, and for Secrets.
#[track_caller]
fn assert_accepted(world: &World, expected: [&str; 5]) {
    let state = world.state();
    let word = |key| {
        let keys = state.accepted_keys(key, |it| !it.is_left_out);
        match (keys.contains(FIRST), keys.len()) {
            (true, 1) => "old",
            (false, 1) => "new",
            _ => "both",
        }
    };
    assert_eq!(
        (ALL.map(word), state.refused_key(|it| !it.is_left_out)),
        (expected, None)
    );
}

#[tokio::test(start_paused = true)]
async fn all_keys_are_rotated_while_the_coordinator_restarts_in_each_part() {
    let (world, store, mut engine) = formed(stacked(3, 1, "security: {}")).await;
    let mut restarts = Vec::new();
    for intent in [Begin, Complete] {
        let shown = plan(&engine, intent, &[]).await;
        assert_eq!(
            (shown.keys.len(), shown.pauses, &shown.refusals[..]),
            (5, intent == Begin, &[][..])
        );
        let since = world.state().done.len();
        let operation = begin(&engine, intent, &[]).await.expect("begun");
        while !has_finished(&engine, &operation) {
            let at = cluster_record(&engine)
                .active
                .key_rotation()
                .map(|it| (it.stage, it.part));
            sleep_ms(700).await;
            if at.is_some() && !restarts.contains(&at) {
                restarts.push(at);
                engine = restart(&world, &store, &engine, &NODES).await;
            }
        }
        done(&engine, &operation).await;
        let planned = planned_for(&shown.stages, "install-keys");
        let run = orders_since(&world, since)
            .into_iter()
            .filter(|it| it.starts_with("install-keys"));
        assert_eq!(run.count(), planned.len());
        if intent == Begin {
            assert_accepted(&world, ["both"; 5]);
            assert_contains(
                &wait_reasons(&engine).await,
                "rotate --cluster c --complete",
            );
            assert!(plan(&engine, Begin, &[]).await.nothing_to_do);
        }
    }
    assert!(restarts.len() >= 10, "{restarts:?}");
    assert_accepted(&world, ["new", "new", "new", "new", "both"]);
    let id = world.state().nodes["n1"]
        .keys
        .server
        .used(ClusterKey::EtcdCa)
        .to_owned();
    assert_eq!(
        world.state().kubernetes.keys.used(ClusterKey::Encryption),
        id
    );
    assert_eq!(world.state().updated_in_service, [""; 0]);
    assert!(THREE.iter().all(|it| in_pool(&world, it)));
    assert_eq!(cluster_record(&engine).keys, Default::default());
}

#[tokio::test(start_paused = true)]
async fn nodes_that_join_during_the_pause_take_part_in_the_rollback() {
    let (world, _, engine) = formed(stacked(1, 0, OFF)).await;
    rotate(&engine, Begin, &[]).await;
    converge(&engine, stacked(3, 1, OFF)).await;
    assert_accepted(&world, ["both", "both", "both", "both", "old"]);
    rotate(&engine, RollBack, &[]).await;
    assert_accepted(&world, ["old"; 5]);
    assert_code(begin(&engine, Complete, &[]).await, "refused-no-rotation");
}

#[tokio::test(start_paused = true)]
async fn a_single_key_restarts_only_what_depends_on_it() {
    let (world, _, engine) = formed(stacked(1, 1, OFF)).await;
    rotate(&engine, Begin, &["front-proxy-ca"]).await;
    assert_code(begin(&engine, Complete, &["etcd-ca"]).await, "refused-keys");
    rotate(&engine, Complete, &[]).await;
    assert_accepted(&world, ["old", "old", "new", "old", "old"]);
    assert_eq!(
        count_orders(&world, "install-kubelet-ca") + count_orders(&world, "restart-pods"),
        0
    );
    rotate(&engine, Begin, &["service-account"]).await;
    rotate(&engine, Complete, &[]).await;
    assert_accepted(&world, ["old", "old", "new", "new", "old"]);
    assert_eq!(count_orders(&world, "restart-pods"), 2);
}

#[tokio::test(start_paused = true)]
async fn an_etcd_cluster_has_one_key() {
    let (world, _, engine) = three_members().await;
    assert_code(
        begin(&engine, Begin, &["kubernetes-ca"]).await,
        "invalid-request",
    );
    assert_eq!(plan(&engine, Begin, &[]).await.keys, ["etcd-ca"]);
    rotate(&engine, Begin, &[]).await;
    rotate(&engine, Complete, &[]).await;
    assert_accepted(&world, ["old", "new", "old", "old", "old"]);
}

#[tokio::test(start_paused = true)]
async fn an_external_etcd_gets_only_its_own_ca() {
    let more = format!("{}\n{OFF}", etcd_nodes(["n3", "n4", "n5"]));
    let (world, _, engine) = formed(stacked(2, 0, &more)).await;
    rotate(&engine, Begin, &[]).await;
    rotate(&engine, Complete, &[]).await;
    assert_accepted(&world, ["new", "new", "new", "new", "old"]);
    let mut installed = 0;
    for (order, sealed) in &world.state().deliveries {
        if let Some(order::Action::InstallKeys(it)) = &order.action
            && order.node.as_ref().is_some_and(|it| it.name == "n3")
        {
            let material: JoinMaterial = prost::Message::decode(&sealed[..]).expect("decoded");
            assert!(
                material.files.len() <= 1 && it.keys().eq([ClusterKey::EtcdCa]),
                "{it:?}"
            );
            installed += 1;
        }
    }
    assert_eq!(installed, 3);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_is_away_catches_up_when_it_returns() {
    let (world, _, engine) = formed(stacked(1, 2, OFF)).await;
    edit_node(&world, "n3", |it| {
        (it.alive, it.is_left_out) = (false, true)
    });
    // It may only be reconnecting, as all agents are after a restart of the coordinator.
    assert_code(begin(&engine, Begin, &[]).await, "refused-busy");
    sleep_secs(60).await;
    for intent in [Begin, Complete] {
        assert_contains(
            &plan(&engine, intent, &[]).await.warnings[0],
            "goes on without n3",
        );
        rotate(&engine, intent, &[]).await;
    }
    assert_contains(&wait_reasons(&engine).await, "has left out n3");
    assert!(
        world.state().nodes["n3"]
            .keys
            .kubelet
            .used(ClusterKey::KubernetesCa)
            == FIRST
    );
    set_alive(&world, &["n3"], true);
    until("it has caught up", || {
        cluster_record(&engine).keys.behind.is_empty()
    })
    .await;
    edit_node(&world, "n3", |it| it.is_left_out = false);
    assert_accepted(&world, ["new", "new", "new", "new", "old"]);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_away_is_refused() {
    let (world, _, engine) = formed(stacked(3, 1, OFF)).await;
    power_off(&world, &["n2"]).await;
    let refusals = plan(&engine, Begin, &[]).await.refusals;
    assert_eq!(
        Vec::from_iter(refusals.iter().map(|it| &it.code)),
        ["refused-unreachable"]
    );
    assert_code(begin(&engine, Begin, &[]).await, "refused-unreachable");
    assert_code(
        begin(&engine, Begin, &["encryption"]).await,
        "invalid-request",
    );
    assert_code(begin(&engine, RollBack, &[]).await, "refused-no-rotation");
    let stale = RotateKeysRequest {
        expected_revision: 99,
        ..request(Begin, &[])
    };
    assert_code(
        engine.rotate_cluster_keys(WHO, stale).await,
        "refused-conflict",
    );
}

#[tokio::test(start_paused = true)]
async fn a_rotation_that_fails_is_resumed_and_only_goes_forward_once_the_new_keys_sign() {
    let (world, _, engine) = formed(stacked(3, 0, OFF)).await;
    for (intent, refused, advice) in [
        (Begin, Complete, "--rollback"),
        (Complete, RollBack, "--complete"),
    ] {
        edit_node(&world, "n2", |it| it.refuses = Some("install-keys"));
        assert_contains(&fails(&engine, intent).await.next, advice);
        assert_contains(&wait_reasons(&engine).await, "was interrupted");
        assert_code(begin(&engine, refused, &[]).await, "refused-keys");
        until("it serves clients again", || in_pool(&world, "n2")).await;
        edit_node(&world, "n2", |it| it.refuses = None);
        rotate(&engine, intent, &[]).await;
    }
    assert_eq!(count_orders(&world, "create-keys"), 1);
    assert_accepted(&world, ["new", "new", "new", "new", "old"]);
}
