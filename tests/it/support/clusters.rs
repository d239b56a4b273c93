//! The saved clusters that tests start from, beside the [production cluster](super::production). [`Fleet::applied`] is a cluster's file.
//!
//! Each has a file of its own, and is formed again when that file changes.

mod bare;
mod ceph_packages;
mod debian_13;
pub mod every_role;
mod load_balancers;
mod node_local_proxies;
mod oldest_release;
mod one_etcd_machine;
mod one_worker;
mod plain_kubeadm;
mod spare_machine;
mod two_workers;
mod without_swap;

pub use bare::bare;
pub use ceph_packages::{CEPH_WORKERS, with_ceph_packages};
pub use debian_13::on_debian_13;
pub use every_role::with_every_role;
pub use load_balancers::behind_load_balancers;
pub use node_local_proxies::{WORKER_FILES, with_node_local_proxies};
pub use oldest_release::adopted_oldest_release;
pub use one_etcd_machine::with_one_etcd_machine;
pub use one_worker::with_one_worker;
pub use plain_kubeadm::{OWN_KEY, plain_in_use, plain_with_own_key, plain_without_an_agent};
pub use spare_machine::with_a_spare_machine;
pub use two_workers::{form_with_two_workers, with_two_workers};
pub use without_swap::{hide_swap, without_swap};

use anyhow::Result;
use quorate_tests::product::packages::{Packages, packages};
use quorate_tests::product::{Fleet, saved};

/// Boots a copy of what `form` makes. `sources` are the texts that decide what that is.
pub fn saved(name: &str, sources: &[&str], form: fn() -> Result<Fleet>) -> Result<Fleet> {
    saved_with(name, sources, packages()?, form)
}

/// Like [`saved`], for a cluster of these packages.
pub fn saved_with(
    name: &str,
    sources: &[&str],
    packages: &Packages,
    form: impl FnOnce() -> Result<Fleet>,
) -> Result<Fleet> {
    match saved::is_enabled() {
        true => saved::fleet(name, sources, packages, form),
        false => form(),
    }
}
