//! Brings a Helm release to the wanted chart and values.
//!
//! `release` has the steps, and [`decide`] chooses them from the `revisions`. Before Helm runs, the [`migrations`] of the last attempt must
//! end, and its `leftovers` go, as do the objects that hinder a `reinstall`. `one_way` finds the `overrides` for objects that cannot go back.
//!
//! The steps reach the cluster and Helm only through the traits of [`cluster`], so that the simulation can run them on its model. `live`
//! implements those with the API server, Helm's `secrets` and the `commands` of the `program`. These apply the `crds` first, and
//! `supervise` the hooks. `rendered` parses what Helm has made of a chart.

mod archive;
pub mod cluster;
mod commands;
mod crds;
pub mod decide;
mod leftovers;
mod live;
pub mod migrations;
mod one_way;
mod overrides;
mod program;
mod reinstall;
mod release;
mod rendered;
pub mod revisions;
pub mod secrets;
mod supervise;

pub use commands::next_content;
pub use decide::Decision;
pub use live::LiveCluster;
pub use overrides::{Override, POST_RENDER, post_render};
pub use reinstall::merge_patch;
pub use release::Release;
pub use revisions::Revisions;
