//! The daemon: the services around the engine, which [`serve`] assembles.
//!
//! - `console` is the web console, and `metrics` the metrics listener.
//! - [`server`] has the listeners and gRPC services.
//! - `backups` takes restore points, and `transfers` relays files between nodes and operators.
//! - `application` installs and updates a vendor's application.
//! - `notifications` tells of lasting findings by mail and a webhook.
//! - `registry` turns pushes into artifacts.
//! - `coordinators` adds, removes and upgrades the coordinators.

pub mod application;
mod backups;
mod console;
mod coordinators;
mod metrics;
mod notifications;
mod registry;
pub mod serve;
pub mod server;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub mod testing;
mod transfers;
