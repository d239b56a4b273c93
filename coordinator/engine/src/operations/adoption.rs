//! `quorate adopt`: makes a running kubeadm cluster the desired state, without changing it.
//!
//! [`discover`] asks the agents, [`proposal`] decides on their answers, and [`admit`] stores the cluster.

pub mod admit;
mod discover;
mod findings;
mod found;
mod proposal;
#[cfg(test)]
mod tests;

use super::operation::Operation;
use quorate_planner::model::Adoption;
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;

/// The node controller adopts the remaining nodes also without the operation, so an apply may supersede it.
impl Operation for Adoption {
    fn conflict(&self, _record: &ClusterRecord) -> Option<Problem> {
        None
    }
}
