//! Tests when a node leaves the frontends of the user's applications.

use super::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{MaintenanceAction, RemovalRequest};

/// n1 to n3 have every role, and n4 is a worker.
async fn with_frontend() -> Cluster {
    let settings = "endpoint: 10.0.0.100:8443
loadBalancer:
  mode: managed
  virtualIP: 10.0.0.100
  frontends: [{name: shop, port: 80, backendPort: 30080, to: workers}]
";
    let nodes =
        kubeadm_nodes(3, 1).replace("[control-plane]", "[control-plane, worker, load-balancer]");
    let world = World::new(&["n1", "n2", "n3", "n4"]);
    bootstrap(world, kubeadm_cluster("v1.33.4", &nodes, settings)).await
}

/// The numbers of the nodes in the frontend on n1, at each order of these kinds and at the end.
fn backends_at(world: &World, kinds: &[&str]) -> Vec<String> {
    let mut listed = String::new();
    let mut seen = Vec::new();
    for (order, _) in &world.state().deliveries {
        let action = order.action.as_ref().expect("an action");
        if let Action::ConfigureLoadBalancer(config) = action
            && order.node.as_ref().is_some_and(|node| node.name == "n1")
        {
            listed = config.frontends[1]
                .backends
                .iter()
                .map(|node| &node.name[1..])
                .collect();
        } else if kinds.contains(&action.kind()) {
            seen.push(listed.clone());
        }
    }
    seen.push(listed);
    seen
}

#[tokio::test(start_paused = true)]
async fn a_rebooted_node_is_out_from_its_drain_until_it_is_uncordoned() {
    let (world, _, engine) = with_frontend().await;
    let reboot = maintenance_of(MaintenanceAction::Reboot, &["n2", "n4"]);
    succeeds(&engine, engine.maintain_nodes(WHO, reboot)).await;
    sleep_secs(30).await;
    let seen = backends_at(&world, &["drain-node", "reboot", "uncordon-node"]);
    assert_eq!(seen, ["1234", "134", "134", "1234", "123", "123", "1234"]);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_worker_stays_until_it_is_drained() {
    let (world, _, engine) = with_frontend().await;
    let request = RemovalRequest {
        replace: true,
        successor: "n5".into(),
        address: "10.0.0.5".into(),
        ..removal("n4")
    };
    let operation = begin_removal(&engine, request).await;
    sleep_secs(60).await;
    world.enroll("n5", "n5");
    done(&engine, &operation).await;
    let seen = backends_at(&world, &["drain-node", "reset"]);
    assert_eq!(seen, ["12345", "1235", "1235"]);
}
