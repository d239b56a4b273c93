//! The etcd that several coordinators share: a [`Client`] that fails over between its members, and the [`Leadership`] that fences writes.

mod client;
mod leadership;
mod scratch;

pub use client::{Client, Credentials, Unreachable, delete, put};
pub use leadership::Leadership;
pub use scratch::{Scratch, as_owner_of};
