use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{MaintenanceAction, MaintenanceRequest, Order, WatchOperationRequest};
use tokio_stream::StreamExt;

const FOUR: [&str; 4] = ["n1", "n2", "n3", "n4"];

fn cluster(settings: &str) -> String {
    kubeadm_cluster("v1.33.4", &kubeadm_nodes(3, 1), &format!("{settings}\n"))
}

fn three_machines() -> String {
    cluster("endpoint: 10.0.0.100:8443\nloadBalancer: {mode: managed, virtualIP: 10.0.0.100, nodeLocal: true}")
        .replace("[control-plane]", "[control-plane, worker, load-balancer]")
}

fn request(action: MaintenanceAction, nodes: &[&str]) -> MaintenanceRequest {
    MaintenanceRequest {
        cluster: "c".into(),
        ..maintenance_of(action, nodes)
    }
}

async fn maintain(engine: &Engine, action: MaintenanceAction, nodes: &[&str]) {
    done(engine, &begin(engine, action, nodes).await).await;
}

async fn begin(engine: &Engine, action: MaintenanceAction, nodes: &[&str]) -> String {
    let call = engine.maintain_nodes(WHO, request(action, nodes));
    accepted(call).await.operation
}

fn is_cordoned(world: &World, node: &str) -> bool {
    world.state().kubernetes.nodes[node].node.unschedulable
}

#[tokio::test(start_paused = true)]
async fn each_node_is_back_in_service_before_the_next_reboots() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), three_machines()).await;
    let since = world.state().done.len();
    maintain(&engine, MaintenanceAction::Reboot, &[]).await;
    assert_eq!(recipients(&world, "reboot"), FOUR);
    let orders = orders_since(&world, since);
    let kinds = orders.iter().filter_map(|it| it.split(' ').next());
    let kinds: Vec<&str> = kinds
        .filter(|it| ["drain-node", "reboot", "uncordon-node"].contains(it))
        .collect();
    assert_eq!(kinds, ["drain-node", "reboot", "uncordon-node"].repeat(4));
    let of_worker = orders.iter().filter(|it| *it == "configure-local-proxy n4");
    assert_eq!(
        of_worker.count(),
        6,
        "each control plane leaves and returns once: {orders:?}"
    );
    assert!(FOUR.iter().all(|it| !is_cordoned(&world, it)));
    let unawaited = world.state().kubernetes.evicted.clone();
    assert_eq!(Vec::from_iter(unawaited), ["n4"]);
}

#[tokio::test(start_paused = true)]
async fn a_drained_node_returns_to_service_if_the_storage_check_keeps_refusing() {
    let file = three_machines() + "storage: {check: {command: [/bin/storage-ok]}}\n";
    for (removes, next_order) in [(false, "reboot"), (true, "stop-serving")] {
        let (world, store, engine) = bootstrap(World::new(&FOUR), file.clone()).await;
        let operation = match removes {
            true => begin_removal(&engine, removal("n2")).await,
            false => begin(&engine, MaintenanceAction::Reboot, &["n2"]).await,
        };
        while !is_cordoned(&world, "n2") {
            assert!(!has_finished(&engine, &operation));
            sleep_ms(10).await;
        }
        world.state().storage = Some("1 of 3 copies".to_owned());
        // This ends the approval, as a long drain would.
        let engine = restart(&world, &store, &engine, &FOUR).await;
        sleep_secs(280).await;
        assert!(is_cordoned(&world, "n2"));
        sleep_secs(90).await;
        assert_eq!(
            ends(&engine, &operation, "failed").await.cause,
            "1 of 3 copies"
        );
        assert!(!is_cordoned(&world, "n2") && count_orders(&world, next_order) == 0);
        let is_after_removal = |(order, _): &(Order, Vec<u8>)| matches!(&order.action, Some(Action::UncordonNode(uncordon)) if uncordon.after_removal);
        assert_eq!(
            world.state().deliveries.iter().any(is_after_removal),
            removes
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_reboot_that_costs_the_endpoint_or_the_quorum_is_refused() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster("")).await;
    let reboot = |node| request(MaintenanceAction::Reboot, &[node]);
    let ask = |node| engine.maintain_nodes(WHO, reboot(node));
    assert_code(ask("n1").await, "refused-downtime");
    let with_downtime = MaintenanceRequest {
        accept_downtime: true,
        ..reboot("n1")
    };
    succeeds(&engine, engine.maintain_nodes(WHO, with_downtime)).await;
    power_off(&world, &["n3"]).await;
    assert_code(ask("n2").await, "refused-quorum-loss");
    assert_code(ask("n3").await, "refused-unreachable");
    assert_code(ask("n9").await, "not-found-node");
    assert_eq!(recipients(&world, "reboot"), ["n1"]);
}

#[tokio::test(start_paused = true)]
async fn the_only_load_balancer_behind_a_name_is_not_rebooted() {
    let file = cluster("endpoint: k8s.example:6443\nloadBalancer: {mode: managed}")
        .replace("[worker]", "[load-balancer]");
    let (_world, _, engine) = bootstrap(World::new(&FOUR), file).await;
    let reboot = request(MaintenanceAction::Reboot, &["n4"]);
    assert_code(engine.maintain_nodes(WHO, reboot).await, "refused-downtime");
}

#[tokio::test(start_paused = true)]
async fn a_node_stays_drained_until_it_is_uncordoned() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster("")).await;
    maintain(&engine, MaintenanceAction::Drain, &["n4"]).await;
    assert!(is_cordoned(&world, "n4"));
    maintain(&engine, MaintenanceAction::Uncordon, &["n4"]).await;
    assert!(!is_cordoned(&world, "n4"));
    let required = MaintenanceRequest {
        only_required: true,
        ..request(MaintenanceAction::Reboot, &[])
    };
    let answer = accepted(engine.maintain_nodes(WHO, required)).await;
    assert!(answer.nothing_to_do);
}

