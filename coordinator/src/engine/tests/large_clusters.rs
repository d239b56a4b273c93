//! Operations over many nodes: what they cost must grow with the nodes, and no faster.

use super::{converge, start};
use crate::engine::testing::World;
use crate::store::Store;
use std::sync::Arc;

/// One member, and load balancers, each of which gets three orders.
pub fn file(balancers: usize) -> String {
    let mut text =
        "name: c\ndistribution: etcd\nloadBalancer: {mode: managed}\nnodes:\n".to_owned();
    text.push_str("  - {name: n1, address: 10.0.0.1, roles: [etcd]}\n");
    for n in 0..balancers {
        let address = format!("10.1.{}.{}", n / 250, n % 250 + 1);
        text.push_str(&format!(
            "  - {{name: lb{n}, address: {address}, roles: [load-balancer]}}\n"
        ));
    }
    text
}

/// Transactions that the operation took.
async fn commits(balancers: usize) -> u64 {
    let names: Vec<String> = (0..balancers).map(|n| format!("lb{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).chain(["n1"]).collect();
    let world = World::new(&names);
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    let before = store.revision().0;
    converge(&engine, file(balancers)).await;
    let kinds = |kind: &str| {
        let state = world.state();
        state.done.iter().filter(|(_, it)| it == kind).count()
    };
    let configured = kinds("configure-load-balancer");
    assert_eq!(
        configured,
        2 * balancers,
        "each without a member, and with it"
    );
    let commits = store.revision().0 - before;
    engine.stop();
    commits
}

/// Orders that begin together, and results that come together, are one transaction: of a thousand and more there are some dozens, and how
/// many depends on what comes in the same moment.
#[tokio::test(start_paused = true)]
async fn more_nodes_take_hardly_more_transactions() {
    let (few, many) = (commits(5).await, commits(300).await);
    assert!(
        few < 40 && many < 120,
        "{few} transactions for 5 nodes, {many} for 300"
    );
}
