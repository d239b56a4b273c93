//! Tests removals from a Kubernetes cluster, where some state is recorded on only one control plane.

use super::*;

const ALL: [&str; 5] = ["n1", "n2", "n3", "n4", "lb"];
const WORKER: &str = "  - {name: n4, address: 10.0.0.4, roles: [worker], labels: {tier: app}}\n";

/// Applies a file with these control planes, the worker, and an add-on with this name.
async fn applied(engine: &Engine, members: &[&str], addon: &str) {
    let kubeadm = "distribution: kubeadm\nversion: v1.33.13\nkubernetes: {addons: [addon.yaml]}";
    let text = file(members).replace("distribution: etcd", kubeadm);
    let addon = format!("apiVersion: v1\nkind: Namespace\nmetadata: {{name: {addon}}}\n");
    let plan = PlanRequest {
        file: text
            .replace("[etcd]", "[control-plane]")
            .replace(":2379", ":6443")
            + WORKER,
        attachments: [("addon.yaml".to_owned(), addon)].into(),
        ..PlanRequest::default()
    };
    let (operation, nothing_to_do) = apply_with_attachments(engine, plan).await.expect("applied");
    if !nothing_to_do {
        done(engine, &operation).await;
    }
}

async fn formed() -> (Arc<World>, Arc<Engine>) {
    let (world, _, engine) = unformed(&ALL);
    applied(&engine, &THREE, "first").await;
    (world, engine)
}

#[tokio::test(start_paused = true)]
async fn add_ons_are_not_reapplied_after_the_bootstrap_node_is_removed() {
    let (world, engine) = formed().await;
    remove(&engine, removal("n1")).await;
    applied(&engine, &THREE[1..], "first").await;
    assert_eq!(recipients(&world, "apply-manifests"), ["n1"]);
    applied(&engine, &THREE[1..], "second").await;
    assert_eq!(recipients(&world, "apply-manifests"), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_rejoined_node_is_labelled_although_a_control_plane_missed_its_removal() {
    let (world, engine) = formed().await;
    assert_eq!(recipients(&world, "configure-node"), ["n1"]);
    power_off(&world, &["n1"]).await;
    remove(&engine, removal("n4")).await;
    set_alive(&world, &["n1"], true);
    world.enroll("n4", "n4-again");
    sleep_secs(60).await;
    applied(&engine, &THREE, "first").await;
    assert_eq!(recipients(&world, "configure-node"), ["n1", "n1"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_removal_says_that_the_node_is_still_cordoned() {
    let (world, engine) = formed().await;
    world.state().refused.insert("stop-serving");
    let ended = end(&engine, &begin_removal(&engine, removal("n3")).await).await;
    let next = ended.problem.expect("failed").next;
    assert_contains(&next, "quorate node uncordon n3");
}

/// A worker has no server to stop and no member to remove, so its reset is the first step that cannot be undone.
#[tokio::test(start_paused = true)]
async fn a_worker_whose_reset_has_no_result_does_not_return_to_service() {
    let (world, engine) = formed().await;
    edit_node(&world, "n4", |node| node.dies_at = Some("reset"));
    let operation = begin_removal(&engine, removal("n4")).await;
    until("n4 to die", || !world.state().nodes["n4"].alive).await;

    let cancel = CancelOperationRequest {
        id: operation.clone(),
    };
    let refusal = engine.cancel_operation(WHO, cancel).await;
    assert_contains(&refusal.expect_err("refused").cause, "n4 is being reset");

    let failure = ends(&engine, &operation, "failed").await;
    assert_contains(&failure.next, "to continue: quorate node remove n4");
    remove(&engine, dead(removal("n4"))).await;
    assert_eq!(desired_nodes(&engine), ["n1", "n2", "n3", "lb"]);
}

#[tokio::test(start_paused = true)]
async fn the_removal_of_a_worker_whose_reset_has_failed_is_continued() {
    let (world, engine) = formed().await;
    world.state().refused.insert("reset");
    let operation = begin_removal(&engine, removal("n4")).await;
    let failure = ends(&engine, &operation, "failed").await;
    assert_contains(&failure.next, "to continue: quorate node remove n4");
    assert!(!failure.next.contains("uncordon"), "{failure}");

    world.state().refused.clear();
    remove(&engine, removal("n4")).await;
    assert_eq!(world.state().revoked, ["n4"]);
}

/// The node may have stopped its API server before it fell silent, and nothing would start that again.
#[tokio::test(start_paused = true)]
async fn a_cancel_keeps_the_removal_of_a_control_plane_whose_stop_has_no_result() {
    let (world, engine) = formed().await;
    edit_node(&world, "n3", |node| node.dies_at = Some("stop-serving"));
    let operation = begin_removal(&engine, removal("n3")).await;
    until("n3 to die", || !world.state().nodes["n3"].alive).await;

    let cancel = CancelOperationRequest {
        id: operation.clone(),
    };
    accepted(engine.cancel_operation(WHO, cancel)).await;
    let cancelled = ends(&engine, &operation, "cancelled").await;
    assert_contains(&cancelled.next, "to continue: quorate node remove n3");

    set_alive(&world, &["n3"], true);
    reconnect(&world, &["n3"]).await;
    sleep_secs(60).await;
    remove(&engine, removal("n3")).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}
