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
