//! The planner decides the next safe steps from the observed facts, the desired state and the time. It is pure: it has no clock and
//! performs no I/O.
//!
//! ```text
//!   facts ─────────┐
//!   desired state ─┼─> round::next ─> Round { parallel steps, at most one membership step, progress, outcome }
//!   now ───────────┘
//! ```
//!
//! Each layer imports only those below it:
//!
//! | layer           | responsibility                                                                   |
//! |-----------------|----------------------------------------------------------------------------------|
//! | [`diagnosis`]   | turns facts into the findings that `status`, `check` and the console show        |
//! | [`predict`]     | runs rounds on predicted facts, which yields the output of `quorate plan`        |
//! | [`unattended`]  | chooses the work that starts without a request, and says why it waits            |
//! | [`round`]       | combines the operation, the controllers and the membership change into one round |
//! | [`operations`]  | the steps of each operation, behind one trait                                    |
//! | `etcd_servers`  | makes the API servers follow the members of an external etcd                     |
//! | [`rollout`]     | the node-by-node procedure that operations share                                 |
//! | [`progress`]    | the phase and status line of each node                                           |
//! | [`controllers`] | converge nodes, load balancers and API objects, and handle dead nodes            |
//! | [`membership`]  | etcd membership changes, one at a time                                           |
//! | [`safety`]      | quorum arithmetic, the preconditions of a membership change, the storage check   |
//! | [`health`]      | which nodes have joined, serve and can be reached                                |
//! | [`model`]       | facts, desired state, steps and the table of their properties                    |
//!
//! [`coordinators`] stands beside these layers, and decides the operations on the coordinators themselves. [`application`] orders
//! the operations that change a vendor's application. [`backups`] chooses the volumes to back up, and [`history`] decides about the restore points.
//! [`notifications`] decides which findings of the diagnosis are told.
//!
//! These rules hold throughout:
//! - Decisions follow from observations, so a restarted coordinator resumes without a log of past steps. Unknown counts as unsafe.
//! - A membership change holds the cluster's membership lock, and proceeds only if [`safety`] finds no blocker.
//! - A voter that has started is removed only by a removal operation, and a quorum is given up only by a recovery.
//! - An orphaned member or Node object is removed if nothing can be lost with it, and is reported otherwise.
//! - [`safety::quorum`] contains all arithmetic on voters.

pub mod application;
pub mod backups;
pub mod controllers;
pub mod coordinators;
pub mod diagnosis;
pub mod etcd_servers;
pub mod health;
pub mod history;
pub mod membership;
pub mod model;
pub mod notifications;
pub mod operations;
pub mod predict;
pub mod progress;
pub mod rollout;
pub mod round;
pub mod safety;
pub mod unattended;

#[cfg(test)]
mod testing;
