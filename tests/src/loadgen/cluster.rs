//! The nodes and the cluster file of a simulated cluster.

use super::cluster_state::Role;
use super::fleet::Node;
use std::fmt::Write;

pub const NAME: &str = "sim";
pub const CONTROL_PLANES: usize = 3;
/// An external load balancer, so that no machine has to be simulated for it.
pub const ENDPOINT: &str = "10.255.0.1:6443";

/// The control planes come first.
pub fn nodes(workers: usize) -> Vec<Node> {
    let node = |name: String, subnet: u8, number: usize, role: Role| Node {
        name,
        address: format!("10.{subnet}.{}.{}", number / 200, number % 200 + 1),
        role,
    };
    let members = (0..CONTROL_PLANES).map(|n| node(format!("cp{}", n + 1), 1, n, Role::Member));
    let workers = (0..workers).map(|n| node(format!("w{}", n + 1), 2, n, Role::Worker));
    members.chain(workers).collect()
}

/// The name and the nodes of one of many clusters. Node names and addresses are unique across clusters.
pub fn of_many(number: usize, workers: usize) -> (String, Vec<Node>) {
    let mut nodes = nodes(workers);
    for (at, node) in nodes.iter_mut().enumerate() {
        node.name = format!("c{number}-{}", node.name);
        node.address = format!("10.{}.{}.{}", 10 + number / 250, number % 250, at + 1);
    }
    (format!("{NAME}{number}"), nodes)
}

/// `mark` is a label of the first node. Changing it causes an operation with one order.
pub fn file(nodes: &[Node], mark: usize) -> String {
    file_of(NAME, nodes, mark)
}

pub fn file_of(cluster: &str, nodes: &[Node], mark: usize) -> String {
    let mut text = format!(
        "name: {cluster}\ndistribution: kubeadm\nversion: v1.33.13\nendpoint: {ENDPOINT}\nloadBalancer: {{mode: external}}\nnodes:\n"
    );
    for (number, node) in nodes.iter().enumerate() {
        let role = match node.role {
            Role::Member => "control-plane",
            Role::Worker => "worker",
        };
        let labels = match number {
            0 => format!(", labels: {{mark: m{mark}}}"),
            _ => String::new(),
        };
        let (name, address) = (&node.name, &node.address);
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "  - {{name: {name}, address: {address}, roles: [{role}]{labels}}}"
        );
    }
    text
}
