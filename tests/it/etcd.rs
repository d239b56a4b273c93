//! Clusters of the etcd distribution. They form in seconds, so they also test what does not depend on Kubernetes.

pub mod backups;
pub mod coordinator;
pub mod coordinator_ca;
pub mod coordinators;
pub mod formation;
pub mod ipv6;
pub mod joins;
pub mod other_versions;
pub mod portability;
pub mod release;
pub mod virtual_ip;
