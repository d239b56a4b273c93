//! The nodes and the cluster file of a simulated cluster.

use std::fmt::Write;

pub const NAME: &str = "sim";
pub const CONTROL_PLANES: usize = 3;
/// An external load balancer, so that no machine has to be simulated for it.
const ENDPOINT: &str = "10.255.0.1:6443";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    Member,
    #[default]
    Worker,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub name: String,
    pub address: String,
    pub role: Role,
}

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

/// `mark` is a label of the first node. Changing it causes an operation with one order.
pub fn file(nodes: &[Node], mark: usize) -> String {
    let mut text = format!(
        "name: {NAME}\ndistribution: kubeadm\nversion: v1.33.13\nendpoint: {ENDPOINT}\nloadBalancer: {{mode: external}}\nnodes:\n"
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
        let name = &node.name;
        let address = &node.address;
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "  - {{name: {name}, address: {address}, roles: [{role}]{labels}}}"
        );
    }
    text
}
