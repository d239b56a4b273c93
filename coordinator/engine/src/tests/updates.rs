//! Tests the rollout of a changed cluster file to running nodes.

mod releases;

use super::*;
use quorate_proto::v1::MaintenanceAction;
use quorate_proto::v1::order::Action;

const NODES: [&str; 7] = ["n1", "n2", "n3", "n4", "n5", "n6", "lb"];
const OLD: &str = "v1.32.3";
const NEW: &str = "v1.33.4";
const SECRET: &str = "top-secret-policy";

/// Three control planes behind a load balancer, and the workers n4 and up.
fn cluster(version: &str, workers: usize, more: &str) -> String {
    balanced_cluster(version, &kubeadm_nodes(3, workers), more)
}

fn flag(value: &str) -> String {
    format!(
        "kubernetes: {{config: {{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, \
         apiServer: {{extraArgs: [{{name: audit-log-path, value: {value}}}]}}}}}}\n"
    )
}

async fn formed(workers: usize) -> Cluster {
    let cluster = bootstrap(World::new(&NODES), cluster(OLD, workers, "")).await;
    cluster.0.state().done.clear();
    cluster
}

/// The orders that change nodes or the cluster's objects. A drain and an uncordon show no node, because a peer runs them.
fn changes(world: &World) -> Vec<String> {
    let kinds = [
        "update-",
        "take-snapshot",
        "drain",
        "uncordon",
        "install",
        "join",
    ];
    let mut orders = orders_since(world, 0);
    orders.retain(|it| kinds.iter().any(|kind| it.starts_with(kind)));
    let shorten =
        |it: &String| match it.starts_with("update-control") || it.starts_with("update-node") {
            true => it.clone(),
            false => it.split(' ').next().unwrap_or_default().to_owned(),
        };
    orders.iter().map(shorten).collect()
}

fn kubelets(world: &World) -> Vec<String> {
    let state = world.state();
    let nodes = state.kubernetes.nodes.values();
    nodes.map(|it| it.node.kubelet_version.clone()).collect()
}

/// Applies the file, and returns the actions of the orders that the coordinator has stored meanwhile.
async fn actions_of(engine: &Engine, file: String) -> Vec<Action> {
    actions_during(engine, plan_request(file)).await
}

