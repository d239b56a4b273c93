//! Tests recoveries against fake nodes, in virtual time.

mod snapshots;

use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_proto::v1::*;
use std::time::Duration;

const FIVE: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
/// Long enough for a silent node to count as unreachable.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

fn file(members: &[&str]) -> String {
    "name: c\ndistribution: etcd\nnodes:\n".to_owned() + &etcd_nodes(members)
}

async fn formed(members: &[&str]) -> Cluster {
    bootstrap(World::new(members), file(members)).await
}

async fn plan_recovery(engine: &Engine, request: RecoveryRequest) -> PlanRecoveryResponse {
    engine.plan_recovery(WHO, request).await.expect("a plan")
}

/// Asserts the codes of the plan's refusals, and that starting the recovery is refused too.
async fn assert_refused(engine: &Engine, request: RecoveryRequest, expected: &[&str]) {
    let plan = plan_recovery(engine, request.clone()).await;
    let codes: Vec<String> = plan.refusals.into_iter().map(|it| it.code).collect();
    assert_eq!(codes, expected, "{request:?}");
    let problem = engine.recover(WHO, request).await.expect_err("refused");
    assert!(codes.contains(&problem.code), "{codes:?}: {problem}");
    let record = cluster_record(engine);
    assert!(record.active.recovery().is_none() && record.operation.is_none());
}

/// Asserts that the cluster was bootstrapped once and recovered once, and consists of `members`.
fn assert_recovered(world: &World, engine: &Engine, members: &[&str], source: &str) {
    assert_eq!(voters(world), members);
    assert_eq!(world.state().recovered.len(), 1);
    assert_bootstrapped_once(world);
    let record = cluster_record(engine);
    let names = record.spec.nodes.iter().map(|node| &*node.config.name);
    assert_eq!(Vec::from_iter(names), members);
    assert_eq!(record.bootstrap_node.as_deref(), Some(source));
    assert!(record.formation.is_formed());
    assert!(record.active.recovery().is_none() && record.dirty.is_empty());
    assert!(engine.shared.membership_lock("c").expect("store").is_none());
}

#[tokio::test(start_paused = true)]
async fn recovers_from_the_last_survivor_and_new_machines_join() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, &["n2", "n3"]).await;
    recover(&engine, recovery("", &["n2", "n3"])).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
    assert_eq!(world.state().revoked, ["n2", "n3"]);
    for name in ["n4", "n5"] {
        world.enroll(name, name);
    }
    let members = ["n1", "n4", "n5"];
    converge(&engine, file(&members)).await;
    assert_recovered(&world, &engine, &members, "n1");
}

#[tokio::test(start_paused = true)]
async fn other_survivors_are_stopped_first_and_join_again() {
    let (world, _store, engine) = formed(&FIVE).await;
    edit_node(&world, "n5", |it| it.applied = 9);
    let gone = ["n1", "n2", "n3"];
    power_off(&world, &gone).await;
    let plan = plan_recovery(&engine, recovery("", &gone)).await;
    assert_eq!(
        (plan.source.as_str(), plan.applied_index),
        ("n5", 9),
        "{plan:?}"
    );
    assert_eq!((plan.lost, plan.rejoin), (owned(&gone), owned(&["n4"])));
    let before = world.state().done.len();
    let begun = begin_recovery(&engine, recovery("n5", &gone)).await;
    // Repeating the request returns the same operation.
    let again = begin_recovery(&engine, recovery("", &gone)).await;
    assert_eq!(begun, again);
    done(&engine, &begun).await;
    assert_recovered(&world, &engine, &["n4", "n5"], "n5");
    let orders = orders_since(&world, before);
    let stop = "stop-serving n4";
    let recover = "recover-member n5";
    assert_sequence(&orders, &[stop, recover, "reset n4", "start-member n4"]);
}

#[tokio::test(start_paused = true)]
async fn control_planes_that_have_lost_only_their_data_keep_their_pods() {
    let endpoint = "endpoint: 10.0.0.100:8443\n";
    let file = kubeadm_cluster("v1.33.4", &kubeadm_nodes(3, 0), endpoint);
    let (world, _store, engine) = bootstrap(World::new(&THREE), file).await;
    let without = ["n2", "n3"];
    edit_nodes(&world, &without, |it| it.etcd.stop());
    tokio::time::sleep(SILENCE_TIMEOUT).await;
    recover(&engine, recovery("", &without)).await;
    assert_recovered(&world, &engine, &THREE, "n1");
    assert_eq!(count_orders(&world, "discard-member"), 2);
    assert_eq!(count_orders(&world, "reset"), 0);
}

/// The source dies while it forces the single-member cluster.
#[tokio::test(start_paused = true)]
async fn another_survivor_replaces_a_source_that_dies() {
    let (world, _store, engine) = formed(&FIVE).await;
    power_off(&world, &["n1", "n2", "n3"]).await;
    edit_node(&world, "n5", |it| it.dies_at = Some("recover-member"));
    begin_recovery(&engine, recovery("n5", &["n1", "n2", "n3"])).await;
    until("n5 to die", || !world.state().nodes["n5"].alive).await;
    tokio::time::sleep(SILENCE_TIMEOUT).await;
    let request = recovery("n4", &["n1", "n2", "n3", "n5"]);
    recover(&engine, request).await;
    assert_recovered(&world, &engine, &["n4"], "n4");
}

