//! `quorate adopt`: makes a running kubeadm cluster the desired state, without changing it.
//!
//! [`discover`] asks the agents, [`proposal`] decides on their answers, and [`admit`] stores the cluster. Like an apply, an adoption has
//! no active operation: the node controller sends each agent its order, also one that is enrolled much later.

pub mod admit;
pub mod advance;
mod discover;
mod findings;
mod found;
mod proposal;
#[cfg(test)]
mod tests;
