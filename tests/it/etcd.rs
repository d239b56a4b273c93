//! Clusters of the etcd distribution. They form in seconds, so they also test what does not depend on Kubernetes.

mod backups;
mod coordinator;
mod coordinator_ca;
mod coordinators;
mod formation;
mod ipv6;
mod joins;
mod other_versions;
mod portability;
mod release;
mod released;
mod virtual_ip;
