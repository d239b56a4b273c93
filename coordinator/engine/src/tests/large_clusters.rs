//! The cost of an operation must grow at most linearly with the number of nodes.

use super::*;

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

/// An engine and the machines of [`file`].
pub fn machines(balancers: usize) -> Cluster {
    let names: Vec<String> = (0..balancers).map(|n| format!("lb{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).chain(["n1"]).collect();
    unformed(&names)
}

/// The number of transactions that the operation took.
async fn commits(balancers: usize) -> u64 {
    let (world, store, engine) = machines(balancers);
    let before = store.revision().0;
    converge(&engine, file(balancers)).await;
    let configured = count_orders(&world, "configure-load-balancer");
    assert_eq!(
        configured,
        2 * balancers,
        "each without a member, and with it"
    );
    let commits = store.revision().0 - before;
    engine.stop();
    commits
}

/// Orders that start together share a transaction, and so do results that arrive together. A thousand orders therefore take a few dozen
/// transactions, depending on timing.
#[tokio::test(start_paused = true)]
async fn more_nodes_take_hardly_more_transactions() {
    let few = commits(5).await;
    let many = commits(300).await;
    assert!(
        few < 40 && many < 120,
        "{few} transactions for 5 nodes, {many} for 300"
    );
}
