//! Manages the parts of a kubeadm node: its configuration, certificates, kubelet and static pods. The orders that combine them are in
//! [`crate::orders::kubeadm`].

mod addon_edits;
pub mod address_pins;
pub mod baseline;
pub mod bootstrap_token;
mod calico;
pub mod command;
pub mod config;
pub mod control_plane_role;
pub mod crash_loop;
pub mod documents;
pub mod duplicate_pods;
pub mod early_connections;
pub mod encryption;
pub mod etcd_data_guard;
pub mod etcd_hash_check;
pub mod etcd_manifest;
pub mod etcd_probe;
pub mod flag_files;
pub mod flannel;
pub mod kubelet;
pub mod layout;
pub mod local_edits;
pub mod lost_manifests;
pub mod ownership;
pub mod pending_restarts;
pub mod pki;
pub mod pod_readiness;
mod reserved_memory;
pub mod root_kubeconfig;
pub mod security;
pub mod static_pod;
pub mod trust;
pub mod user_settings;
pub mod wait;