#[tokio::test(start_paused = true)]
async fn refuses_while_the_quorum_or_newer_data_may_be_available() {
    let (world, _store, engine) = formed(&THREE).await;
    assert_refused(&engine, recovery("", &[]), &["refused-quorum"]).await;
    power_off(&world, &["n3"]).await;
    // Two of three are a quorum.
    assert_refused(&engine, recovery("", &["n3"]), &["refused-quorum"]).await;
    power_off(&world, &["n2"]).await;
    assert_refused(
        &engine,
        recovery("", &[]),
        &["refused-away", "refused-away"],
    )
    .await;
    assert_refused(&engine, recovery("", &["n3"]), &["refused-away"]).await;
    let unknown_node = recovery("", &["n2", "n3", "n9"]);
    assert_refused(&engine, unknown_node, &["not-found-node"]).await;
    assert_refused(&engine, recovery("", &THREE), &["refused-alive"]).await;
    assert_refused(
        &engine,
        recovery("n3", &["n2", "n3"]),
        &["refused-no-survivor"],
    )
    .await;
    assert_eq!(
        count_orders(&world, "stop-serving") + count_orders(&world, "recover-member"),
        0
    );
}

#[tokio::test(start_paused = true)]
async fn a_source_with_older_data_is_refused() {
    let (world, _store, engine) = formed(&FIVE).await;
    edit_node(&world, "n4", |it| it.applied = 8);
    let gone = ["n1", "n2", "n3"];
    power_off(&world, &gone).await;
    assert_refused(&engine, recovery("n5", &gone), &["refused-better-copy"]).await;
    // A member that does not report its applied index may also have newer data.
    edit_node(&world, "n4", |it| it.etcd.stop());
    sleep_secs(2).await;
    assert_refused(&engine, recovery("n5", &gone), &["refused-better-copy"]).await;
    // The operator declares its data lost, so it is reset and joins again.
    let lost = ["n1", "n2", "n3", "n4"];
    recover(&engine, recovery("n5", &lost)).await;
    assert_recovered(&world, &engine, &["n4", "n5"], "n5");
}

/// Its last report said that etcd does not run, and its session has not ended yet.
#[tokio::test(start_paused = true)]
async fn a_machine_declared_lost_is_not_waited_for_once_it_falls_silent() {
    let (world, _store, engine) = formed(&THREE).await;
    if let Some(node) = world.state().nodes.get_mut("n2") {
        node.etcd.stop();
        node.dies_at = Some("stop-serving");
    }
    power_off(&world, &["n3"]).await;
    let request = recovery("", &["n2", "n3"]);
    let plan = plan_recovery(&engine, request.clone()).await;
    assert_eq!(plan.rejoin, ["n2"], "{plan:?}");
    recover(&engine, request).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
    assert_eq!(world.state().revoked, ["n2", "n3"]);
}

#[tokio::test(start_paused = true)]
async fn a_join_interrupted_by_the_quorum_loss_is_abandoned() {
    let two = ["n1", "n2"];
    let (world, _store, engine) = formed(&two).await;
    world.enroll("n3", "n3");
    edit_node(&world, "n3", |it| it.dies_at = Some("start-member"));
    let joining = begin_apply(&engine, file(&THREE)).await;
    until("n3 to die", || !world.state().nodes["n3"].alive).await;
    // The learner stays in the member list, because removing it needs a quorum.
    power_off(&world, &["n2"]).await;
    assert!(engine.shared.membership_lock("c").expect("store").is_some());
    recover(&engine, recovery("", &["n2", "n3"])).await;
    ends(&engine, &joining, "superseded").await;
    assert_recovered(&world, &engine, &["n1"], "n1");
}

#[tokio::test(start_paused = true)]
async fn a_renewal_blocked_by_the_quorum_loss_is_abandoned() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, &["n2", "n3"]).await;
    renew(&engine).await.expect("begun");
    recover(&engine, recovery("", &["n2", "n3"])).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
}

#[tokio::test(start_paused = true)]
async fn the_recovery_finishes_after_a_coordinator_crash_at_any_order() {
    for kind in [
        "stop-serving",
        "recover-member",
        "reset",
        "add-member",
        "start-member",
    ] {
        let (world, store, engine) = formed(&FIVE).await;
        power_off(&world, &["n1", "n2", "n3"]).await;
        let before = count_orders(&world, kind);
        let request = recovery("n5", &["n1", "n2", "n3"]);
        let begun = begin_recovery(&engine, request).await;
        while count_orders(&world, kind) == before {
            sleep_ms(5).await;
        }
        // Stop the engine before it has processed the result.
        engine.stop();
        sleep_secs(1).await;
        let engine = start(&world, &store);
        reconnect(&world, &["n4", "n5"]).await;
        done(&engine, &begun).await;
        assert_recovered(&world, &engine, &["n4", "n5"], "n5");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_recovery_blocks_other_operations_and_can_be_resumed() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, &["n2", "n3"]).await;
    world.state().refused.insert("recover-member");
    let request = recovery("", &["n2", "n3"]);
    let begun = begin_recovery(&engine, request.clone()).await;
    ends(&engine, &begun, "failed").await;
    assert_code(apply(&engine, file(&["n1"])).await, "refused-busy");
    world.state().refused.clear();
    let again = begin_recovery(&engine, request).await;
    assert_ne!(again, begun);
    done(&engine, &again).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
}

#[tokio::test(start_paused = true)]
async fn a_kubernetes_cluster_is_recovered_the_same_way() {
    let (world, store, engine) = formed(&THREE).await;
    let mut record = cluster_record(&engine);
    record.spec.cluster.distribution = Distribution::Kubeadm as i32;
    let put = quorate_store::Transaction::new().put(quorate_store::Key::cluster("c"), &record);
    store.commit(put).await.expect("store");
    power_off(&world, &["n2", "n3"]).await;
    let request = recovery("", &["n2", "n3"]);
    let plan = plan_recovery(&engine, request.clone()).await;
    assert!(plan.kubernetes && plan.refusals.is_empty(), "{plan:?}");
    recover(&engine, request).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
}
