//! The cluster file: what the operator wants.
//!
//! - [`file`]: the YAML as written, with unknown fields refused; [`address`]: hosts and ports.
//! - [`resolve`]: checks it as a whole and fills in defaults; every mistake is reported, not just the first.
//! - [`snapshots`]: how often etcd is saved; [`dead_nodes`]: what is done about dead nodes; [`storage`]: who is asked before one is taken
//!   down; [`orphans`]: when something counts as nobody's; [`proof`]: how long a
//!   foreign load balancer is tried; [`subnets`]: the networks of pods and services.
//! - [`images`]: what add-ons run; [`addon_subnets`]: the pod subnets in them.
//! - [`kubeadm`]: the user's kubeadm documents; [`settings`]: what is applied only when a node joins.
//! - [`compare`]: what a new file may change of the one in force.

pub mod addon_subnets;
pub mod address;
pub mod compare;
pub mod dead_nodes;
pub mod file;
pub mod images;
mod kubeadm;
pub mod orphans;
pub mod proof;
pub mod resolve;
pub mod settings;
pub mod snapshots;
pub mod storage;
mod subnets;
mod words;

pub use resolve::{Spec, SpecNode};
