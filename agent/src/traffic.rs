//! Takes traffic away from a lost machine within seconds. Kubernetes needs about a minute for that.
//!
//! The agents do this among themselves, because the machine may have run the coordinator and the leading controller manager.
//!
//! - [`watcher`] runs on each control plane. It learns from `probe` which machines are silent, and from `verdict` which of them are lost.
//! - `endpoints` decides what to change in the Services that [`scope`] names, and [`objects`] reads and writes it.
//! - [`api_proxies`] runs on each node, so that kube-proxy does not wait for that news from the lost machine.
//! - [`announcements`] keeps the clients of the virtual IP with a load balancer that is not cut off.
//! - [`returning_nodes`] keeps visitors away from a node until its kube-proxy has had time to catch up.
//! - [`node_ports`] keeps everyone from a node port whom its Service does not admit.

pub mod announcements;
pub mod api_proxies;
mod endpoints;
pub mod node_ports;
pub mod objects;
mod probe;
pub mod returning_nodes;
pub mod scope;
#[cfg(test)]
mod testing;
mod verdict;
pub mod watcher;
