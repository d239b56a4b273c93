//! Orders for drills. [`take_down`] crashes a part of one node and brings it back, while [`measure`] on another node records what
//! clients notice. [`pod`] evicts a pod and waits for its replacement.

mod client;
pub mod measure;
pub mod pod;
mod statistics;
pub mod take_down;
#[cfg(test)]
mod tests;
mod watch;
