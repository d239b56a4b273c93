//! Tests removals from a Kubernetes cluster, where some state is recorded on only one control plane.

use super::*;
use crate::engine::tests::{apply_with_attachments, done};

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
    };
    let (operation, nothing_to_do) = apply_with_attachments(engine, plan).await.expect("applied");
    if !nothing_to_do {
        done(engine, &operation).await;
    }
}

async fn formed() -> (Arc<World>, Arc<Engine>) {
    let world = World::new(&ALL);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    applied(&engine, &THREE, "first").await;
    (world, engine)
}

fn ordered(world: &World, kind: &str) -> Vec<String> {
    let state = world.state();
    let of_kind = state.done.iter().filter(|it| it.1 == kind);
    of_kind.map(|it| it.0.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn add_ons_are_not_reapplied_after_the_bootstrap_node_is_removed() {
    let (world, engine) = formed().await;
    done(&engine, &begin(&engine, removal("n1")).await).await;
    applied(&engine, &THREE[1..], "first").await;
    assert_eq!(ordered(&world, "apply-manifests"), ["n1"]);
    applied(&engine, &THREE[1..], "second").await;
    assert_eq!(ordered(&world, "apply-manifests"), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_rejoined_node_is_labelled_although_a_control_plane_missed_its_removal() {
    let (world, engine) = formed().await;
    assert_eq!(ordered(&world, "configure-node"), ["n1"]);
    power_off(&world, "n1").await;
    done(&engine, &begin(&engine, removal("n4")).await).await;
    world.state().nodes.get_mut("n1").expect("n1").alive = true;
    world.enroll("n4", "n4-again");
    tokio::time::sleep(Duration::from_secs(60)).await;
    applied(&engine, &THREE, "first").await;
    assert_eq!(ordered(&world, "configure-node"), ["n1", "n1"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_removal_says_that_the_node_is_still_cordoned() {
    let (world, engine) = formed().await;
    world.state().refused.insert("stop-serving");
    let ended = end(&engine, &begin(&engine, removal("n3")).await).await;
    let next = ended.problem.expect("failed").next;
    assert!(next.contains("kubectl uncordon n3"), "{next}");
}
