//! The etcd that several coordinators share: a [`Client`] that fails over between its members, and the [`Leadership`] that fences writes.

mod client;
mod leadership;
#[cfg(test)]
pub(crate) mod testing;

pub use client::{Client, Unreachable, delete, put};
pub use leadership::Leadership;
