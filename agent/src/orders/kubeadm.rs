//! Orders for the control planes and workers of a kubeadm cluster.

pub mod adoption;
pub mod approve_csrs;
pub mod cleanup;
pub mod control_plane;
pub mod endpoint;
pub mod join_material;
pub mod join_worker;
pub mod put_back;
pub mod reset;
pub mod upload_config;
