//! The node agent of quorate. It connects to the coordinator and carries out typed orders on one machine.
//!
//! The modules are layers. Each imports only those that come after it in this list:
//!
//! - [`cli`], [`daemon`]: the command line, and the service that wires everything together.
//! - [`runner`]: admits orders and runs them, also across a restart of the agent.
//! - [`orders`]: what each order does.
//! - [`addons`]: applies the add-ons, and waits for them.
//! - [`helm`]: brings a release to the wanted chart and values.
//! - [`deployed`]: reads what a manifest or a chart has deployed.
//! - [`observe`]: what the agent reports. It only reads.
//! - [`traffic`]: takes traffic away from a lost machine.
//! - [`cluster_dns`]: decides where the cluster DNS runs.
//! - [`isolation`]: freezes the pods that must not run twice on a node that has lost contact with its cluster.
//! - [`volumes`]: keeps the directories of volumes, copies them while their pods run, and packs and unpacks them.
//! - [`ceph`]: reads Ceph through Rook's toolbox, and decides what is left to do in it.
//! - [`link`]: the mTLS connection to the coordinator.
//! - [`kubeadm`]: the files, kubelet and static pods of a kubeadm node.
//! - [`etcd`], [`kubernetes`], [`keepalived`], [`haproxy`], [`containerd`]: the programs that the agent manages.
//! - [`state`]: what the agent stores on disk.
//! - [`net`], [`host`]: the network, files, services and kernel of the machine.
//! - [`activity`], [`context`], [`findings`], [`paths`], `instance`, `yaml`: what all layers share.

pub mod activity;
pub mod addons;
pub mod ceph;
pub mod cli;
pub mod cluster_dns;
pub mod containerd;
pub mod context;
pub mod daemon;
pub mod deployed;
pub mod etcd;
pub mod findings;
#[cfg(test)]
#[path = "../../proto/src/fuzz.rs"]
mod fuzz;
#[cfg(test)]
mod fuzz_tests;
pub mod haproxy;
pub mod helm;
pub mod host;
pub mod host_ports;
pub mod instance;
pub mod isolation;
pub mod keepalived;
pub mod kubeadm;
pub mod kubernetes;
pub mod link;
pub mod net;
pub mod observe;
pub mod orders;
pub mod paths;
pub mod runner;
pub mod state;
#[cfg(test)]
mod testing;
pub mod traffic;
pub mod volumes;
mod yaml;
