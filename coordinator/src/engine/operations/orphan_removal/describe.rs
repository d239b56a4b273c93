//! The plan for removing an orphaned etcd member.

use super::admit::evaluate;
use crate::engine::operations::admission::Admission;
use crate::engine::operations::plan;
use quorate_proto::v1::{PlanRemovalResponse, RemovalRequest};

pub fn plan(admission: &Admission<'_>, request: &RemovalRequest) -> PlanRemovalResponse {
    let node = format!("the etcd member {:x}", request.member);
    let proposal = match evaluate(admission, request) {
        Ok(proposal) => proposal,
        Err(problem) => {
            return PlanRemovalResponse {
                node,
                refusals: vec![problem],
                ..PlanRemovalResponse::default()
            };
        }
    };
    let mut answer = PlanRemovalResponse {
        cluster: proposal.updated.name.clone(),
        node,
        member: request.member,
        revision: proposal.entry.value.revision,
        refusals: proposal.refusals.clone(),
        ..PlanRemovalResponse::default()
    };
    if answer.refusals.is_empty() {
        (answer.stages, answer.quorum) = plan::predict(&proposal.updated, &proposal.observation);
    }
    answer
}