#[tokio::test(start_paused = true)]
async fn the_plan_of_a_drain_names_the_pods_that_would_stop_it() {
    let (_world, _, engine) = bootstrap(World::new(&FOUR), three_machines()).await;
    let plan = async |action| {
        let plan = engine.plan_maintenance(WHO, request(action, &["n4"])).await;
        plan.expect("a plan").warnings.concat()
    };
    assert_contains(&plan(MaintenanceAction::Reboot).await, "default/bare on n4");
    assert_eq!(plan(MaintenanceAction::Uncordon).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_patch_drains_only_nodes_with_updates_and_reboots_only_where_needed() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), three_machines()).await;
    edit_node(&world, "n2", |it| it.wear.updates = Some(false));
    edit_node(&world, "n4", |it| it.wear.updates = Some(true));
    let operation = begin(&engine, MaintenanceAction::Patch, &[]).await;
    // This boot precedes the updates, so it is not their reboot.
    edit_node(&world, "n4", |it| it.boots += 1);
    done(&engine, &operation).await;
    assert_eq!(
        recipients(&world, "patch-node"),
        ["n1", "n2", "n2", "n3", "n4", "n4"]
    );
    assert_eq!(
        (
            count_orders(&world, "drain-node"),
            recipients(&world, "reboot")
        ),
        (2, owned(&["n4"]))
    );
    assert!(FOUR.iter().all(|it| !is_cordoned(&world, it)));
    let state = world.state();
    assert_ne!(
        state.nodes["n4"].wear.outdated_boot,
        Some(state.nodes["n4"].boots)
    );
}

#[tokio::test(start_paused = true)]
async fn no_node_goes_down_outside_the_window() {
    let world = World::new(&FOUR);
    let opens = world.now_ms() / 60_000 + 15;
    let file = three_machines() + &maintenance_window(opens, opens + 2);
    let (world, _, engine) = bootstrap(world, file).await;
    edit_nodes(&world, &FOUR, |it| it.wear.updates = Some(true));
    edit_node(&world, "n2", |it| it.hangs_at = Some("patch-node"));
    sleep_ms(opens * 60_000 - world.now_ms() - 1_000).await;
    assert_eq!(count_orders(&world, "patch-node"), 0);

    sleep_secs(600).await;
    assert_eq!(recipients(&world, "reboot"), ["n1"]);
    assert_eq!(list_operations(&engine).await[0].state, "done");
    assert_eq!(
        Vec::from_iter(cluster_record(&engine).upkeep.unpatched),
        ["n2", "n3", "n4"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_crashes_during_its_failed_drain_is_uncordoned() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), three_machines()).await;
    edit_nodes(&world, &FOUR, |node| node.refuses = Some("drain-node"));
    let operation = begin(&engine, MaintenanceAction::Reboot, &["n4"]).await;
    until("the drain", || count_received(&world, "drain-node") > 0).await;
    cordon_by_hand(&world, "n4");
    edit_node(&world, "n4", |node| node.boots += 1);
    done(&engine, &operation).await;
    assert!(!is_cordoned(&world, "n4") && count_orders(&world, "reboot") == 0);
}

