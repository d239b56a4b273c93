//! The plan for removing an orphaned etcd member.

use super::admit::evaluate;
use crate::operations::admission::Admission;
use crate::operations::plan;
use quorate_proto::v1::{PlanRemovalResponse, RemovalRequest};

pub fn plan(admission: &Admission<'_>, request: &RemovalRequest) -> PlanRemovalResponse {
    let node = format!("the etcd member {:x}", request.member);
    let mut answer = PlanRemovalResponse {
        node,
        ..PlanRemovalResponse::default()
    };
    match evaluate(admission, request) {
        Err(problem) => answer.refusals.push(problem),
        Ok(proposal) => {
            if proposal.refusals.is_empty() {
                (answer.stages, answer.quorum) =
                    plan::predict(&proposal.updated, &proposal.observation);
            }
            answer.cluster = proposal.updated.name;
            answer.member = request.member;
            answer.revision = proposal.entry.value.revision;
            answer.refusals = proposal.refusals;
        }
    }
    answer
}
