//! The cluster file, which describes the desired state of a cluster.
//!
//! [`file`] parses the YAML, [`resolve`] validates it and fills in defaults, and [`compare`] decides which changes `apply` accepts.
//! [`export`] writes it again, [`import`] makes one from the files of other installers, and [`adopted`] from a running cluster.
//! The other modules each handle one section or kind of value.

mod addon_ports;
mod addon_security;
pub mod addon_subnets;
pub mod addons;
pub mod address;
pub mod adopted;
pub mod apt;
pub mod backups;
pub mod charts;
pub mod compare;
pub mod dead_nodes;
pub mod defaults;
pub mod documents;
mod duration;
pub mod encryption;
pub mod export;
pub mod file;
pub mod files;
pub mod firewall;
#[cfg(test)]
#[path = "../../../proto/src/fuzz.rs"]
mod fuzz;
pub mod https;
pub mod images;
pub mod import;
mod kubeadm;
pub mod maintenance;
pub mod orphans;
pub mod probes;
pub mod reach;
pub mod relocate;
pub mod resolve;
pub mod rollout;
pub mod security;
pub mod settings;
mod shutdown_delay;
pub mod snapshots;
pub mod storage;
mod subnets;
mod syntax;
pub mod traefik;
pub mod volumes;

pub use resolve::{Spec, SpecNode, access, kubelet_names};
pub use syntax::{is_dns_label, is_label_value, is_provider_id, items, split_url};

/// Starts the path of a file that an installer has brought. The coordinator keeps such files, so the command line does not read them.
pub const INSTALLER: &str = "installer:/";
/// The attachment with the release, settings and licence of a vendor's application. Those of its charts are below it.
pub const APPLICATION: &str = "installer:/application";

/// The path of an invalid field, and the error message.
type FieldError = (&'static str, String);
