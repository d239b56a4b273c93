//! Runs a member of a standalone etcd cluster from Debian's etcd-server package.

pub mod certificates;
pub mod data;
pub mod environment;
pub mod health;
pub mod ownership;
pub mod quiesce;
pub mod unit;

use crate::paths::Paths;
use std::path::PathBuf;

/// The file with the local member's options and identity. etcd does not start without it.
pub fn environment_file(paths: &Paths) -> PathBuf {
    paths.at("/etc/quorate/etcd/etcd.env")
}

pub fn data_folder(paths: &Paths) -> PathBuf {
    paths.at(environment::DATA_FOLDER)
}
