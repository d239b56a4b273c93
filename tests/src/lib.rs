//! Test support: a lab of real Debian hosts with systemd on one machine, faults to inject into it, and quorate
//! installed on it as a user would install it. [`runner`] runs the host tests on it.

pub mod demo;
pub mod kit;
pub mod lab;
pub mod product;
pub mod runner;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning: the values stay consistent, and hosts must still be removed after a panic.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
