//! Highly available Kubernetes clusters. Each of these tests needs the machine for itself, and most start from a saved cluster.

pub mod any_machine;
pub mod coordinators;
pub mod dead_nodes;
pub mod external_balancers;
pub mod external_etcd;
pub mod faults;
pub mod formation;
pub mod formed;
pub mod harm;
pub mod health;
pub mod host_changes;
pub mod installer;
pub mod keys;
pub mod lifecycle;
pub mod notifications;
pub mod quick_start;
pub mod registry;
pub mod released;
pub mod removal;
pub mod repair;
pub mod rotation;
pub mod site_loss;
pub mod upgrade;
pub mod zones;
