//! Orders that issue certificates with the cluster's CAs.

pub mod kubelet;
pub mod renewal;
pub mod serving;
pub mod sign_client;
