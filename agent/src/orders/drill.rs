//! Orders for drills. [`take_down`] crashes a component on one node or cuts the node off, and restores it, while [`measure`] on another
//! node records the effect on clients. [`pod`] evicts a pod and waits for its replacement, and [`volume`] follows a writer to another
//! node.

mod client;
mod cut_off;
mod dns;
pub mod measure;
pub mod pod;
mod statistics;
pub mod take_down;
#[cfg(test)]
mod tests;
pub mod volume;
mod watch;
