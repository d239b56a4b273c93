//! Clusters of the etcd distribution whose clients must not see a failure. They need the machine for themselves.

mod apt_source;
mod external;
mod lifecycle;
