//! One Helm release: what a `chart` has, what the cluster holds of the `release`, and the steps of a Helm `command`.
//!
//! An API test plays the same commands on this model and on real Helm 3 and 4.

mod chart;
mod command;
mod release;

pub use chart::{Chart, DeletePolicy, Hook, HookEvent, Kind, Object, Pods};
pub use command::{Command, Failure, Hooks, Progress, Request};
pub use release::{Event, Job, JobPhase, Labels, LiveObject, Release, Revision, Status};
