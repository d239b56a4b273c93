//! Drills: one node's part is taken down as a crash would, and another node measures what clients notice of it.
//!
//! - [`take_down`]: down, and back whatever happens to the agent;
//! - [`measure`]: writes through the endpoint until the part is back, and checks them; [`client`]: as which client, [`watch`]: how the part
//!   is seen to go and to come back, [`tally`]: what was noticed (pure);
//! - [`pod`]: a pod that others replace.

mod client;
pub mod measure;
pub mod pod;
pub mod take_down;
mod tally;
#[cfg(test)]
mod tests;
mod watch;
