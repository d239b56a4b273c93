//! What goes wrong in a cluster as the years go by. Each fault is made, named by `check`, and mended.

pub mod members;
pub mod nodes;
mod outage;
