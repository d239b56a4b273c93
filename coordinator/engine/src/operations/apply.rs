//! `quorate plan` and `quorate apply`: makes a cluster file the desired state.

pub mod admit;
mod adopted;
pub mod advance;
mod architectures;
mod changes;
mod containerd;
pub mod describe;
mod dropped;
mod entrances;
mod etcd;
pub mod installer;
mod resizes;
mod resolve;
mod restore;
mod security;
mod skew;
mod update;
pub mod viewers;
