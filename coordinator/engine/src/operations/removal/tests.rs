//! Tests removals and replacements against fake nodes, in virtual time.

use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_planner::model::{ChangeKind, MembershipChange, NodeName, Time};
use quorate_proto::limits::ACTIVE_REPORT_MS;
use quorate_proto::v1::*;
use quorate_state::MembershipLockRecord;
use quorate_store::{Key, Transaction};
use std::sync::Arc;
use std::time::Duration;

mod kubernetes;
mod replacement;
mod restart;
mod revocation;
mod settings;

const TICK: Duration = Duration::from_millis(20);

fn file(members: &[&str]) -> String {
    let head = "name: c\ndistribution: etcd\nendpoint: 10.0.0.99:2379\nloadBalancer: {mode: managed}\nnodes:\n";
    head.to_owned() + &etcd_nodes(members) + BALANCER
}

async fn formed(members: &[&str]) -> Cluster {
    let names: Vec<&str> = members.iter().copied().chain(["lb"]).collect();
    bootstrap(World::new(&names), file(members)).await
}

fn replacement(node: &str, successor: &str, address: &str) -> RemovalRequest {
    RemovalRequest {
        replace: true,
        successor: successor.into(),
        address: address.into(),
        ..removal(node)
    }
}

/// The node names in the desired state. Asserts that no removal is active.
fn desired_nodes(engine: &Engine) -> Vec<String> {
    let record = cluster_record(engine);
    assert_eq!(record.active.removal(), None);
    let nodes = record.spec.nodes.iter();
    nodes.map(|node| node.config.name.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_healthy_member_is_removed_gracefully_and_can_rejoin() {
    let (world, _store, engine) = formed(&THREE).await;
    let before = world.state().done.len();
    let plan = accepted(engine.plan_removal(WHO, removal("n1"))).await;
    let numbers = |it: &QuorumEffect| (it.voters, it.quorum, it.tolerance);
    let effects: Vec<_> = plan.quorum.iter().map(numbers).collect();
    assert_eq!(effects, [(3, 2, 1), (2, 2, 0)], "{plan:#?}");
    assert!(
        plan.warnings[0].contains("3 voters tolerate 1"),
        "{plan:#?}"
    );

    // n1 is also the bootstrap node and the leader.
    remove(&engine, removal("n1")).await;
    assert_eq!(voters(&world), ["n2", "n3"]);
    assert_eq!(desired_nodes(&engine), ["n2", "n3", "lb"]);
    let orders = orders_since(&world, before);
    let out = "configure-load-balancer lb";
    let stop = "stop-serving n1";
    assert_sequence(&orders, &[out, stop, "remove-member", "reset n1"]);
    let drained: Vec<&String> = orders.iter().filter(|it| it.starts_with("drain")).collect();
    assert!(drained.is_empty(), "etcd has no pods: {drained:?}");
    assert_eq!(world.state().revoked, ["n1"]);

    // A file without n1 changes nothing, and a file with n1 joins it again.
    let (_, nothing) = apply(&engine, file(&["n2", "n3"])).await.expect("applied");
    assert!(nothing);
    world.enroll("n1", "n1-again");
    let operation = begin_apply(&engine, file(&THREE)).await;
    // The new session has to be told the report interval again.
    let paced = || world.state().nodes["n1"].paced_ms;
    until("n1 to use the faster report interval", || {
        paced() == ACTIVE_REPORT_MS
    })
    .await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), THREE);
    assert_bootstrapped_once(&world);
}

#[tokio::test(start_paused = true)]
async fn connections_drain_with_a_countdown_before_the_member_stops() {
    let (world, _store, engine) = formed(&THREE).await;
    begin_removal(&engine, removal("n3")).await;
    until("out of the pool", || !in_pool(&world, "n3")).await;
    let out = world.now_ms();
    sleep_secs(3).await;
    let waits = wait_reasons(&engine).await;
    assert!(
        waits.contains("another 2 s") || waits.contains("another 3 s"),
        "{waits}"
    );
    until("stopped", || !world.state().nodes["n3"].etcd.runs()).await;
    let elapsed = world.now_ms() - out;
    let least = quorate_planner::rollout::CONNECTIONS_END_MS;
    assert!(elapsed >= least, "{elapsed} ms");
}

