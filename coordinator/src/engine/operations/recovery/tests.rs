//! Tests recoveries against fake nodes, in virtual time.

mod snapshots;

use crate::engine::agents::AgentEvent;
use crate::engine::api::Engine;
use crate::engine::testing::World;
use crate::engine::tests::{
    Cluster, apply, bootstrap, converge, done, edit_node, end, etcd_nodes, start, voters,
};
use quorate_proto::v1::*;
use std::time::Duration;

const WHO: &str = "admin/test";
const THREE: [&str; 3] = ["n1", "n2", "n3"];
/// Long enough for a silent node to count as unreachable.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

fn file(members: &[&str]) -> String {
    "name: c\ndistribution: etcd\nnodes:\n".to_owned() + &etcd_nodes(members)
}

async fn formed(members: &[&str]) -> Cluster {
    bootstrap(World::new(members), file(members)).await
}

async fn power_off(world: &World, nodes: &[&str]) {
    for node in nodes {
        world.state().nodes.get_mut(*node).expect("node").alive = false;
    }
    tokio::time::sleep(SILENCE_TIMEOUT).await;
}

fn request(from: &str, without: &[&str]) -> RecoveryRequest {
    RecoveryRequest {
        cluster: "c".into(),
        from_member: from.into(),
        without: without.iter().map(|it| (*it).to_owned()).collect(),
        snapshot: String::new(),
    }
}

/// Returns the codes of the plan's refusals, and asserts that starting the recovery is refused too.
async fn refused(engine: &Engine, request: RecoveryRequest) -> Vec<String> {
    let plan = engine.plan_recovery(WHO, request.clone()).await;
    let codes: Vec<String> = plan
        .expect("a plan")
        .refusals
        .into_iter()
        .map(|it| it.code)
        .collect();
    let problem = engine.recover(WHO, request).await.expect_err("refused");
    assert!(codes.contains(&problem.code), "{codes:?}: {problem}");
    let record = engine.shared.cluster("c").expect("store").expect("cluster");
    assert!(record.active.recovery().is_none() && record.operation.is_none());
    codes
}

fn count(world: &World, kind: &str) -> usize {
    world.state().done.iter().filter(|it| it.1 == kind).count()
}

/// Asserts that the cluster was bootstrapped once and recovered once, and consists of `members`.
fn assert_recovered(world: &World, engine: &Engine, members: &[&str], source: &str) {
    assert_eq!(voters(world), members);
    assert_eq!(world.state().recovered.len(), 1);
    assert_eq!(
        (count(world, "init"), count(world, "create-authority")),
        (1, 1)
    );
    let record = engine.shared.cluster("c").expect("store").expect("cluster");
    let names = record
        .spec
        .nodes
        .iter()
        .map(|node| node.config.name.clone());
    assert_eq!(names.collect::<Vec<_>>(), members);
    assert_eq!(record.bootstrap_node.as_deref(), Some(source));
    assert!(record.formed && record.active.recovery().is_none() && record.dirty.is_empty());
    assert!(engine.shared.membership_lock("c").expect("store").is_none());
}

#[tokio::test(start_paused = true)]
async fn recovers_from_the_last_survivor_and_new_machines_join() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, &["n2", "n3"]).await;
    let begun = engine.recover(WHO, request("", &["n2", "n3"])).await;
    done(&engine, &begun.expect("begun").operation).await;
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
    let five = ["n1", "n2", "n3", "n4", "n5"];
    let (world, _store, engine) = formed(&five).await;
    world.state().nodes.get_mut("n5").expect("node").applied = 9;
    power_off(&world, &["n1", "n2", "n3"]).await;
    let gone = ["n1", "n2", "n3"];
    let plan = engine
        .plan_recovery(WHO, request("", &gone))
        .await
        .expect("plan");
    assert_eq!(
        (plan.source.as_str(), plan.applied_index),
        ("n5", 9),
        "{plan:?}"
    );
    assert_eq!(
        (plan.lost, plan.rejoin),
        (gone.map(str::to_owned).to_vec(), vec!["n4".to_owned()])
    );
    let before = world.state().done.len();
    let begun = engine
        .recover(WHO, request("n5", &gone))
        .await
        .expect("begun");
    // Repeating the request returns the same operation.
    let again = engine
        .recover(WHO, request("", &gone))
        .await
        .expect("begun");
    assert_eq!(begun.operation, again.operation);
    done(&engine, &begun.operation).await;
    assert_recovered(&world, &engine, &["n4", "n5"], "n5");
    let state = world.state();
    let orders: Vec<String> = state.done[before..]
        .iter()
        .map(|(node, kind)| format!("{kind} {node}"))
        .collect();
    let at = |order: &str| {
        orders
            .iter()
            .position(|it| it == order)
            .unwrap_or_else(|| panic!("{order}: {orders:?}"))
    };
    assert!(at("stop-serving n4") < at("recover-member n5"));
    assert!(at("recover-member n5") < at("reset n4") && at("reset n4") < at("start-member n4"));
}