#[tokio::test(start_paused = true)]
async fn a_full_etcd_does_not_hold_up_the_update_that_may_give_it_room() {
    let manual = "maintenance: {autoRepair: false}\n";
    let (world, _, engine) = bootstrap(World::new(&NODES), cluster(OLD, 0, manual)).await;
    edit_nodes(&world, &THREE, |it| it.wear.full = true);
    sleep_secs(30).await;
    let quota = flag("'4294967296'")
        .replace("apiServer: {", "etcd: {local: {")
        .replace("]}", "]}}")
        .replace("audit-log-path", "quota-backend-bytes");
    begin_apply(&engine, cluster(OLD, 0, &(quota + manual))).await;
    until("all are updated", || {
        recipients(&world, "update-control-plane") == THREE
    })
    .await;
    assert_eq!(count_orders(&world, "take-snapshot"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_minor_upgrade_goes_through_the_control_planes_and_then_the_kubelets() {
    let (world, _, engine) = formed(1).await;
    let plan = plan_file(&engine, cluster(NEW, 1, "")).await;
    assert_eq!(plan.changes[0], "version: v1.32.3 -> v1.33.4");
    assert_eq!(planned_for(&plan.stages, "update-control-plane"), THREE);
    assert_eq!(planned_for(&plan.stages, "uncordon"), NODES[..4]);
    converge(&engine, cluster(NEW, 1, "")).await;
    let mut expected = owned(&["take-snapshot"]);
    expected.extend(THREE.map(|it| format!("update-control-plane {it}")));
    expected.push("update-cluster".into());
    for node in &NODES[..4] {
        expected.extend(owned(&[
            "drain-node",
            &format!("update-node {node}"),
            "uncordon-node",
        ]));
    }
    assert_eq!(changes(&world), expected);
    assert_eq!(world.state().updated_in_service, [""; 0]);
    assert_eq!(kubelets(&world), [NEW; 4]);
    assert!(THREE.iter().all(|it| in_pool(&world, it)) && !is_any_cordoned(&world));
    assert!(plan_file(&engine, cluster(NEW, 1, "")).await.nothing_to_do);
    let back = plan_file(&engine, cluster(OLD, 1, "")).await;
    let snapshot = cluster_record(&engine)
        .update
        .snapshot
        .expect("a snapshot")
        .1;
    assert_contains(&back.refusals[0].next, &snapshot);
}

#[tokio::test(start_paused = true)]
async fn control_planes_that_are_load_balancers_and_have_proxies_are_not_installed_again() {
    let file = |version: &str| {
        let nodes =
            kubeadm_nodes(3, 1).replace("[control-plane]", "[control-plane, load-balancer]");
        let more = "endpoint: 10.0.0.50:8443\nloadBalancer: {mode: managed, virtualIP: 10.0.0.50, nodeLocal: true}\n";
        kubeadm_cluster(version, &nodes, more)
    };
    let (world, _, engine) = bootstrap(World::new(&NODES[..4]), file(OLD)).await;
    world.state().done.clear();
    converge(&engine, file("v1.32.4")).await;
    assert_eq!(recipients(&world, "update-control-plane"), THREE);
    assert_eq!(world.state().updated_in_service, [""; 0]);
    for kind in ["install", "preflight", "drain-node"] {
        assert_eq!(count_orders(&world, kind), 0, "{kind}");
    }
    // Each control plane leaves with the change that brings the previous one back.
    assert_eq!(count_orders(&world, "configure-load-balancer"), 3 * 4);
}

#[tokio::test(start_paused = true)]
async fn a_flag_touches_only_the_control_planes() {
    let (world, _, engine) = formed(1).await;
    let verbose = "kubernetes: {config: {apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, \
                   apiServer: {extraArgs: [{name: v, value: '2'}]}}}\n";
    let plan = plan_file(&engine, cluster(OLD, 1, verbose)).await;
    let expected = [
        "ClusterConfiguration.apiServer.extraArgs.v: (unset) -> 2",
        "restarts on n1, n2, n3: kube-apiserver",
    ];
    assert_eq!(plan.changes, expected);
    converge(&engine, cluster(OLD, 1, verbose)).await;
    let servers = THREE.map(|it| format!("update-control-plane {it}"));
    assert_eq!(
        changes(&world),
        [&servers[..], &owned(&["update-cluster"])].concat()
    );
    assert_eq!(count_orders(&world, "hand-over"), 0);
    assert!(orders_since(&world, 0).iter().all(|it| !it.ends_with("n4")));
}

#[tokio::test(start_paused = true)]
async fn a_failure_stops_the_rollout_and_the_earlier_file_undoes_what_changed() {
    for (failing, changed) in [("n1", &[][..]), ("n2", &["n1"])] {
        let (world, _, engine) = formed(1).await;
        edit_node(&world, failing, |it| {
            it.crashes_at = Some("update-control-plane")
        });
        let problem = fail_to_converge(&engine, cluster(OLD, 1, &flag("broken"))).await;
        assert_contains(&problem.to_string(), World::LAST_LINE);
        sleep_secs(60).await;
        assert_eq!(recipients(&world, "update-control-plane"), changed);
        assert!(THREE.iter().all(|it| in_pool(&world, it)));
        assert_contains(
            &status(&engine).await.version_notes.concat(),
            "has not reached",
        );

        world.state().done.clear();
        let plan = plan_file(&engine, cluster(OLD, 1, "")).await;
        assert_eq!(
            plan.changes.concat().contains("Nothing to do"),
            changed.is_empty()
        );
        converge(&engine, cluster(OLD, 1, "")).await;
        assert_eq!(recipients(&world, "update-control-plane"), changed);
        assert_eq!(changes(&world).len(), changed.len());
    }
}

#[tokio::test(start_paused = true)]
async fn no_node_joins_with_a_file_that_has_failed_on_the_control_planes() {
    let (world, _, engine) = formed(1).await;
    edit_node(&world, "n1", |it| it.refuses = Some("update-control-plane"));
    fail_to_converge(&engine, cluster(NEW, 2, "")).await;
    let replace = || replace_with("n4", "n6");
    assert_code(engine.remove_node(WHO, replace()).await, "refused-change");
    let reboot = maintenance_of(MaintenanceAction::Reboot, &["n4"]);
    succeeds(&engine, engine.maintain_nodes(WHO, reboot)).await;
    assert_eq!(count_orders(&world, "join-worker"), 0);

    edit_node(&world, "n1", |it| it.refuses = None);
    converge(&engine, cluster(OLD, 2, "")).await;
    remove(&engine, replace()).await;
    assert_eq!(kubelets(&world), [OLD; 5]);
}

#[tokio::test(start_paused = true)]
async fn the_earlier_file_resets_the_images_after_a_failed_update_of_the_clusters_objects() {
    let (world, _, engine) = formed(1).await;
    world.state().refused.insert("update-cluster");
    fail_to_converge(&engine, cluster("v1.32.4", 1, "")).await;
    world.state().refused.clear();
    let actions = actions_of(&engine, cluster(OLD, 1, "")).await;
    let sets_images =
        |it: &Action| matches!(it, Action::UpdateCluster(it) if it.from_version != OLD);
    assert!(actions.iter().any(sets_images));
}

#[tokio::test(start_paused = true)]
async fn budgets_are_checked_unless_the_drain_is_forced() {
    for force in [false, true] {
        let (_world, _, engine) = formed(1).await;
        let file = cluster(NEW, 1, &format!("rollout: {{forceDrain: {force}}}\n"));
        let checks = |it: &Action| matches!(it, Action::PrepareUpdate(it) if it.drains);
        assert_eq!(actions_of(&engine, file).await.iter().any(checks), !force);
    }
}

#[tokio::test(start_paused = true)]
async fn a_version_of_containerd_touches_no_static_pod() {
    let (world, _, engine) = formed(1).await;
    let file = cluster(OLD, 1, "kubernetes: {containerd: {version: 1.7.24}}\n");
    let expected = [
        "kubernetes.containerd.version: (unset) -> 1.7.24",
        "restarts on n1, n2, n3, n4: containerd",
    ];
    assert_eq!(plan_file(&engine, file.clone()).await.changes, expected);
    converge(&engine, file.clone()).await;
    assert_eq!(
        changes(&world),
        Vec::from_iter(NODES[..4].iter().map(|it| format!("update-node {it}")))
    );
    assert!(plan_file(&engine, file).await.nothing_to_do);
}

/// Returns the cluster with the file that asks for `wanted`.
async fn with_containerd(running: &str, wanted: &str) -> (Cluster, String) {
    let formed = formed(1).await;
    edit_nodes(&formed.0, &NODES[..4], |node| {
        node.host.versions = [("containerd".into(), running.into())].into();
    });
    sleep_secs(90).await;
    let section = format!("kubernetes: {{containerd: {{version: {wanted}}}}}\n");
    (formed, cluster(OLD, 1, &section))
}

#[tokio::test(start_paused = true)]
async fn only_a_node_that_gets_another_major_version_of_containerd_is_drained() {
    for (running, wanted, drains) in [
        ("1.7.24", "2.3.4", 4),
        ("2.3.4", "1.7.24", 4),
        ("2.3.4", "2.3.4", 0),
    ] {
        let ((world, _, engine), file) = with_containerd(running, wanted).await;
        converge(&engine, file).await;
        assert_eq!(
            count_orders(&world, "drain-node"),
            drains,
            "{running} to {wanted}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_change_of_containerd_still_drains() {
    let ((world, _, engine), file) = with_containerd("1.7.24", "2.3.4").await;
    edit_nodes(&world, &NODES[..4], |node| {
        node.refuses = Some("update-node")
    });
    fail_to_converge(&engine, file.clone()).await;
    edit_nodes(&world, &NODES[..4], |node| node.refuses = None);
    sleep_secs(30).await;
    world.state().done.clear();
    converge(&engine, file).await;
    assert_eq!(count_orders(&world, "drain-node"), 4);
}

#[tokio::test(start_paused = true)]
async fn a_node_is_uncordoned_after_its_update_has_failed() {
    let (world, _, engine) = formed(1).await;
    edit_node(&world, "n4", |it| it.refuses = Some("update-node"));
    fail_to_converge(&engine, cluster(NEW, 1, "")).await;
    sleep_secs(30).await;
    assert!(!is_any_cordoned(&world));
    assert_eq!(count_orders(&world, "uncordon-node"), 4);
}

#[tokio::test(start_paused = true)]
async fn an_absent_worker_is_updated_when_it_returns_and_a_new_one_joins_with_the_new_version() {
    let (world, _, engine) = formed(2).await;
    power_off(&world, &["n4"]).await;
    let ended = apply_and_wait(&engine, cluster(NEW, 3, "")).await;
    assert_eq!(ended.state.as_str(), "done", "{:?}", ended.problem);
    assert_eq!(ended.pending_settings[0].nodes, ["n4"]);
    assert_eq!(kubelets(&world), [NEW, NEW, NEW, OLD, NEW, NEW]);
    assert_sequence(&changes(&world), &["update-cluster", "join-worker"]);
    assert_contains(
        &status(&engine).await.version_notes[0],
        "kubelet runs v1.32.3 on n4",
    );

    world.state().done.clear();
    set_alive(&world, &["n4"], true);
    sleep_secs(90).await;
    assert_eq!(
        changes(&world),
        ["drain-node", "update-node n4", "uncordon-node"]
    );
    assert!(cluster_record(&engine).operation.is_none());
    assert_eq!(status(&engine).await.version_notes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_repair_does_not_count_as_the_update_of_its_node() {
    let (world, _, engine) = formed(0).await;
    edit_node(&world, "n1", |it| it.crashes_with = Some("bad"));
    let ended = apply_and_wait(&engine, cluster(NEW, 0, &flag("bad"))).await;
    assert_eq!(ended.state.as_str(), "failed");
    let before = cluster_record(&engine).in_effect;
    edit_node(&world, "n2", |it| it.wear.fragmented = true);
    sleep_secs(120).await;
    assert_eq!(count_orders(&world, "repair"), 1);
    assert_eq!(cluster_record(&engine).in_effect, before);
}

#[tokio::test(start_paused = true)]
async fn an_absent_control_plane_blocks_the_rollout() {
    let (world, _, engine) = formed(1).await;
    power_off(&world, &["n3"]).await;
    begin_apply(&engine, cluster(NEW, 1, "")).await;
    sleep_secs(120).await;
    assert_eq!(changes(&world), [""; 0]);
    assert_contains(&wait_reasons(&engine).await, "n3");
}

#[tokio::test(start_paused = true)]
async fn an_update_that_waits_for_a_dead_node_gives_way() {
    let (world, _, engine) = formed(1).await;
    power_off(&world, &["n3"]).await;
    let first = begin_apply(&engine, cluster(OLD, 1, &flag("a"))).await;
    let second = begin_apply(&engine, cluster(OLD, 1, &flag("b"))).await;
    assert_eq!(end(&engine, &first).await.state.as_str(), "superseded");
    cancel_operation(&engine, &second).await;
    ends(&engine, &second, "cancelled").await;
    remove(&engine, dead(removal("n3"))).await;
    let two = cluster(OLD, 1, &flag("b")).replace(&kubeadm_nodes(3, 0), &kubeadm_nodes(2, 0));
    let third = begin_apply(&engine, two).await;
    power_off(&world, &["n2"]).await;
    recover(&engine, recovery("n1", &["n2"])).await;
    assert_eq!(end(&engine, &third).await.state.as_str(), "superseded");
}

/// The record is what 0.2.0 has stored once the first control plane is drained for its kubelet.
#[tokio::test(start_paused = true)]
async fn an_upgrade_that_an_earlier_release_began_is_resumed() {
    let (world, store, engine) = formed(1).await;
    let operation = begin_apply(&engine, cluster(NEW, 1, "")).await;
    let is_drained = || !cluster_record(&engine).update.cordons.drained.is_empty();
    until("the first drain", is_drained).await;
    engine.stop();
    let mut record = serde_json::to_value(cluster_record(&engine)).expect("JSON");
    record["update"] = serde_json::json!({
        "active": true, "begun": true, "halted": false, "only": [], "from_version": OLD, "joining": [],
        "prepared": NODES[..4], "snapshot_due": false, "snapshot": [OLD, "id"],
        "drains": NODES[..4], "cordoned": ["n1"], "drained": ["n1"],
        "uncertain_servers": [], "uncertain_nodes": [], "objects_version": null, "attempted_objects": null,
        "earlier_documents": [], "behind": [],
    });
    let stored = Transaction::new().put(Key::cluster("c"), &record);
    store.commit(stored).await.expect("stored");
    let engine = restart(&world, &store, &engine, &NODES).await;
    done(&engine, &operation).await;
    assert_eq!(recipients(&world, "update-control-plane"), THREE);
    assert_eq!(recipients(&world, "update-node"), NODES[..4]);
    for kind in ["prepare-update", "drain-node", "uncordon-node"] {
        assert_eq!(count_orders(&world, kind), 4, "{kind}");
    }
    assert_eq!(kubelets(&world), [NEW; 4]);
}

#[tokio::test(start_paused = true)]
async fn workers_are_drained_in_batches_within_a_zone() {
    let file = |version| {
        cluster(version, 3, "rollout: {maxUnavailable: 3}\n")
            .replace("name: n6,", "name: n6, zone: b,")
    };
    let (_world, _, engine) = bootstrap(World::new(&NODES), file(OLD)).await;
    let plan = plan_file(&engine, file(NEW)).await;
    let drains = plan
        .stages
        .iter()
        .map(|it| it.steps.iter().filter(|it| it.action == "drain").count());
    assert_eq!(Vec::from_iter(drains.filter(|it| *it > 0)), [1, 1, 1, 2, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_upgrade_survives_a_coordinator_restart_at_every_step() {
    let (world, store, mut engine) = formed(1).await;
    let operation = begin_apply(&engine, cluster(NEW, 1, "")).await;
    let mut seen = 0;
    let count = || {
        let state = world.state();
        state.received.len() + state.done.len()
    };
    for _ in 0..300 {
        until("a step", || {
            count() > seen || has_finished(&engine, &operation)
        })
        .await;
        if has_finished(&engine, &operation) {
            break;
        }
        engine = restart(&world, &store, &engine, &NODES).await;
        sleep_ms(100).await;
        seen = count();
    }
    done(&engine, &operation).await;
    assert_eq!(recipients(&world, "update-control-plane"), THREE);
    assert_eq!(recipients(&world, "update-node"), NODES[..4]);
    assert_eq!(world.state().updated_in_service, [""; 0]);
    assert!(!is_any_cordoned(&world));
}

#[tokio::test(start_paused = true)]
async fn files_reach_their_nodes_and_appear_in_no_order_or_plan() {
    let files = |n: u8| {
        format!(
            "files: [{{path: /etc/kubernetes/audit.yaml, content: {SECRET}{n}, roles: [control-plane]}}]\n"
        )
    };
    let (world, _, engine) = unformed(&NODES);
    for n in [1, 2] {
        let file = cluster(OLD, 1, &files(n));
        assert!(!format!("{:?}", plan_file(&engine, file.clone()).await).contains(SECRET));
        let operation = begin_apply(&engine, file).await;
        until("the end", || {
            let orders = engine.shared.pending_orders("c").expect("store");
            assert!(!format!("{orders:?}").contains(SECRET));
            has_finished(&engine, &operation)
        })
        .await;
        done(&engine, &operation).await;
        let state = world.state();
        let content = Vec::from_iter(state.nodes["n3"].files.values().cloned());
        assert_eq!(content, [format!("{SECRET}{n}").into_bytes()]);
        assert!(state.nodes["n4"].files.is_empty());
    }
    assert_sequence(&orders_since(&world, 0), &["write-files n1", "init n1"]);
    assert!(!format!("{:?}", cluster_record(&engine)).contains(SECRET));
    let wrong = plan_file(&engine, cluster(OLD, 1, &files(1).replace("roles", "role"))).await;
    assert!(!wrong.refusals.is_empty() && !format!("{wrong:?}").contains(SECRET));
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_by_hand_is_shown_accepted_and_never_undone() {
    let (world, _, engine) = formed(1).await;
    for node in THREE {
        edit_node(&world, node, |it| {
            it.kubeadm
                .static_pods
                .values_mut()
                .for_each(|it| it.version = NEW.into());
        });
    }
    sleep_secs(5).await;
    assert_contains(&status(&engine).await.version_notes[0], "by hand");
    let flagged = plan_file(&engine, cluster(OLD, 1, &flag("a"))).await;
    assert_contains(&flagged.refusals[0].next, NEW);
    assert_eq!(
        plan_file(&engine, cluster("v1.34.1", 1, "")).await.refusals,
        []
    );
}

#[tokio::test(start_paused = true)]
async fn the_members_of_a_standalone_etcd_are_upgraded_one_at_a_time() {
    let text = |version: &str| format!("version: {version}\n{}", file(3, true));
    let (world, _, engine) = bootstrap(World::new(&NODES), text("3.5.20")).await;
    world.state().done.clear();
    converge(&engine, text("3.5.21")).await;
    let servers = THREE.map(|it| format!("update-control-plane {it}"));
    assert_eq!(
        changes(&world),
        [&owned(&["take-snapshot"]), &servers[..]].concat()
    );
    assert_eq!(world.state().updated_in_service, [""; 0]);
    assert!(count_orders(&world, "hand-over") > 0);
    assert!(plan_file(&engine, text("3.5.21")).await.nothing_to_do);
}
