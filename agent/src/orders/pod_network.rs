//! The trial of `quorate check`: starts a pod on each node, and uses the network from inside it.

pub mod jobs;
mod namespace;
pub mod probe;
pub mod start;
#[cfg(test)]
pub mod tests;
