//! `quorate member remove`: removes an etcd member that belongs to no node of the cluster file.

pub mod admit;
pub mod describe;
#[cfg(test)]
mod tests;

use super::operation::Operation;
use quorate_planner::model::OrphanRemoval;
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;

impl Operation for OrphanRemoval {
    fn conflict(&self, _record: &ClusterRecord) -> Option<Problem> {
        None
    }
}
