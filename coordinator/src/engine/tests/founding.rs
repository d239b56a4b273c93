//! The founder's disk is lost: before the cluster was formed it is formed after all, afterwards never again.

use super::*;
use crate::engine::state::SlotRecord;
use quorate_planner::model::{Change, ChangeKind};
use quorate_proto::v1::RecoveryRequest;

fn wiped(world: &World) {
    world.enroll("n1", "n1");
}

fn prepared(world: &World, node: &str) -> bool {
    !world.state().nodes[node].marks.prepared.is_empty()
}

fn orders(world: &World, since: usize) -> Vec<(String, String)> {
    world.state().done[since..].to_vec()
}

fn live(world: &World, nodes: &[&str], lives: bool) {
    for node in nodes {
        world.state().nodes.get_mut(*node).expect("node").alive = lives;
    }
}

fn record(engine: &Engine) -> ClusterRecord {
    engine.shared.cluster("c").expect("store").expect("c")
}

/// Three members, and a coordinator that has ended.
async fn formed() -> (Arc<World>, Arc<Store>, ClusterRecord) {
    let (world, store, engine) = bootstrap(World::new(&["n1", "n2", "n3"]), file(3, false)).await;
    engine.stop();
    let record = record(&engine);
    (world, store, record)
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_keeps_failing_ends_the_operation_with_its_error() {
    let world = World::new(&["n1"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    world.state().refused.insert("init");
    let (operation, _) = apply(&engine, file(1, false)).await.expect("applied");
    let problem = end(&engine, &operation).await.problem.expect("failed");
    assert_eq!(problem.code, "operation-failed", "{problem}");
    world.state().refused.clear();
    converge(&engine, file(1, false)).await;
}

/// Others that hold certificates of the lost authorities begin anew too: nobody would talk to them.
#[tokio::test(start_paused = true)]
async fn a_founder_that_comes_back_empty_forms_the_cluster_after_all() {
    let world = World::new(&["n1", "n2", "n3"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    world.state().refused.insert("init");
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    while !(prepared(&world, "n2") && prepared(&world, "n3")) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let before = world.state().done.len();
    wiped(&world);
    world.state().refused.clear();
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n1", "n2", "n3"]);
    let done = orders(&world, before);
    for (node, kind) in [
        ("n1", "create-authority"),
        ("n2", "reset"),
        ("n2", "prepare-member"),
        ("n3", "reset"),
        ("n3", "prepare-member"),
    ] {
        let order = (node.to_owned(), kind.to_owned());
        assert!(done.contains(&order), "{kind} to {node}: {done:?}");
    }
}

/// Nobody knows what is on it before it returns: certificates of the lost authorities, or somebody else's cluster.
#[tokio::test(start_paused = true)]
async fn who_is_away_meanwhile_is_reset_only_of_what_is_the_clusters() {
    for held in [true, false] {
        let world = World::new(&["n1", "n2", "n3"]);
        let engine = start(&world, &Arc::new(Store::in_memory()));
        world.state().refused.insert("init");
        let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
        let n3_lives = |lives: bool| {
            world.state().nodes.get_mut("n3").expect("n3").alive = lives;
        };
        n3_lives(held);
        while !prepared(&world, "n2") || prepared(&world, "n3") != held {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        n3_lives(false);
        wiped(&world);
        world.state().refused.clear();
        while world.state().nodes["n1"].marks.authority.is_empty() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        n3_lives(true);
        let events = world.state().events.clone().expect("events");
        let back = AgentEvent::Connected("n3".to_owned(), Default::default());
        events.send(back).await.expect("engine");
        done(&engine, &operation).await;
        assert_eq!(voters(&world), ["n1", "n2", "n3"]);
        let reset = ("n3".to_owned(), "reset".to_owned());
        let done = orders(&world, 0);
        assert_eq!(done.contains(&reset), held, "{done:?}");
    }
}

/// Those who know are away, and the coordinator has just been started.
#[tokio::test(start_paused = true)]
async fn a_cluster_of_several_is_never_formed_again() {
    let (world, store, engine) = bootstrap(World::new(&["n1", "n2", "n3"]), file(3, false)).await;
    for node in ["n2", "n3"] {
        world.state().nodes.get_mut(node).expect("node").alive = false;
    }
    wiped(&world);
    engine.stop();
    let before = world.state().done.len();
    let engine = start(&world, &store);
    let text = format!("{}snapshots: {{every: never}}\n", file(3, false));
    apply(&engine, text).await.expect("applied");
    tokio::time::sleep(Duration::from_secs(300)).await;
    let done = orders(&world, before);
    let forms =
        |(_, kind): &(String, String)| ["create-authority", "init"].contains(&kind.as_str());
    assert!(!done.iter().any(forms), "{done:?}");
}

/// From a backup of before the cluster was formed, or of when its founder was alone.
#[tokio::test(start_paused = true)]
async fn a_restored_coordinator_sees_that_others_have_joined() {
    for founder in [None, Some("n1".to_owned())] {
        let (world, store, mut before) = formed().await;
        (before.founder, before.formed) = (founder, false);
        restore(&world, &store, &before).await;
        let restored = start(&world, &store);
        tokio::time::sleep(Duration::from_secs(60)).await;
        let now = record(&restored);
        assert!(now.formed && now.founder.is_some());
        restored.stop();
    }
}

/// The same backups; those who hold the cluster are away, and the founder is a new machine.
#[tokio::test(start_paused = true)]
async fn a_restored_coordinator_forms_nothing_beside_members_that_are_away() {
    for founder in [None, Some("n1".to_owned())] {
        let (world, store, mut before) = formed().await;
        (before.founder, before.formed) = (founder, false);
        restore(&world, &store, &before).await;
        live(&world, &["n2", "n3"], false);
        wiped(&world);
        let since = world.state().done.len();
        let engine = start(&world, &store);
        apply(&engine, file(3, false)).await.expect("applied");
        tokio::time::sleep(Duration::from_secs(300)).await;
        let done = orders(&world, since);
        let forms =
            |(_, kind): &(String, String)| ["create-authority", "init"].contains(&kind.as_str());
        assert!(!done.iter().any(forms), "{done:?}");
        let status = engine.status("admin/test", StatusRequest::default()).await;
        let waits = status.expect("status").clusters.remove(0).waiting_on;
        for node in ["n2", "n3"] {
            let told = |it: &String| it.starts_with(node) && it.contains("cluster forget");
            assert!(waits.iter().any(told), "{waits:?}");
        }
        live(&world, &["n2", "n3"], true);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(record(&engine).formed);
        engine.stop();
    }
}

/// The backup names the founder only. The others have joined by a later file, and the founder is a new machine.
#[tokio::test(start_paused = true)]
async fn an_old_file_forms_nothing_anew_after_a_restore() {
    let (world, store, engine) = bootstrap(World::new(&["n1", "n2", "n3"]), file(1, false)).await;
    let before = record(&engine);
    assert!(before.founded && !before.formed);
    converge(&engine, file(3, false)).await;
    engine.stop();
    restore(&world, &store, &before).await;
    wiped(&world);
    let since = world.state().done.len();
    let engine = start(&world, &store);
    apply(&engine, file(1, false)).await.expect("applied");
    tokio::time::sleep(Duration::from_secs(300)).await;
    let status = engine.status("admin/test", StatusRequest::default()).await;
    let waits = status.expect("status").clusters.remove(0).waiting_on;
    let told = |it: &String| it.starts_with("n1") && it.contains("newest file");
    assert!(waits.iter().any(told), "{waits:?}");
    // Which names those who hold it.
    apply(&engine, file(3, false)).await.expect("applied");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(record(&engine).formed);
    let done = orders(&world, since);
    let forms =
        |(_, kind): &(String, String)| ["create-authority", "init"].contains(&kind.as_str());
    assert!(!done.iter().any(forms), "{done:?}");
}

/// It was applied, and the backup made before anything came of that.
#[tokio::test(start_paused = true)]
async fn what_was_never_formed_is_formed_once_all_members_have_told() {
    let world = World::new(&["n1", "n2", "n3"]);
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    apply(&engine, file(3, false)).await.expect("applied");
    engine.stop();
    restore(&world, &store, &record(&engine)).await;
    live(&world, &["n3"], false);
    let engine = start(&world, &store);
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert_eq!(voters(&world), Vec::<String>::new());
    live(&world, &["n3"], true);
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n1", "n2", "n3"]);
}

/// The backup was made while it formed the cluster, and holds the slot of that.
#[tokio::test(start_paused = true)]
async fn a_restored_coordinator_recovers_without_a_founder_that_is_gone() {
    let (world, store, mut before) = formed().await;
    before.formed = false;
    let slot = SlotRecord {
        change: Change {
            kind: ChangeKind::Found,
            node: NodeName("n1".to_owned()),
            peer_url: "https://10.0.0.1:2380".to_owned(),
            since: Time(world.now_ms()),
            started: false,
        },
    };
    let put = Transaction::new().put(Key::slot("c"), &slot);
    store.commit(put).await.expect("written");
    restore(&world, &store, &before).await;
    live(&world, &["n1", "n2"], false);
    let engine = start(&world, &store);
    tokio::time::sleep(Duration::from_secs(60)).await;
    let request = RecoveryRequest {
        cluster: "c".to_owned(),
        without: vec!["n1".to_owned(), "n2".to_owned()],
        ..RecoveryRequest::default()
    };
    let begun = engine.recover("admin/test", request).await.expect("begun");
    done(&engine, &begun.operation).await;
    assert_eq!(voters(&world), ["n3"]);
}

#[tokio::test(start_paused = true)]
async fn a_plan_warns_of_even_voters_and_of_a_zone_with_half_of_them() {
    let world = World::new(&["n1", "n2", "n3", "n4"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    let zoned =
        |text: String, zone| text.replacen("[etcd]}", &format!("[etcd], zone: {zone}}}"), 1);
    let request = PlanRequest {
        file: ["a", "a", "b", "c"].into_iter().fold(file(4, false), zoned),
        ..PlanRequest::default()
    };
    let plan = engine.plan("admin/test", request).await.expect("plan");
    let kept: Vec<bool> = plan.zones.iter().map(|it| it.quorum_kept).collect();
    assert_eq!(kept, [false, true, true]);
    let said = plan.warnings.join("; ");
    assert!(said.contains("4 tolerate 1, and 3 tolerate 1"), "{said}");
    assert!(said.contains("zone a would leave 2 of 4 voters"), "{said}");
}