/// The source dies while it forces the single-member cluster.
#[tokio::test(start_paused = true)]
async fn another_survivor_replaces_a_source_that_dies() {
    let five = ["n1", "n2", "n3", "n4", "n5"];
    let (world, _store, engine) = formed(&five).await;
    power_off(&world, &["n1", "n2", "n3"]).await;
    world.state().nodes.get_mut("n5").expect("node").dies_at = Some("recover-member");
    let begun = engine
        .recover(WHO, request("n5", &["n1", "n2", "n3"]))
        .await;
    begun.expect("begun");
    while world.state().nodes["n5"].alive {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    tokio::time::sleep(SILENCE_TIMEOUT).await;
    let recovery = request("n4", &["n1", "n2", "n3", "n5"]);
    let begun = engine.recover(WHO, recovery).await.expect("begun");
    done(&engine, &begun.operation).await;
    assert_recovered(&world, &engine, &["n4"], "n4");
}

#[tokio::test(start_paused = true)]
async fn refuses_while_the_quorum_or_newer_data_may_be_available() {
    let (world, _store, engine) = formed(&THREE).await;
    assert_eq!(refused(&engine, request("", &[])).await, ["refused-quorum"]);
    power_off(&world, &["n3"]).await;
    // Two of three are a quorum.
    assert_eq!(
        refused(&engine, request("", &["n3"])).await,
        ["refused-quorum"]
    );
    power_off(&world, &["n2"]).await;
    assert_eq!(
        refused(&engine, request("", &[])).await,
        ["refused-away", "refused-away"]
    );
    assert_eq!(
        refused(&engine, request("", &["n3"])).await,
        ["refused-away"]
    );
    let unknown_node = request("", &["n2", "n3", "n9"]);
    assert_eq!(refused(&engine, unknown_node).await, ["not-found-node"]);
    let alive = refused(&engine, request("", &["n1", "n2", "n3"])).await;
    assert_eq!(alive, ["refused-alive"]);
    let dead = refused(&engine, request("n3", &["n2", "n3"])).await;
    assert_eq!(dead, ["refused-no-survivor"]);
    assert_eq!(
        count(&world, "stop-serving") + count(&world, "recover-member"),
        0
    );
}

#[tokio::test(start_paused = true)]
async fn a_source_with_older_data_is_refused() {
    let five = ["n1", "n2", "n3", "n4", "n5"];
    let (world, _store, engine) = formed(&five).await;
    world.state().nodes.get_mut("n4").expect("node").applied = 8;
    power_off(&world, &["n1", "n2", "n3"]).await;
    let gone = ["n1", "n2", "n3"];
    assert_eq!(
        refused(&engine, request("n5", &gone)).await,
        ["refused-better-copy"]
    );
    // A member that does not report its applied index may also have newer data.
    edit_node(&world, "n4", |it| it.etcd.stop());
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(
        refused(&engine, request("n5", &gone)).await,
        ["refused-better-copy"]
    );
    // The operator declares its data lost, so it is reset and joins again.
    let lost = ["n1", "n2", "n3", "n4"];
    let begun = engine
        .recover(WHO, request("n5", &lost))
        .await
        .expect("begun");
    done(&engine, &begun.operation).await;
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
    let recovery = request("", &["n2", "n3"]);
    let plan = engine
        .plan_recovery(WHO, recovery.clone())
        .await
        .expect("plan");
    assert_eq!(plan.rejoin, ["n2"], "{plan:?}");
    let begun = engine.recover(WHO, recovery).await.expect("begun");
    done(&engine, &begun.operation).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
    assert_eq!(world.state().revoked, ["n2", "n3"]);
}

#[tokio::test(start_paused = true)]
async fn a_join_interrupted_by_the_quorum_loss_is_abandoned() {
    let two = ["n1", "n2"];
    let (world, _store, engine) = formed(&two).await;
    world.enroll("n3", "n3");
    world.state().nodes.get_mut("n3").expect("node").dies_at = Some("start-member");
    let (joining, _) = apply(&engine, file(&THREE)).await.expect("applied");
    while world.state().nodes["n3"].alive {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // The learner stays in the member list, because removing it needs a quorum.
    world.state().nodes.get_mut("n2").expect("node").alive = false;
    tokio::time::sleep(SILENCE_TIMEOUT).await;
    assert!(engine.shared.membership_lock("c").expect("store").is_some());
    let begun = engine.recover(WHO, request("", &["n2", "n3"])).await;
    done(&engine, &begun.expect("begun").operation).await;
    assert_eq!(end(&engine, &joining).await.state.as_str(), "superseded");
    assert_recovered(&world, &engine, &["n1"], "n1");
}

#[tokio::test(start_paused = true)]
async fn a_renewal_blocked_by_the_quorum_loss_is_abandoned() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, &["n2", "n3"]).await;
    let renewal = RenewClusterCertificatesRequest {
        cluster: "c".into(),
        nodes: Vec::new(),
    };
    let renewal = engine.renew_cluster_certificates(WHO, renewal).await;
    renewal.expect("begun");
    let begun = engine.recover(WHO, request("", &["n2", "n3"])).await;
    done(&engine, &begun.expect("begun").operation).await;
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
        let five = ["n1", "n2", "n3", "n4", "n5"];
        let (world, store, engine) = formed(&five).await;
        power_off(&world, &["n1", "n2", "n3"]).await;
        let before = count(&world, kind);
        let request = request("n5", &["n1", "n2", "n3"]);
        let begun = engine.recover(WHO, request).await.expect("begun").operation;
        while count(&world, kind) == before {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // Stop the engine before it has processed the result.
        engine.stop();
        tokio::time::sleep(Duration::from_secs(1)).await;
        let engine = start(&world, &store);
        let events = world.state().events.clone().expect("events");
        for node in ["n4", "n5"] {
            let event = AgentEvent::Connected(node.to_owned(), Default::default());
            events.send(event).await.expect("engine");
        }
        done(&engine, &begun).await;
        assert_recovered(&world, &engine, &["n4", "n5"], "n5");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_recovery_blocks_other_operations_and_can_be_resumed() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, &["n2", "n3"]).await;
    world.state().refused.insert("recover-member");
    let recovery = request("", &["n2", "n3"]);
    let begun = engine.recover(WHO, recovery.clone()).await.expect("begun");
    let record = end(&engine, &begun.operation).await;
    assert_eq!(record.state.as_str(), "failed");
    let busy = apply(&engine, file(&["n1"])).await.expect_err("busy");
    assert_eq!(busy.code, "refused-busy", "{busy}");
    world.state().refused.clear();
    let again = engine.recover(WHO, recovery).await.expect("begun");
    assert_ne!(again.operation, begun.operation);
    done(&engine, &again.operation).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
}

#[tokio::test(start_paused = true)]
async fn a_kubernetes_cluster_is_recovered_the_same_way() {
    let (world, store, engine) = formed(&THREE).await;
    let mut record = engine.shared.cluster("c").expect("store").expect("cluster");
    record.spec.cluster.distribution = Distribution::Kubeadm as i32;
    let put = crate::store::Transaction::new().put(crate::store::Key::cluster("c"), &record);
    store.commit(put).await.expect("store");
    power_off(&world, &["n2", "n3"]).await;
    let recovery = request("", &["n2", "n3"]);
    let plan = engine
        .plan_recovery(WHO, recovery.clone())
        .await
        .expect("plan");
    assert!(plan.kubernetes && plan.refusals.is_empty(), "{plan:?}");
    let begun = engine.recover(WHO, recovery).await.expect("begun");
    done(&engine, &begun.operation).await;
    assert_recovered(&world, &engine, &["n1"], "n1");
}
