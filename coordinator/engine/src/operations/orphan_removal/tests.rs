//! Tests orphaned etcd members and Node objects against fake nodes, in virtual time.

use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_model::etcd::Member;
use quorate_model::kubernetes::NodeObject;
use quorate_planner::membership::orphans::DEFAULT_DELAY_MS;
use quorate_planner::model::ChangeKind;
use quorate_proto::limits::IDLE_REPORT_MS;
use quorate_proto::v1::{KubeNode, OperationInfo, Problem, RemovalRequest};
use std::time::Duration;
use tokio::sync::mpsc;

/// Differs from the bootstrapped cluster's file, so applying it starts an operation.
fn changed_file(members: usize) -> String {
    file(members, false) + "snapshots: {every: never}\n"
}

const ORPHAN_ID: u64 = 0x99;
const URL: &str = "https://10.0.0.77:2380";

/// Long enough for an orphan to be detected and removed.
fn cleanup_time() -> Duration {
    Duration::from_millis(DEFAULT_DELAY_MS) + Duration::from_millis(u64::from(3 * IDLE_REPORT_MS))
}

fn add(world: &World, name: &str, learner: bool) {
    world.state().clusters[0].members.push(Member {
        id: ORPHAN_ID,
        name: name.to_owned(),
        peer_url: URL.to_owned(),
        learner,
        ..Member::default()
    });
}

fn listed(world: &World) -> bool {
    world.state().members().iter().any(|it| it.id == ORPHAN_ID)
}

async fn orphans(engine: &Engine) -> Vec<Problem> {
    status(engine).await.orphans
}

fn orphan_removal() -> RemovalRequest {
    RemovalRequest {
        member: ORPHAN_ID,
        cluster: "c".into(),
        ..RemovalRequest::default()
    }
}

