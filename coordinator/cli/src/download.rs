//! Downloads what a cluster file needs, on a machine that can reach its sources.
//!
//! [`cache`] holds verified files and resumes interrupted downloads. [`packages`] runs apt, [`images`] and [`addons`] read from web servers
//! and, through [`registry`], from OCI registries, and [`render`] runs [`helm`] on the charts, with the [`builtin_apis`].
//! [`containerd`] makes the packages of a system whose own are too old.
//! [`distribution`] lists apt's sources, and [`repository`] asks that of Kubernetes for its versions and its key.

pub mod addons;
pub mod builtin_apis;
pub mod cache;
pub mod containerd;
pub mod distribution;
pub mod helm;
pub mod images;
mod logins;
pub mod packages;
pub mod registry;
pub mod render;
pub mod repository;
#[cfg(test)]
pub mod tests;
pub mod tool;
