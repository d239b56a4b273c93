//! The wire protocol between the coordinator, agents and operators. It contains no policy and does no I/O.
//!
//! - [`v1`]: messages and services of quorate, generated from `quorate/v1/*.proto`.
//! - [`etcd`]: the part of etcd's API that quorate calls.
//! - [`action`]: properties of orders; [`check`]: findings; [`part`]: what they are about;
//!   [`repair`]: their repairs; [`codec`]: message encoding;
//!   [`kubeadm`]: rules for the user's kubeadm documents;
//!   [`limits`]: protocol limits; [`cidr`]: IP networks; [`debian`]: package versions and relations; [`ports`]: the ports of each role;
//!   [`problem`]: user-facing errors; [`redacted`]: `Debug` output without secrets; [`token`]: the join token;
//!   [`withheld`]: the parts of an order that are sent beside it; [`volumes`]: the names of the storage class and its directories;
//!   [`entrances`]: the names that Services and charts use for the load balancers and the certificate; [`yaml`]: the parser of YAML.
//! - [`frozen`]: the part of the protocol that programs of different versions share.
//! - [`environment`]: the umask of both programs, and the `PATH`, locale and proxy of all that they start.
//! - [`releases`]: what quorate knows about the releases of Kubernetes, etcd and containerd.

#[allow(clippy::all, clippy::unwrap_used)]
pub mod v1 {
    tonic::include_proto!("quorate.v1");

    // The values of the fields that hold a name as text.
    pub use crate::check_name::{CheckName, RepairKind, RepairTarget};
    pub use crate::code::{Class, Code};
    pub use crate::reason::Reason;
    pub use crate::state::*;
}

#[allow(clippy::all, clippy::unwrap_used)]
pub mod etcd {
    tonic::include_proto!("etcdserverpb");
}

pub mod action;
#[cfg(test)]
mod boundary;
pub mod check;
mod check_name;
pub mod cidr;
mod code;
pub mod codec;
pub mod commands;
pub mod coordinators;
pub mod debian;
pub mod entrances;
pub mod environment;
pub mod failover;
pub mod frozen;
#[cfg(test)]
mod fuzz;
pub mod helm;
pub mod kubeadm;
pub mod limits;
mod log_component;
pub mod mask;
mod messages;
pub mod moves;
mod node;
mod outcome;
pub mod packs;
pub mod part;
pub mod ports;
pub mod problem;
mod reason;
pub mod redacted;
#[cfg(test)]
mod reference;
pub mod releases;
pub mod repair;
mod state;
mod state_fields;
pub mod sync;
pub mod token;
pub mod volumes;
pub mod withheld;
mod workloads;
pub mod yaml;

/// The compiled descriptor of [`v1`], for tests that walk every method.
pub const DESCRIPTOR: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptor.bin"));

pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
