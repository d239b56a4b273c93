//! The Prometheus metrics and health endpoints. They use plain HTTP and listen on the loopback interface by default. They are read-only and
//! expose no secrets.

mod collect;
mod health;
mod listener;
mod process;
mod volumes;

pub use listener::serve;
