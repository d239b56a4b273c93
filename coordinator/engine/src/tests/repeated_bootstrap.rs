//! The bootstrap node loses its disk. The bootstrap is repeated only if the cluster does not exist yet.

use super::*;
use quorate_planner::model::{ChangeKind, Formation, MembershipChange};
use quorate_state::MembershipLockRecord;

fn wipe_bootstrap_node(world: &World) {
    world.enroll("n1", "n1");
}

fn prepared(world: &World, node: &str) -> bool {
    !world.state().nodes[node].markers.prepared.is_empty()
}

#[track_caller]
fn assert_not_bootstrapped(world: &World, since: usize) {
    let done = orders_since(world, since);
    let bootstraps = |it: &String| it.starts_with("create-authority ") || it.starts_with("init ");
    assert!(!done.iter().any(bootstraps), "{done:?}");
}

/// A cluster of three members whose coordinator has stopped.
async fn formed() -> (Arc<World>, Arc<Store>, ClusterRecord) {
    let (world, store, engine) = three_members().await;
    engine.stop();
    (world, store, cluster_record(&engine))
}

#[tokio::test(start_paused = true)]
async fn a_failing_bootstrap_ends_the_operation_with_its_error() {
    let (world, _, engine) = unformed(&["n1"]);
    world.state().refused.insert("init");
    let operation = begin_apply(&engine, file(1, false)).await;
    let ended = end(&engine, &operation).await.info();
    let problem = ended.problem.expect("failed");
    assert_eq!(problem.code, "operation-failed", "{problem}");
    assert_eq!(problem.r#where, "n1");
    assert_eq!(ended.problem_nodes, ["n1"]);
    world.state().refused.clear();
    converge(&engine, file(1, false)).await;
}

/// Nodes that hold certificates of the lost CAs are reset too, because no peer would trust them.
#[tokio::test(start_paused = true)]
async fn a_wiped_bootstrap_node_repeats_an_unfinished_bootstrap() {
    let (world, _, engine) = unformed(&THREE);
    world.state().refused.insert("init");
    let operation = begin_apply(&engine, file(3, false)).await;
    while !(prepared(&world, "n2") && prepared(&world, "n3")) {
        sleep_ms(100).await;
    }
    let before = world.state().done.len();
    wipe_bootstrap_node(&world);
    world.state().refused.clear();
    done(&engine, &operation).await;
    assert_eq!(voters(&world), THREE);
    let done = orders_since(&world, before);
    for order in [
        "create-authority n1",
        "reset n2",
        "prepare-member n2",
        "reset n3",
        "prepare-member n3",
    ] {
        assert!(done.iter().any(|it| it == order), "{order}: {done:?}");
    }
}

/// Until the node returns, it is unknown whether it holds certificates of the lost CAs or another cluster's data.
#[tokio::test(start_paused = true)]
async fn a_returning_node_is_reset_only_if_it_holds_this_clusters_data() {
    for held in [true, false] {
        let (world, _, engine) = unformed(&THREE);
        world.state().refused.insert("init");
        let operation = begin_apply(&engine, file(3, false)).await;
        let n3_lives = |alive| set_alive(&world, &["n3"], alive);
        n3_lives(held);
        while !prepared(&world, "n2") || prepared(&world, "n3") != held {
            sleep_ms(100).await;
        }
        n3_lives(false);
        wipe_bootstrap_node(&world);
        world.state().refused.clear();
        while world.state().nodes["n1"].markers.ca.is_empty() {
            sleep_ms(100).await;
        }
        n3_lives(true);
        reconnect(&world, &["n3"]).await;
        done(&engine, &operation).await;
        assert_eq!(voters(&world), THREE);
        let done = orders_since(&world, 0);
        assert_eq!(done.iter().any(|it| it == "reset n3"), held, "{done:?}");
    }
}

/// The other members are unreachable, and the coordinator has just restarted.
#[tokio::test(start_paused = true)]
async fn a_cluster_with_several_members_is_never_bootstrapped_again() {
    let (world, store, engine) = three_members().await;
    set_alive(&world, &["n2", "n3"], false);
    wipe_bootstrap_node(&world);
    engine.stop();
    let before = world.state().done.len();
    let engine = start(&world, &store);
    let text = format!("{}snapshots: {{every: never}}\n", file(3, false));
    apply(&engine, text).await.expect("applied");
    sleep_secs(300).await;
    assert_not_bootstrapped(&world, before);
}

/// The backup is from before the bootstrap, or from when the bootstrap node was the only member.
#[tokio::test(start_paused = true)]
async fn a_restored_coordinator_sees_that_others_have_joined() {
    for bootstrap_node in [None, Some("n1".to_owned())] {
        let (world, store, mut before) = formed().await;
        (before.bootstrap_node, before.formation) = (bootstrap_node, Formation::Bootstrapped);
        restore(&world, &store, &before).await;
        let restored = start(&world, &store);
        sleep_secs(60).await;
        let now = cluster_record(&restored);
        assert!(now.formation.is_formed() && now.bootstrap_node.is_some());
        restored.stop();
    }
}

/// With the same backups, the members that hold the data are unreachable, and the bootstrap node is a new machine.
#[tokio::test(start_paused = true)]
async fn a_restored_coordinator_does_not_bootstrap_while_members_are_unreachable() {
    for bootstrap_node in [None, Some("n1".to_owned())] {
        let (world, store, mut before) = formed().await;
        (before.bootstrap_node, before.formation) = (bootstrap_node, Formation::Bootstrapped);
        restore(&world, &store, &before).await;
        set_alive(&world, &["n2", "n3"], false);
        wipe_bootstrap_node(&world);
        let since = world.state().done.len();
        let engine = start(&world, &store);
        apply(&engine, file(3, false)).await.expect("applied");
        sleep_secs(300).await;
        assert_not_bootstrapped(&world, since);
        let waits = status(&engine).await.waiting_on;
        for node in ["n2", "n3"] {
            let is_reported = |it: &String| it.starts_with(node) && it.contains("cluster forget");
            assert!(waits.iter().any(is_reported), "{waits:?}");
        }
        set_alive(&world, &["n2", "n3"], true);
        sleep_secs(60).await;
        assert!(cluster_record(&engine).formation.is_formed());
        engine.stop();
    }
}

/// The backup lists only the bootstrap node, which is now a new machine. The others joined through a later file.
#[tokio::test(start_paused = true)]
async fn an_old_file_does_not_bootstrap_again_after_a_restore() {
    let (world, store, engine) = bootstrap(World::new(&THREE), file(1, false)).await;
    let before = cluster_record(&engine);
    assert_eq!(before.formation, Formation::Bootstrapped);
    converge(&engine, file(3, false)).await;
    engine.stop();
    restore(&world, &store, &before).await;
    wipe_bootstrap_node(&world);
    let since = world.state().done.len();
    let engine = start(&world, &store);
    apply(&engine, file(1, false)).await.expect("applied");
    sleep_secs(300).await;
    let waits = status(&engine).await.waiting_on;
    let is_reported = |it: &String| it.starts_with("n1") && it.contains("newest cluster file");
    assert!(waits.iter().any(is_reported), "{waits:?}");
    // The newest file lists the nodes that hold the data.
    apply(&engine, file(3, false)).await.expect("applied");
    sleep_secs(60).await;
    assert!(cluster_record(&engine).formation.is_formed());
    assert_not_bootstrapped(&world, since);
}

/// The backup was made right after the apply, before any step ran.
#[tokio::test(start_paused = true)]
async fn a_restored_new_cluster_is_bootstrapped_once_all_members_have_reported() {
    let (world, store, engine) = unformed(&THREE);
    apply(&engine, file(3, false)).await.expect("applied");
    engine.stop();
    restore(&world, &store, &cluster_record(&engine)).await;
    set_alive(&world, &["n3"], false);
    let engine = start(&world, &store);
    let operation = begin_apply(&engine, file(3, false)).await;
    sleep_secs(120).await;
    assert_eq!(voters(&world), Vec::<String>::new());
    set_alive(&world, &["n3"], true);
    done(&engine, &operation).await;
    assert_eq!(voters(&world), THREE);
}

/// The backup was made during the bootstrap, and contains its membership lock.
#[tokio::test(start_paused = true)]
async fn a_restored_coordinator_recovers_without_the_bootstrap_node() {
    let (world, store, mut before) = formed().await;
    before.formation = Formation::Bootstrapped;
    let node = NodeName("n1".to_owned());
    let now = Time(world.now_ms());
    let change = MembershipChange::new(ChangeKind::Bootstrap, &node, "https://10.0.0.1:2380", now);
    let lock = MembershipLockRecord { change };
    let put = Transaction::new().put(Key::membership_lock("c"), &lock);
    store.commit(put).await.expect("written");
    restore(&world, &store, &before).await;
    set_alive(&world, &["n1", "n2"], false);
    let engine = start(&world, &store);
    sleep_secs(60).await;
    recover(&engine, recovery("", &["n1", "n2"])).await;
    assert_eq!(voters(&world), ["n3"]);
}

#[tokio::test(start_paused = true)]
async fn a_plan_warns_of_even_voters_and_of_a_zone_with_half_of_them() {
    let (_, _, engine) = unformed(&["n1", "n2", "n3", "n4"]);
    let zoned =
        |text: String, zone| text.replacen("[etcd]}", &format!("[etcd], zone: {zone}}}"), 1);
    let text = ["a", "a", "b", "c"].into_iter().fold(file(4, false), zoned);
    let plan = plan_file(&engine, text).await;
    let kept: Vec<bool> = plan.zones.iter().map(|it| it.quorum_kept).collect();
    assert_eq!(kept, [false, true, true]);
    let warnings = plan.warnings.join("; ");
    assert_contains(&warnings, "4 tolerate 1, and 3 tolerate 1");
    let weak = plan.availability.unwrap_or_default();
    let first = &weak.single_points_of_failure[0];
    assert_eq!(first.what, "the loss of zone a takes down etcd");
}
