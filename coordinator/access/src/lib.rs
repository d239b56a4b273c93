//! Who may talk to the coordinator, and who does.
//!
//! [`auth`] decides who may call, [`sessions`] tracks the connected agents, and [`epoch`] keeps a superseded coordinator from them.

pub mod auth;
pub mod epoch;
pub mod sessions;