#[tokio::test(start_paused = true)]
async fn an_unstarted_orphan_is_removed_automatically() {
    for learner in [true, false] {
        let (world, _store, engine) = three_members().await;
        add(&world, "", learner);
        sleep_ms(DEFAULT_DELAY_MS / 2).await;
        assert!(listed(&world), "it may be about to start");
        let reported = orphans(&engine).await;
        assert_eq!(reported[0].r#where, URL, "{reported:?}");
        assert!(
            reported[0].next.contains("removed after 5 min"),
            "{reported:?}"
        );
        tokio::time::sleep(cleanup_time()).await;
        assert!(!listed(&world), "learner: {learner}");
        assert_eq!(orphans(&engine).await, []);
        assert_eq!(voters(&world), THREE);
        assert_eq!(status(&engine).await.health, "healthy");
        let lock = engine.shared.membership_lock("c").expect("store");
        assert!(lock.is_none(), "{lock:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_started_orphan_is_reported_and_removed_on_request() {
    for learner in [true, false] {
        let (world, _store, engine) = three_members().await;
        add(&world, "stranger", learner);
        tokio::time::sleep(cleanup_time()).await;
        assert!(listed(&world), "it has data");
        let command = "quorate member remove 99 --cluster c";
        let reported = orphans(&engine).await;
        assert!(reported[0].next.contains(command), "{reported:?}");
        let problems = check_problems(&engine).await;
        let named = problems.iter().any(|it| it.next.contains(command));
        assert!(named, "check reports it too");

        let plan = accepted(engine.plan_removal(WHO, orphan_removal())).await;
        assert_eq!(plan.refusals, []);
        remove(&engine, orphan_removal()).await;
        assert!(!listed(&world));
        assert_eq!(voters(&world), THREE);
        assert_eq!(cluster_record(&engine).active.orphan_removal(), None);
    }
}

/// The orphan appears after a joining node has taken the membership lock, but before that node is added to etcd.
#[tokio::test(start_paused = true)]
async fn a_joining_node_releases_the_lock_for_an_orphan_removal() {
    let (world, _store, engine) = three_members().await;
    world.enroll("n4", "n4");
    world.state().refused.insert("add-member");
    let operation = begin_apply(&engine, changed_file(4)).await;
    let (to, mut events) = mpsc::channel(1);
    let watch = engine.shared.operation_events.watch(&operation);
    tokio::spawn(watch.stream_to(OperationInfo::default(), to));
    let joins = || {
        let lock = engine.shared.membership_lock("c").expect("store");
        lock.is_some_and(|it| it.change.kind == ChangeKind::Join)
    };
    while !joins() {
        sleep_ms(50).await;
    }
    add(&world, "", true);
    sleep_secs(1).await;
    world.state().refused.clear();
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n1", "n2", "n3", "n4"]);
    let mut lines = Vec::new();
    while let Some(event) = events.recv().await {
        let event = event.expect("an event");
        lines.push(format!("{} {}", event.line_node, event.line));
    }
    let released = "n4 waits for its turn again; the membership lock was released: ";
    let waits = lines.iter().any(|it| it.starts_with(released));
    assert!(waits, "{lines:?}");
}

/// An operator can start another operation while the removal is blocked.
#[tokio::test(start_paused = true)]
async fn apply_supersedes_a_blocked_orphan_removal() {
    let (world, _store, engine) = three_members().await;
    add(&world, "stranger", false);
    sleep_secs(30).await;
    world.state().refused.insert("remove-member");
    let started = begin_removal(&engine, orphan_removal()).await;
    sleep_secs(5).await;
    assert_eq!(
        operation_record(&engine, &started).state.as_str(),
        "running"
    );
    world.state().refused.clear();
    converge(&engine, changed_file(3)).await;
    assert_eq!(cluster_record(&engine).active.orphan_removal(), None);
    assert!(listed(&world), "the removal was superseded");
}

#[tokio::test(start_paused = true)]
async fn removal_is_refused_for_a_non_orphan_or_without_quorum() {
    let (world, _store, engine) = three_members().await;
    add(&world, "stranger", false);
    let refused = async |request| refused_removal(&engine, request).await.code;
    sleep_secs(30).await;
    let member = |member| RemovalRequest {
        member,
        ..orphan_removal()
    };
    let of_n1 = world.state().members()[0].id;
    assert_eq!(refused(member(of_n1)).await, "refused-of-node");
    assert_eq!(refused(member(0x98)).await, "not-found-member");
    // Stop n3. The two remaining voters would be enough without the orphan.
    power_off(&world, &["n3"]).await;
    // But only two of the four current voters respond, so there is no quorum.
    assert_eq!(refused(orphan_removal()).await, "refused-quorum-loss");
    assert!(listed(&world));
}

#[tokio::test(start_paused = true)]
async fn a_node_object_without_kubelet_status_is_deleted_automatically() {
    let (world, _store, engine) = bootstrap(World::new(&THREE), three_control_planes()).await;
    let object = |name: &str, version: &str, ready| KubeNode {
        name: name.to_owned(),
        kubelet_version: version.to_owned(),
        ready,
        ..KubeNode::default()
    };
    for node in [
        object("blank", "", false),
        object("silent", "v1.33.13", false),
        object("joined", "v1.33.13", true),
    ] {
        let object = NodeObject {
            node,
            ..NodeObject::default()
        };
        let objects = &mut world.state().kubernetes.nodes;
        objects.insert(object.node.name.clone(), object);
    }
    sleep_ms(DEFAULT_DELAY_MS / 2).await;
    let next = |reported: &[Problem], name: &str| {
        let found = reported.iter().find(|it| it.r#where == name);
        found.map(|it| it.next.clone()).unwrap_or_default()
    };
    let reported = orphans(&engine).await;
    assert!(next(&reported, "blank").contains("deleted after 5 min"));
    assert!(next(&reported, "silent").contains("kubectl delete node silent"));
    assert!(next(&reported, "joined").contains("kubectl drain joined"));
    tokio::time::sleep(cleanup_time()).await;
    let left: Vec<String> = world.state().kubernetes.nodes.keys().cloned().collect();
    assert_eq!(left, ["joined", "n1", "n2", "n3", "silent"]);
    assert_eq!(orphans(&engine).await.len(), 2);
}
