//! Machines whose power has gone. Their sessions stand for another half minute, and sooner than that the operator says that they are dead.

use super::*;
use quorate_proto::v1::{RecoveryRequest, RemovalRequest};

const WHO: &str = "admin/test";
/// More than three heartbeats.
const SILENT: Duration = Duration::from_secs(7);

async fn without_power(nodes: &[&str]) -> (Arc<World>, Arc<Engine>) {
    let (world, _, engine) = bootstrap(World::new(&["n1", "n2", "n3"]), file(3, false)).await;
    for node in nodes {
        if let Some(node) = world.state().nodes.get_mut(*node) {
            (node.alive, node.lingers) = (false, true);
        }
    }
    (world, engine)
}

#[tokio::test(start_paused = true)]
async fn a_dead_member_can_be_removed_after_some_seconds() {
    let (world, engine) = without_power(&["n3"]).await;
    let dead = RemovalRequest {
        node: "n3".to_owned(),
        dead: true,
        ..RemovalRequest::default()
    };
    let early = engine.remove_node(WHO, dead.clone()).await;
    assert_eq!(early.expect_err("nobody can know").code, "refused-alive");
    tokio::time::sleep(SILENT).await;
    let begun = engine.remove_node(WHO, dead).await.expect("begun");
    done(&engine, &begun.operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_quorum_can_be_given_up_after_some_seconds() {
    let (world, engine) = without_power(&["n2", "n3"]).await;
    tokio::time::sleep(SILENT).await;
    let wish = RecoveryRequest {
        cluster: "c".to_owned(),
        without: vec!["n2".to_owned(), "n3".to_owned()],
        ..RecoveryRequest::default()
    };
    let begun = engine.recover(WHO, wish).await.expect("begun");
    done(&engine, &begun.operation).await;
    assert_eq!(voters(&world), ["n1"]);
}
