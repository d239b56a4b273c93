//! The quorate coordinator: tracks clusters, decides the next safe steps and orders agents to execute them.
//!
//! - [`serve`] assembles the daemon, [`init`] sets up a new one, [`cli`] is the command line, and [`console`] the web console.
//! - [`config`] is the daemon's configuration, and [`context_file`] a user's.
//! - [`engine`] is the reconcile loop, and [`spec`] parses the cluster file.
//! - [`server`] has the listeners and gRPC services, [`auth`] decides who may call them, and [`sessions`] tracks connected agents.
//! - [`store`] holds durable state, [`backup`] saves and restores it, and [`epoch`] fences a superseded coordinator.
//! - [`coordinators`] adds and removes standby coordinators, which share their store through [`etcd`].
//! - [`application`] installs and updates a vendor's application.
//! - `uploads` sends encrypted backups away from the site.
//! - [`artifacts`] stores the packages and images that nodes download, and [`installer`] is a vendor's signed file of them.
//! - `registry` turns pushes into artifacts.
//! - [`instruments`] records metrics, and [`metrics`] serves them.

pub mod application;
pub mod artifacts;
pub mod auth;
pub mod backup;
pub mod cli;
pub mod clock;
pub mod config;
pub mod console;
pub mod context_file;
pub mod coordinators;
pub mod engine;
pub mod epoch;
pub mod etcd;
pub mod files;
pub mod form;
#[cfg(test)]
#[path = "../../proto/src/fuzz.rs"]
mod fuzz;
pub mod init;
pub mod installer;
pub mod instruments;
pub mod metrics;
pub mod pagination;
mod registry;
pub mod serve;
pub mod server;
pub mod sessions;
pub mod spec;
pub mod store;
mod text;
mod uploads;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
