//! A kubeadm cluster whose etcd runs on nodes of its own.

use super::*;
use quorate_planner::model::{DesiredState, Facts, Formation, NodeName, Time};
use quorate_proto::v1::{
    CancelOperationRequest, CreateSnapshotRequest, RecoveryRequest, RepairRequest,
};

const HOSTS: [&str; 8] = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "lb"];
const CONTROL_PLANES: [&str; 2] = ["n4", "n5"];

fn file_with(etcd: &[&str], control_planes: &[&str]) -> String {
    let control_planes = etcd_nodes(control_planes).replace("[etcd]", "[control-plane, worker]");
    balanced_cluster("v1.33.13", &(control_planes + &etcd_nodes(etcd)), "")
}

async fn formed() -> Cluster {
    bootstrap(World::new(&HOSTS), file_with(&THREE, &CONTROL_PLANES)).await
}

/// Exactly these nodes vote, every API server uses exactly them, and one control plane has created the Kubernetes CAs.
async fn assert_healthy(world: &World, engine: &Engine, etcd: &[&str], control_planes: &[&str]) {
    assert_eq!(voters(world), etcd);
    let urls: Vec<String> = etcd
        .iter()
        .map(|it| format!("https://10.0.0.{}:2379", &it[1..]))
        .collect();
    for name in control_planes {
        assert!(in_pool(world, name), "{name}");
        let state = world.state();
        let node = &state.nodes[*name];
        assert_eq!(node.kubeadm.etcd_servers, urls, "{name}");
        assert!(
            state.api_ready(name) && node.etcd.config.is_none(),
            "{name}"
        );
        assert_eq!(node.markers.ca.is_empty(), *name != "n4", "{name}");
    }
    assert_bootstrapped_once(world);
    assert_eq!(status(engine).await.health, "healthy");
}

#[tokio::test(start_paused = true)]
async fn it_forms_as_planned_without_restarting_an_api_server() {
    let (world, _, engine) = unformed(&HOSTS);
    let file = file_with(&THREE, &CONTROL_PLANES);
    let plan = plan_file(&engine, file.clone()).await;
    let finished = planned_for(&plan.stages, "finish");
    assert_eq!(finished, ["n1", "n2", "n3", "n4", "n5"]);
    converge(&engine, file.clone()).await;
    assert_healthy(&world, &engine, &THREE, &CONTROL_PLANES).await;
    assert_eq!(count_orders(&world, "set-etcd-servers"), 0);
    assert!(world.state().nodes["n1"].kubeadm.kubelet.is_none());
    assert!(apply(&engine, file).await.expect("applied").1);
}

#[tokio::test(start_paused = true)]
async fn api_servers_move_between_the_promotion_and_the_removal() {
    let (world, _, engine) = formed().await;
    let since = world.state().done.len();
    let operation = begin_removal(&engine, replace_with("n3", "n6")).await;
    until("the replacement ends", || {
        let serves = |name: &&str| world.state().api_ready(name);
        let pool: Vec<&str> = CONTROL_PLANES
            .into_iter()
            .filter(|it| in_pool(&world, it))
            .collect();
        assert!(!pool.is_empty() && pool.iter().all(serves), "{pool:?}");
        has_finished(&engine, &operation)
    })
    .await;
    done(&engine, &operation).await;
    let mut orders = orders_since(&world, since);
    orders.retain(|it| {
        ["finish", "set-etcd", "stop"]
            .iter()
            .any(|kind| it.starts_with(kind))
    });
    assert_eq!(
        orders,
        [
            "finish-member n6",
            "set-etcd-servers n4",
            "set-etcd-servers n5",
            "stop-serving n3"
        ]
    );
    assert_healthy(&world, &engine, &["n1", "n2", "n6"], &CONTROL_PLANES).await;
}

#[tokio::test(start_paused = true)]
async fn api_servers_follow_behind_local_proxies_and_their_own_load_balancers() {
    let file = file_with(&THREE, &CONTROL_PLANES)
        .replace("worker]", "worker, load-balancer]")
        .replace(
            "managed}",
            "managed, nodeLocal: true}\nendpoint: 10.0.0.99:8443",
        );
    let (world, _, engine) = bootstrap(World::new(&HOSTS), file).await;
    let since = world.state().done.len();
    remove(&engine, replace_with("n3", "n6")).await;
    assert_healthy(&world, &engine, &["n1", "n2", "n6"], &CONTROL_PLANES).await;
    let orders = orders_since(&world, since);
    let changes = orders.iter().filter(|it| *it == "configure-local-proxy n5");
    assert!(changes.count() <= 4, "{orders:?}");
    assert!(!recipients(&world, "configure-local-proxy").contains(&"n1".to_owned()));
}

