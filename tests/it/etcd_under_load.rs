//! Clusters of the etcd distribution whose clients must not see a failure. They need the machine for themselves.

pub mod apt_source;
pub mod external;
pub mod lifecycle;
