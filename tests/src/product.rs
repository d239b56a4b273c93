//! quorate on lab hosts, operated as a user would: with packages, tokens and the command line.
//!
//! [`fleet`] sets up a coordinator and enrolled nodes. [`etcd`], [`observer`] and [`load`] check a cluster
//! independently of what quorate reports.

pub mod apt_source;
pub mod arm64;
pub mod backups;
pub mod browser;
pub mod budget;
pub mod by_hand;
pub mod ceph;
pub mod chromium;
pub mod clock;
pub mod cloud_balancer;
pub mod endpoint;
pub mod etcd;
pub mod file;
pub mod fleet;
pub mod haproxy;
pub mod internet;
pub mod kubernetes;
pub mod kubernetes_debs;
pub mod load;
pub mod observer;
pub mod packages;
pub mod probe;
pub mod registry;
pub mod relay;
pub mod saved;
pub mod tutorial;
pub mod vendor;
pub mod virtual_ip;
pub mod visitors;
pub mod web;
pub mod workload;
pub mod writer;

pub use fleet::Fleet;
