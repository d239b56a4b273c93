//! Kubernetes clusters with one control plane.

pub mod adoption;
pub mod adoption_faults;
pub mod bring_up;
pub mod closed_network;
pub mod cloud_controller;
pub mod console;
pub mod day_two;
pub mod fresh_machines;
pub mod incremental;
pub mod installer;
pub mod keys;
pub mod ordinary_machines;
pub mod own_encryption;
pub mod purge;
pub mod released;
pub mod restore_points;
pub mod safe_defaults;
pub mod stateful;
pub mod tutorial;
pub mod upgrade_packages;
pub mod volumes;
