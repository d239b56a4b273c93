//! Runs the host tests step by step. A step is what is named, run, recorded and resumed.
//!
//! - [`Steps`] declares where a test starts and what each step needs, and [`Test`] is its row in the catalog.
//! - `play` decides on which hosts each step runs, and what follows a failure. `stage` boots those hosts.
//! - `results` records each step's outcome, and `fingerprint` says for how long a pass holds.
//! - `select` finds steps by name, `schedule` divides the tests over machines and labs, and `command` is the command line.

mod command;
mod fingerprint;
mod play;
mod results;
mod schedule;
mod select;
mod stage;
mod steps;
mod test;

pub use command::main;
pub use steps::{Step, Steps, Subject};
pub use test::{Body, Returned, Suite, Test};
