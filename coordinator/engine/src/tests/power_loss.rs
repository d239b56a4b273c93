//! Machines lose power. The operator declares them dead before their sessions time out, which takes half a minute.

use super::*;

/// More than three heartbeats.
const SILENT: Duration = Duration::from_secs(7);

async fn without_power(nodes: &[&str]) -> (Arc<World>, Arc<Engine>) {
    let (world, _, engine) = three_members().await;
    for node in nodes {
        edit_node(&world, node, |it| (it.alive, it.lingers) = (false, true));
    }
    (world, engine)
}

#[tokio::test(start_paused = true)]
async fn a_dead_member_can_be_removed_after_some_seconds() {
    let (world, engine) = without_power(&["n3"]).await;
    let early = engine.remove_node(WHO, dead(removal("n3"))).await;
    assert_eq!(early.expect_err("nobody can know").code, "refused-alive");
    tokio::time::sleep(SILENT).await;
    remove(&engine, dead(removal("n3"))).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_quorum_can_be_recovered_after_some_seconds() {
    let (world, engine) = without_power(&["n2", "n3"]).await;
    tokio::time::sleep(SILENT).await;
    recover(&engine, recovery("", &["n2", "n3"])).await;
    assert_eq!(voters(&world), ["n1"]);
}
