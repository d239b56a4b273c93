//! Real hosts on one machine, for tests that need more than a process.
//!
//! ```no_run
//! # fn main() -> anyhow::Result<()> {
//! use quorate_tests::lab::Lab;
//! let lab = Lab::open()?;
//! let hosts = lab.hosts(&["n1", "n2"])?;
//! hosts[0].ok(["ping", "-c1", "n2"])?;
//! hosts[1].power_cut()?;
//! # Ok(()) }
//! ```
//!
//! Each host is a systemd-nspawn container with a network namespace, a disk and cgroups of its own, or else a virtual machine
//! from [`Lab::virtual_machine`]. All traffic stays inside the lab: hosts reach each other and nothing else. Needs root.
//!
//! Small clusters are often idle, so three tests can run at once in separate labs. The catalog of host tests says how many each takes.

pub mod apt;
mod base;
pub mod cache;
mod cgroups;
mod cloud_image;
mod debian;
mod favored_pods;
pub mod hardening;
mod host;
pub mod journals;
mod layout;
mod lock;
pub mod machine;
mod names;
mod network;
mod open;
mod processes;
mod record;
mod saved;
mod shared;
mod storage;
mod sweep;
mod wait;

pub use favored_pods::FavoredPods;
pub use host::{Background, Host, Output, each};
pub use layout::Layout;
pub use network::Switch;
pub use open::Lab;
pub use wait::{eventually, with_margin};
