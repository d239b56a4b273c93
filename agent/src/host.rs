//! Reads and changes the files, services, kernel settings and logs of this machine, and runs its programs.

pub mod backups;
pub mod boot_clock;
pub mod bundle;
pub mod cgroups;
pub mod clock;
#[cfg(test)]
pub mod fault_injection;
pub mod files;
pub mod flags;
pub mod kernel;
pub mod key_pair;
pub mod kubelet_settings;
pub mod logs;
pub mod machine;
pub mod pending_reboot;
pub mod priority;
pub mod resolv_conf;
mod router_advertisements;
pub mod routes;
pub mod service;
pub mod swap;
mod sysctl;
pub mod tool;
pub mod variables;
pub mod version;
