//! Says which nodes are ready, for the command line, the console and the support bundle.

use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus};

/// `3 of 4 ready`. Nodes whose readiness is unknown are counted apart.
pub fn of(cluster: &ClusterStatus) -> String {
    let joined = cluster.nodes.iter().filter(|it| it.connected && it.ready);
    let (unknown, ready): (Vec<_>, Vec<_>) = joined.partition(|it| it.ready_unknown);
    let all = cluster.nodes.len();
    match (ready.len(), unknown.len()) {
        (ready, 0) => format!("{ready} of {all} ready"),
        (0, unknown) => format!("{unknown} of {all} unknown"),
        (ready, unknown) => format!("{ready} of {all} ready, {unknown} unknown"),
    }
}

/// The column READY of a table.
pub fn of_node(node: &ClusterNodeStatus) -> &'static str {
    match (node.ready, node.connected) {
        _ if node.ready_unknown => "unknown",
        (true, _) => "yes",
        (false, true) => "no",
        (false, false) => "unknown",
    }
}
