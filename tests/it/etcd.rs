//! Clusters of the etcd distribution. They form in seconds, so they also test what does not depend on Kubernetes.

mod apt_source;
mod coordinator;
mod external;
mod formation;
mod ipv6;
mod joins;
mod lifecycle;
mod other_versions;
mod portability;
mod released;
mod virtual_ip;