#[tokio::test(start_paused = true)]
async fn a_dead_member_is_removed_with_the_dead_flag() {
    let (world, _store, engine) = formed(&THREE).await;
    let alive = refused_removal(&engine, dead(removal("n3"))).await;
    assert_eq!(alive.code, "refused-alive");
    power_off(&world, &["n3"]).await;
    let away = refused_removal(&engine, removal("n3")).await;
    assert_eq!(away.code, "refused-away");
    assert!(away.next.contains("--dead"), "{away}");
    let before = world.state().done.len();
    remove(&engine, dead(removal("n3"))).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
    assert_eq!(desired_nodes(&engine), ["n1", "n2", "lb"]);
    let orders = orders_since(&world, before);
    assert!(!orders.iter().any(|it| it.ends_with("n3")), "{orders:?}");
    assert_eq!(world.state().revoked, ["n3"]);
}

/// The join holds the membership lock until the node serves, which it never will.
#[tokio::test(start_paused = true)]
async fn a_node_that_died_after_promotion_can_be_removed() {
    let (world, store, engine) = formed(&THREE).await;
    power_off(&world, &["n3"]).await;
    let node = NodeName("n3".into());
    let change = MembershipChange {
        started: true,
        ..MembershipChange::new(ChangeKind::Join, &node, "https://10.0.0.3:2380", Time(0))
    };
    let lock = Transaction::new().put(Key::membership_lock("c"), &MembershipLockRecord { change });
    store.commit(lock).await.expect("written");
    remove(&engine, dead(removal("n3"))).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_quorum_refusal_shows_the_voter_counts() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, &["n2"]).await;
    let one_down = refused_removal(&engine, removal("n3")).await;
    assert_eq!(one_down.code, "refused-quorum-loss");
    let numbers = "1 of 2 voters would be healthy; 2 are needed";
    assert!(one_down.what.contains(numbers), "{one_down}");
    power_off(&world, &["n3"]).await;
    let two_down = refused_removal(&engine, dead(removal("n3"))).await;
    assert_eq!(two_down.code, "refused-quorum-loss");
    let numbers = "1 of 3 voters respond; 2 are needed";
    assert!(two_down.what.contains(numbers), "{two_down}");
    assert_eq!(voters(&world).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_are_refused_before_any_change() {
    let (world, _store, engine) = formed(&THREE).await;
    let before = world.state().done.len();
    for (request, code) in [
        (removal("n9"), "not-found-node"),
        (removal("lb"), "refused-endpoint"),
        (replacement("n1", "N 9", "10.0.0.9"), "invalid-name"),
        (replacement("n1", "n2", "10.0.0.9"), "invalid-name"),
        (replacement("n1", "n9", "10.0.0.2"), "invalid-address"),
        (replacement("n1", "n9", "127.0.0.1"), "invalid-address"),
        (replacement("n1", "n9", ""), "invalid-address"),
        (replacement("n1", "", "10.0.0.9"), "invalid-address"),
    ] {
        let problem = engine.remove_node(WHO, request.clone()).await;
        let problem = problem.expect_err(code);
        let found = problem.code == code || problem.cause.contains("own address");
        assert!(found, "{request:?}: {problem}");
    }
    assert_eq!(world.state().done.len(), before, "nothing was ordered");
}

#[tokio::test(start_paused = true)]
async fn a_removal_excludes_other_operations() {
    let (world, _store, engine) = formed(&THREE).await;
    let operation = begin_removal(&engine, removal("n3")).await;
    let repeated = begin_removal(&engine, removal("n3")).await;
    assert_eq!(
        repeated, operation,
        "a repeated request starts no new operation"
    );
    let other = engine.remove_node(WHO, removal("n2")).await;
    assert_eq!(other.expect_err("one at a time").code, "refused-busy");
    assert_code(apply(&engine, file(&THREE)).await, "refused-busy");
    let rotation = rotation_to("10.0.0.99", 7379);
    let rotated = engine.rotate_endpoint(WHO, rotation.clone()).await;
    assert_eq!(rotated.expect_err("rotation").code, "refused-busy");
    let renewed = renew(&engine).await;
    assert_eq!(renewed.expect_err("renewal").code, "refused-busy");
    done(&engine, &operation).await;

    // A rotation also blocks a removal.
    let started = accepted(engine.rotate_endpoint(WHO, rotation)).await;
    let busy = engine.remove_node(WHO, removal("n2")).await;
    assert_eq!(busy.expect_err("rotating").code, "refused-busy");
    done(&engine, &started.operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_fails_early_leaves_the_member_in_place() {
    let (world, _store, engine) = formed(&THREE).await;
    world.state().refused.insert("stop-serving");
    let operation = begin_removal(&engine, removal("n3")).await;
    ends(&engine, &operation, "failed").await;
    assert_eq!(voters(&world), THREE);
    assert_eq!(desired_nodes(&engine), ["n1", "n2", "n3", "lb"]);
    until("back in the pool", || in_pool(&world, "n3")).await;
    world.state().refused.clear();
    remove(&engine, removal("n3")).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_etcd_refuses_releases_the_lock_and_can_be_resumed() {
    let (world, _store, engine) = formed(&THREE).await;
    world.state().refused.insert("remove-member");
    let operation = begin_removal(&engine, removal("n3")).await;
    ends(&engine, &operation, "failed").await;
    assert!(engine.shared.membership_lock("c").expect("store").is_none());
    let record = cluster_record(&engine);
    assert!(
        record.active.removal().is_some_and(|it| it.stopped),
        "it has stopped serving"
    );
    world.state().refused.clear();
    remove(&engine, removal("n3")).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

/// The node dies after its removal from etcd. Repeating the command with `--dead` completes the removal.
#[tokio::test(start_paused = true)]
async fn a_node_that_dies_during_removal_can_be_declared_dead() {
    let (world, _store, engine) = formed(&THREE).await;
    edit_node(&world, "n3", |it| it.dies_at = Some("reset"));
    begin_removal(&engine, removal("n3")).await;
    until("removed", || voters(&world) == ["n1", "n2"]).await;
    until("dead", || !world.state().nodes["n3"].alive).await;
    sleep_secs(60).await;
    remove(&engine, dead(removal("n3"))).await;
    assert_eq!(desired_nodes(&engine), ["n1", "n2", "lb"]);
    assert_eq!(engine.shared.pending_orders("c").expect("store").len(), 0);
}

/// A failing storage check blocks the removal and its reason is shown. The removal continues once the check passes.
#[tokio::test(start_paused = true)]
async fn the_storage_check_blocks_a_removal_until_it_passes() {
    let with_check = |members: &[&str]| {
        let check = "storage: {check: {command: [/usr/local/sbin/storage-ok]}}\n";
        format!("{}{check}", file(members))
    };
    for skip_check in [false, true] {
        let (world, _, engine) = unformed(&["n1", "n2", "n3", "lb"]);
        let text = with_check(&THREE);
        converge(&engine, text.clone()).await;
        let plan = plan_request(text.replace("storage-ok", "anything"));
        let denied = submit(&engine, "operator/bob", plan).await;
        assert_code(denied, "denied-storage-command");
        world.state().storage = Some("1 of 3 copies".to_owned());
        let request = RemovalRequest {
            without_storage: skip_check,
            ..removal("n3")
        };
        let operation = begin_removal(&engine, request).await;
        if !skip_check {
            sleep_secs(120).await;
            assert_eq!(voters(&world), THREE);
            let waits = wait_reasons(&engine).await;
            assert_contains(&waits, "refuses to take n3 down: 1 of 3 copies");
            let stopped = count_orders(&world, "stop-serving") > 0;
            assert!(!stopped, "stopped although the storage check failed");
            world.state().storage = None;
        }
        done(&engine, &operation).await;
        assert_eq!(voters(&world), ["n1", "n2"]);
        let asked = count_orders(&world, "check-storage") > 0;
        assert_eq!(asked, !skip_check);
    }
}
