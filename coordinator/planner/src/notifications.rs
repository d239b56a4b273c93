//! Decides which findings are told, and when.
//!
//! ```text
//!   diagnosis ─> symptoms ─> incidents ─> events ─> each channel's outbox ─> a letter
//! ```
//!
//! `symptoms` picks the findings that concern a person, `incidents` waits until one has lasted or has stayed away, `outbox` bounds the
//! attempts of a channel, and `letter` has the words. Before all that, `machines` makes a lost machine one cause in both of its clusters.

mod incidents;
mod letter;
pub mod machines;
mod outbox;
mod symptoms;
#[cfg(test)]
mod tests;

pub use incidents::{Event, Incident, Look, Watch};
pub use letter::Letter;
pub use outbox::{Attempt, Outbox};
pub use symptoms::Topic;
