//! The calls to the Kubernetes API, and the objects and kubeconfig files that the agent reads and changes.

pub mod calls;
pub mod claims;
pub mod client;
pub mod endpoint;
pub mod evictions;
pub mod fields;
pub mod health;
pub mod inventory;
pub mod key_users;
pub mod kubeconfig;
pub mod kubectl;
pub mod kubelet_probe;
pub mod local_api_server;
pub mod matching;
pub mod objects;
pub mod prelude;
pub mod services;
pub mod slim;
#[cfg(test)]
pub mod testing;
pub mod workloads;
