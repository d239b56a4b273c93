//! Kubernetes clusters with one control plane. Most of these tests run three at a time.

mod adoption;
mod adoption_faults;
mod bring_up;
mod cloud_controller;
mod console;
mod fresh_machines;
mod keys;
mod ordinary_machines;
mod own_encryption;
mod purge;
mod released;
mod stateful;
mod upgrade_packages;
