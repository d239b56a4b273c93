//! Volume claims, their volumes and their holds.
//!
//! - [`objects`]: what a claim, a volume or a class says (pure); [`holds`]: the ConfigMaps in which volumes are set aside;
//! - [`listing`]: reads them all for a report; `entries`: pairs them (pure).

pub mod definition;
mod entries;
pub mod holds;
pub mod listing;
pub mod objects;
pub mod size;
