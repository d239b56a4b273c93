//! The names of the cluster, its nodes and their units.

pub const CLUSTER: &str = "prod";
pub const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
/// The node that joins and is later replaced, and its replacement.
pub const JOINER: &str = "n4";
pub const SUCCESSOR: &str = "n5";
pub const COORDINATOR: &str = "quorate-coordinator.service";
pub const AGENT: &str = "quorate-agent.service";
