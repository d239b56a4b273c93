//! Highly available Kubernetes clusters. Each of these tests needs the machine for itself, and most start from a saved cluster.

mod any_machine;
mod coordinators;
mod dead_nodes;
mod external_balancers;
mod external_etcd;
mod faults;
mod formation;
mod formed;
mod harm;
mod health;
mod installer;
mod keys;
mod lifecycle;
mod quick_start;
mod registry;
mod released;
mod removal;
mod repair;
mod rotation;
mod site_loss;
mod upgrade;
mod zones;
