//! Tests in which fake nodes die, go silent and return, in virtual time.

use crate::api::Engine;
use crate::observe::isolation;
use crate::shared::Decide;
use crate::testing::World;
use crate::tests::*;
use quorate_planner::round;
use quorate_store::Store;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const NODES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
/// Longer than anything here takes.
const LONG: Duration = Duration::from_secs(120);
const TICK: Duration = Duration::from_millis(100);

/// Three control planes and two workers.
async fn running_cluster(policy: &str) -> Cluster {
    bootstrap(World::new(&NODES), file(policy)).await
}

fn file(policy: &str) -> String {
    let more = format!("deadNodes: {policy}\n");
    kubeadm_cluster("v1.33.13", &kubeadm_nodes(3, 2), &more)
}

fn set_terminating(world: &World, node: &str, pods: u32) {
    let objects = &mut world.state().kubernetes.nodes;
    objects.get_mut(node).expect("node").terminating = pods;
}

fn tainted(world: &World) -> Vec<String> {
    let state = world.state();
    let tainted = state
        .kubernetes
        .nodes
        .iter()
        .filter(|(_, node)| node.tainted);
    tainted.map(|(name, _)| name.clone()).collect()
}

/// Returns how long the condition took to become true, or `None` on timeout.
async fn time_until(mut is: impl FnMut() -> bool) -> Option<Duration> {
    let begun = tokio::time::Instant::now();
    while !is() {
        if begun.elapsed() > LONG {
            return None;
        }
        tokio::time::sleep(TICK).await;
    }
    Some(begun.elapsed())
}

async fn until_tainted(world: &World) -> Option<Duration> {
    time_until(|| !tainted(world).is_empty()).await
}

async fn until_untainted(world: &World) -> Option<Duration> {
    time_until(|| tainted(world).is_empty()).await
}

fn out_of_service(engine: &Engine) -> Vec<String> {
    cluster_record(engine)
        .out_of_service
        .keys()
        .cloned()
        .collect()
}

fn is_in_cluster(engine: &Engine, node: &str) -> bool {
    cluster_record(engine).spec.node(node).is_some()
}

