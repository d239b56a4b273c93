//! Files, tools and services of this machine: the only place with effects on it.

pub mod boot_clock;
pub mod files;
pub mod hold;
pub mod logs;
pub mod lost;
pub mod pair;
pub mod service;
pub mod tool;
#[cfg(test)]
pub mod trial;
