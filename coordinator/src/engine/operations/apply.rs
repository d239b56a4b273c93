//! `quorate plan` and `quorate apply`: makes a cluster file the desired state.

pub mod admit;
pub mod advance;
mod architectures;
pub mod describe;
mod resolve;