/// A volume's revert expects no copies on a machine that has neither enrolled nor a Node.
#[tokio::test(start_paused = true)]
async fn a_missing_node_object_is_known_without_a_policy() {
    let (world, store, engine) = running_cluster("{policy: 'off'}").await;
    engine.shared.stop();
    let missing = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&missing);
    let counting: Decide = Arc::new(move |facts, desired, now| {
        let nodes = facts.nodes.values();
        let without = nodes.filter(|node| node.liveness.has_no_object);
        count.store(without.count(), Ordering::Relaxed);
        round::next(facts, desired, now)
    });
    let _engine = start_with(&world, &store, counting);
    tokio::time::sleep(LONG).await;
    assert_eq!(missing.load(Ordering::Relaxed), 0);

    set_alive(&world, &["n5"], false);
    world.state().kubernetes.nodes.remove("n5");
    tokio::time::sleep(LONG).await;
    assert_eq!(missing.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_is_tainted_until_its_old_pods_are_gone() {
    for node in ["n3", "n4"] {
        let (world, store, engine) = running_cluster("{policy: taint}").await;
        tokio::time::sleep(LONG).await;
        assert!(tainted(&world).is_empty(), "nobody has died");
        set_alive(&world, &[node], false);
        let took = until_tainted(&world).await.expect("tainted");
        assert_eq!(tainted(&world), [node]);
        let seconds = took.as_secs();
        assert!((15..30).contains(&seconds), "{node}: after {seconds} s");
        tokio::time::sleep(LONG).await;
        assert_eq!(count_orders(&world, "taint-node"), 1, "once");
        assert_eq!(out_of_service(&engine), [node]);
        let shown = status(&engine).await;
        let row = shown.nodes.iter().find(|it| it.name == node);
        assert!(
            row.is_some_and(|it| it.detail.contains("out of service")),
            "{shown:#?}"
        );

        // The record survives a restart of the coordinator.
        engine.shared.stop();
        let engine = start(&world, &store);
        set_terminating(&world, node, 1);
        set_alive(&world, &[node], true);
        assert_eq!(until_untainted(&world).await, None, "not clean");
        assert_contains(&wait_reasons(&engine).await, "1 of its old pods");
        set_terminating(&world, node, 0);
        assert!(until_untainted(&world).await.is_some(), "{node} is back");
        tokio::time::sleep(TICK * 10).await;
        assert!(out_of_service(&engine).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_dead_if_only_its_agent_is_silent() {
    for node in ["n3", "n4"] {
        let (world, _store, engine) = running_cluster("{policy: taint}").await;
        edit_node(&world, node, |it| it.muted = true);
        assert_eq!(until_tainted(&world).await, None, "{node}");
        let waits = wait_reasons(&engine).await;
        assert!(
            waits.contains("s agent is silent, but") || waits.contains("counts as dead in"),
            "{waits}"
        );
    }
}

/// The coordinator cannot distinguish its own network partition from the death of many nodes.
#[tokio::test(start_paused = true)]
async fn the_policy_pauses_if_most_nodes_are_silent_or_too_few_workers_are_healthy() {
    let two_workers = "{policy: taint, minHealthyWorkers: 2}";
    for (policy, silent, reason) in [
        ("{policy: taint}", &NODES[2..], "3 of 5 nodes are silent"),
        (two_workers, &NODES[3..4], "1 healthy workers, 2 are needed"),
    ] {
        let (world, _store, engine) = running_cluster(policy).await;
        set_alive(&world, silent, false);
        assert_eq!(until_tainted(&world).await, None, "{reason}");
        assert_contains(&wait_reasons(&engine).await, reason);
    }
}

#[tokio::test(start_paused = true)]
async fn no_node_is_tainted_without_a_policy() {
    let (world, _store, _engine) = running_cluster("{}").await;
    set_alive(&world, &["n4"], false);
    assert_eq!(until_tainted(&world).await, None);
}

/// This includes a node that dies while the coordinator is down, because its confirmation is stored.
#[tokio::test(start_paused = true)]
async fn a_node_is_tainted_after_it_has_fenced_itself() {
    let (world, store, engine) = running_cluster("{policy: fence}").await;
    tokio::time::sleep(LONG).await;
    let record = cluster_record(&engine);
    assert_eq!(record.isolation.armed.len(), NODES.len(), "{record:?}");
    assert_eq!(record.isolation.fence_ms, 12_000);
    let cached = engine.shared.cached_cluster(&record.name).unwrap().unwrap();
    let settings = isolation::terms(&record, &cached.desired).expect("told");
    assert_eq!(settings.witnesses, 2);
    let members: Vec<String> = record
        .spec
        .members()
        .map(|it| format!("{}:6443", it.config.address))
        .collect();
    let asked = settings.api_servers.iter();
    let asked: Vec<String> = asked.map(|it| format!("{}:{}", it.host, it.port)).collect();
    assert!(asked == members && asked.len() == 3, "{asked:?}");
    engine.shared.stop();
    set_alive(&world, &["n4"], false);
    let engine = start(&world, &store);
    let took = until_tainted(&world).await.expect("tainted");
    assert!((18..32).contains(&took.as_secs()), "after {took:?}");
    assert_eq!(out_of_service(&engine), ["n4"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_never_confirmed_fencing_is_not_tainted() {
    let (world, _store, engine) = bootstrap(World::new(&NODES), file("{policy: taint}")).await;
    let record = cluster_record(&engine);
    assert!(record.isolation.armed.is_empty(), "fencing is not enabled");
    edit_node(&world, "n4", |it| it.ignores_fencing = true);
    apply_and_wait(&engine, file("{policy: fence}")).await;
    tokio::time::sleep(LONG).await;
    let waits = status(&engine).await.waiting_on;
    assert_eq!(waits.len(), 1, "{waits:?}");
    assert!(waits[0].contains("n4 has not yet confirmed"), "{waits:?}");
    set_alive(&world, &["n4"], false);
    assert_eq!(until_tainted(&world).await, None);
    assert_contains(&wait_reasons(&engine).await, "its pods are not moved");
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_is_removed_after_purge_after() {
    let (world, _store, engine) = running_cluster("{policy: purge, purgeAfter: 5m}").await;
    tokio::time::sleep(LONG).await;
    set_alive(&world, &["n4"], false);
    until_tainted(&world).await.expect("tainted");
    let there = || is_in_cluster(&engine, "n4");
    sleep_secs(270).await;
    assert!(there(), "before its time");
    assert!(time_until(|| !there()).await.is_some(), "it is still there");
    assert!(out_of_service(&engine).is_empty());
}

/// Storage may take hours to recover, and a waiting removal would block all other operations.
#[tokio::test(start_paused = true)]
async fn a_refused_storage_check_delays_the_purge_without_blocking_operations() {
    let check = "storage: {check: {command: [/usr/local/sbin/storage-ok]}}";
    let policy = format!("{{policy: purge, purgeAfter: 5m}}\n{check}");
    let (world, _store, engine) = running_cluster(&policy).await;
    world.state().storage = Some("1 of 3 copies".to_owned());
    tokio::time::sleep(LONG).await;
    set_alive(&world, &["n4"], false);
    sleep_secs(600).await;
    let shown = status(&engine).await;
    let waits = shown.waiting_on.join("\n");
    let why = "refuses to take n4 down: 1 of 3 copies";
    assert!(waits.contains(why), "{waits}");
    assert_eq!(shown.operation, "", "nothing is under way");
    assert!(is_in_cluster(&engine, "n4"));
    world.state().storage = None;
    let gone = time_until(|| !is_in_cluster(&engine, "n4")).await;
    assert!(gone.is_some(), "storage has recovered");
}

#[tokio::test(start_paused = true)]
async fn a_failed_purge_is_not_retried_at_once() {
    let (world, _store, engine) = running_cluster("{policy: purge, purgeAfter: 5m}").await;
    world.state().refused.insert("delete-node");
    tokio::time::sleep(LONG).await;
    set_alive(&world, &["n4"], false);
    sleep_secs(1_800).await;
    let listed = list_operations(&engine).await;
    let removals = listed.iter().filter(|it| it.kind == "node-remove");
    let states: Vec<&str> = removals.map(|it| it.state.as_str()).collect();
    assert_eq!(states, ["failed"]);
}

/// An idle round is expensive when there are a thousand clusters.
#[tokio::test(start_paused = true)]
async fn silence_is_detected_without_running_rounds() {
    let world = World::new(&NODES);
    let rounds = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&rounds);
    let decide: Decide = Arc::new(move |facts, desired, now| {
        counted.fetch_add(1, Ordering::Relaxed);
        round::next(facts, desired, now)
    });
    let engine = start_with(&world, &Arc::new(Store::in_memory()), decide);
    converge(&engine, file("{policy: taint}")).await;
    // No more events arrive from now on.
    world.state().events = None;
    tokio::time::sleep(LONG).await;
    rounds.store(0, Ordering::Relaxed);
    tokio::time::sleep(LONG).await;
    let at_rest = rounds.swap(0, Ordering::Relaxed);
    assert!(at_rest <= 10, "{at_rest} rounds in two minutes");
    set_alive(&world, &["n4"], false);
    sleep_secs(10).await;
    let alarmed = rounds.load(Ordering::Relaxed);
    assert!(alarmed >= 5, "{alarmed} rounds while a node is silent");
}