/// The etcd nodes serve certificates too, but a probe must not expect them behind the endpoint.
#[tokio::test(start_paused = true)]
async fn the_endpoint_is_rotated() {
    let file = file_with(&THREE, &CONTROL_PLANES) + "endpoint: 10.0.0.4:6443\n";
    let (world, _, engine) = bootstrap(World::new(&HOSTS), file).await;
    move_endpoint(&engine, "10.0.0.99", 0).await;
    assert_eq!(world.state().nodes["n5"].kubeadm.endpoint, "10.0.0.99:6443");
}

/// Otherwise it would take the cluster for one that is still forming, and roll nothing out.
#[tokio::test(start_paused = true)]
async fn a_restored_coordinator_sees_that_control_planes_have_joined() {
    let (world, store, engine) = formed().await;
    let mut backup = cluster_record(&engine);
    backup.formation = Formation::Bootstrapped;
    engine.stop();
    restore(&world, &store, &backup).await;
    let restored = start(&world, &store);
    sleep_secs(60).await;
    assert_eq!(cluster_record(&restored).formation, Formation::ApiFormed);
}

/// No member has to be removed before its reset, and its agent reports before its API server is ready.
#[tokio::test(start_paused = true)]
async fn a_control_plane_that_reboots_after_a_cancelled_removal_stays() {
    let (world, _, engine) = formed().await;
    edit_node(&world, "n5", |node| node.dies_at = Some("stop-serving"));
    let id = begin_removal(&engine, removal("n5")).await;
    until("n5 to die", || !world.state().nodes["n5"].alive).await;
    let cancel = CancelOperationRequest { id: id.clone() };
    accepted(engine.cancel_operation(WHO, cancel)).await;
    ends(&engine, &id, "cancelled").await;
    let is_stop_lost = || engine.shared.pending_orders("c").expect("store").is_empty();
    until("the stop to be given up", is_stop_lost).await;
    assert!(cluster_record(&engine).active.removal().is_some());

    let ready_ms = world.now_ms() + 30_000;
    edit_node(&world, "n5", |node| node.kubeadm.api_starts_ms = ready_ms);
    set_alive(&world, &["n5"], true);
    reconnect(&world, &["n5"]).await;
    sleep_secs(120).await;
    assert_eq!(count_orders(&world, "reset"), 0);
    assert_eq!(cluster_record(&engine).active.removal(), None);
    assert!(in_pool(&world, "n5"));
}

