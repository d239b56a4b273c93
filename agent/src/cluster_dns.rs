//! Spreads the cluster DNS over the nodes. [`snapshot`] reads the objects, and [`placement`] decides from them.

pub mod placement;
pub mod snapshot;