#[tokio::test(start_paused = true)]
async fn a_drain_names_its_node_while_it_waits_and_its_cordon_when_it_is_cancelled() {
    let (world, store, engine) = bootstrap(World::new(&FOUR), cluster("")).await;
    edit_nodes(&world, &FOUR, |node| node.hangs_at = Some("drain-node"));
    let id = begin(&engine, MaintenanceAction::Drain, &["n4"]).await;
    sleep_secs(2).await;
    let request = WatchOperationRequest { id: id.clone() };
    let events = engine.watch_operation(WHO, request).await.expect("watched");
    let first = Box::pin(events).next().await.expect("an event");
    let nodes = first.expect("no error").nodes;
    let active = nodes.iter().filter(|node| node.activity.is_some());
    assert_eq!(Vec::from_iter(active.map(|node| &node.node)), ["n4"]);

    cancel_operation(&engine, &id).await;
    let next = ends(&engine, &id, "cancelled").await.next;
    assert_contains(&next, "n4 stays cordoned");
    assert_contains(&next, "quorate node uncordon n4");
    assert!(!next.contains("remove"), "{next}");

    assert_eq!(list_operations(&engine).await[0].subject, "n4");
    let audit = store.audit(100).expect("the audit log");
    for what in ["node-drain", "operation-cancel", "operation-end"] {
        let entry = audit.iter().find(|it| it.1.what == what).expect("an entry");
        assert_contains(&entry.1.detail, "n4 in c");
    }
}

#[tokio::test(start_paused = true)]
async fn the_plan_warns_of_a_drain_of_the_last_node_that_takes_pods() {
    let (_world, _, engine) = bootstrap(World::new(&FOUR), three_machines()).await;
    let warns = async |nodes: &[&str]| {
        let plan = engine.plan_maintenance(WHO, request(MaintenanceAction::Drain, nodes));
        let warnings = plan.await.expect("a plan").warnings;
        warnings.concat().contains("the evicted pods stay down")
    };
    assert!(warns(&FOUR).await && !warns(&["n4"]).await);
    maintain(&engine, MaintenanceAction::Drain, &THREE).await;
    sleep_secs(10).await;
    assert!(warns(&["n4"]).await && !warns(&["n1"]).await);
}

#[tokio::test(start_paused = true)]
async fn a_failed_patch_leaves_no_cordon_on_a_healthy_node() {
    for is_healthy in [true, false] {
        let (world, _, engine) = bootstrap(World::new(&FOUR), three_machines()).await;
        edit_node(&world, "n4", |node| node.wear.updates = Some(false));
        let id = begin(&engine, MaintenanceAction::Patch, &["n4"]).await;
        while count_received(&world, "drain-node") == 0 {
            assert!(!has_finished(&engine, &id));
            sleep_ms(1).await;
        }
        edit_node(&world, "n4", |node| {
            node.refuses = Some("patch-node");
            node.kubeadm.run_kubelet(is_healthy);
        });
        let next = ends(&engine, &id, "failed").await.next;
        sleep_secs(10).await;
        assert_eq!(is_cordoned(&world, "n4"), !is_healthy);
        assert_eq!(next.contains("n4 stays cordoned"), !is_healthy, "{next}");

        // The machine was mended by hand, so the next patch has nothing to install.
        edit_node(&world, "n4", |node| {
            (node.refuses, node.wear.updates) = (None, None);
            node.kubeadm.run_kubelet(true);
        });
        sleep_secs(10).await;
        maintain(&engine, MaintenanceAction::Patch, &["n4"]).await;
        sleep_secs(10).await;
        assert!(!is_cordoned(&world, "n4"));
    }
}