#[tokio::test(start_paused = true)]
async fn a_dead_etcd_node_is_replaced() {
    let (world, _, engine) = formed().await;
    power_off(&world, &["n1"]).await;
    remove(&engine, dead(replace_with("n1", "n6"))).await;
    assert_eq!(recipients(&world, "set-etcd-servers"), CONTROL_PLANES);
    assert_healthy(&world, &engine, &["n2", "n3", "n6"], &CONTROL_PLANES).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_is_rebuilt_after_an_upgrade_without_a_new_installation() {
    let file = file_with(&THREE, &CONTROL_PLANES);
    let earlier = file.replace("v1.33.13", "v1.33.4");
    let (world, _, engine) = bootstrap(World::new(&HOSTS), earlier).await;
    converge(&engine, file).await;
    let installed = count_orders(&world, "install");
    let request = RepairRequest {
        cluster: "c".into(),
        rebuild_member: "n1".into(),
        ..RepairRequest::default()
    };
    let started = engine.repair(WHO, request).await.expect("admitted");
    done(&engine, &started.operation).await;
    assert_eq!(recipients(&world, "discard-member"), ["n1"]);
    assert_eq!(count_orders(&world, "install"), installed);
    assert_healthy(&world, &engine, &THREE, &CONTROL_PLANES).await;
}

#[tokio::test(start_paused = true)]
async fn control_planes_come_and_go_without_a_membership_change() {
    let (world, _, engine) = formed().await;
    remove(&engine, replace_with("n4", "n7")).await;
    assert_healthy(&world, &engine, &THREE, &["n5", "n7"]).await;
    remove(&engine, removal("n5")).await;
    assert_healthy(&world, &engine, &THREE, &["n7"]).await;
    assert_eq!(recipients(&world, "stop-serving"), CONTROL_PLANES);
    assert_eq!(count_orders(&world, "remove-member"), 0);
    let last = engine.remove_node(WHO, removal("n7")).await;
    assert_error(last, "last control plane");
}

#[tokio::test(start_paused = true)]
async fn certificates_are_renewed_on_etcd_nodes_and_control_planes() {
    let (world, _, engine) = formed().await;
    sleep_secs(60).await;
    done(&engine, &renew(&engine).await.expect("begun")).await;
    assert_eq!(recipients(&world, "renew-certificates"), HOSTS[..5]);
}

#[tokio::test(start_paused = true)]
async fn api_servers_are_stopped_while_a_snapshot_is_restored() {
    let (world, _, engine) = formed().await;
    let request = CreateSnapshotRequest {
        cluster: "c".into(),
    };
    let created = accepted(engine.create_snapshot(WHO, request)).await;
    let snapshot = created.snapshots[0]
        .snapshot
        .clone()
        .expect("its description")
        .id;
    sleep_secs(2).await;
    let since = world.state().done.len();
    recover(
        &engine,
        RecoveryRequest {
            snapshot,
            ..recovery("", &[])
        },
    )
    .await;
    let orders = orders_since(&world, since);
    assert_eq!(
        orders[..3],
        ["verify-snapshot n2", "stop-serving n4", "stop-serving n5"]
    );
    assert_eq!(world.state().restored.len(), 1);
    assert_healthy(&world, &engine, &THREE, &CONTROL_PLANES).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_quorum_is_recovered_only_with_every_control_plane_accounted_for() {
    let (world, _, engine) = formed().await;
    power_off(&world, &["n2", "n3", "n5"]).await;
    let refused = engine.recover(WHO, recovery("n1", &["n2", "n3"])).await;
    assert_error(refused, "n5 cannot be reached");
    recover(&engine, recovery("n1", &["n2", "n3", "n5"])).await;
    assert_healthy(&world, &engine, &["n1"], &["n4"]).await;
}

#[tokio::test(start_paused = true)]
async fn etcd_stops_last_and_starts_first() {
    let (world, _, engine) = formed().await;
    for on in [false, true] {
        succeeds(&engine, engine.set_power(WHO, power_request(on))).await;
    }
    assert_eq!(
        recipients(&world, "stop-node"),
        ["lb", "n5", "n4", "n3", "n2", "n1"]
    );
    assert_eq!(
        recipients(&world, "start-node"),
        ["n1", "n2", "n3", "n4", "n5", "lb"]
    );
}

#[tokio::test(start_paused = true)]
async fn topologies_that_make_no_sense_are_refused() {
    let (_world, _, engine) = bootstrap(World::new(&HOSTS), file_with(&[], &CONTROL_PLANES)).await;
    let external = file_with(&THREE, &CONTROL_PLANES);
    for (file, refusal) in [
        (external.clone(), "etcd topology cannot be changed"),
        (
            external.replacen("[etcd]", "[etcd, worker]", 1),
            "cannot also be",
        ),
        (external.replacen("worker]", "etcd]", 1), "cannot also be"),
        (file_with(&THREE, &[]), "no node has the role control-plane"),
    ] {
        assert_contains(
            &format!("{:?}", plan_file(&engine, file).await.refusals),
            refusal,
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_that_keeps_failing_is_tried_again_between_operations() {
    let (world, _, engine) = formed().await;
    power_off(&world, &["n1"]).await;
    edit_nodes(&world, &CONTROL_PLANES, |node| {
        node.refuses = Some("set-etcd-servers")
    });
    end(&engine, &begin_removal(&engine, dead(removal("n1"))).await).await;
    sleep_secs(120).await;
    assert!(count_received(&world, "set-etcd-servers") >= 3);
    edit_nodes(&world, &CONTROL_PLANES, |node| node.refuses = None);
    world.state().done.clear();
    sleep_secs(420).await;
    assert_eq!(count_orders(&world, "set-etcd-servers"), 2);
}

#[tokio::test(start_paused = true)]
async fn no_restart_between_operations_counts_on_a_silent_peer() {
    let world = World::new(&HOSTS);
    let store = Arc::new(Store::in_memory());
    let (sender, is_ready) = tokio::sync::watch::channel(false);
    let decide = move |facts: &Facts, desired: &DesiredState, now: Time| {
        sender.send_replace(facts.node(&NodeName("n5".into())).api_ready.is(&true));
        quorate_planner::round::next(facts, desired, now)
    };
    let engine = start_with(&world, &store, Arc::new(decide));
    converge(&engine, file_with(&THREE, &CONTROL_PLANES)).await;
    sleep_secs(60).await;
    assert!(*is_ready.borrow());
    edit_node(&world, "n5", |node| node.lingers = true);
    set_alive(&world, &["n5"], false);
    sleep_secs(8).await;
    engine.shared.wake("c");
    sleep_secs(1).await;
    assert!(!*is_ready.borrow());
}
