//! Validates a request to remove an orphaned etcd member, and starts the removal.

use crate::observe::Observation;
use crate::operations::admission::Admission;
use crate::operations::refusals::ensure_none;
use quorate_planner::model::{ActiveOperation, DesiredState, Member, OrphanRemoval};
use quorate_planner::safety;
use quorate_planner::safety::quorum;
use quorate_proto::v1::{ApplyResponse, Code, Problem, RemovalRequest};
use quorate_state::{ClusterRecord, OperationKind, desired};
use quorate_store::Entry;

pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    pub updated: ClusterRecord,
    pub observation: Observation,
    pub refusals: Vec<Problem>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &RemovalRequest,
) -> Result<ApplyResponse, Problem> {
    let proposal = evaluate(admission, request)?;
    ensure_none(proposal.refusals)?;
    let kind = OperationKind::MemberRemove;
    let known = proposal.entry.revision;
    admission.start(kind, proposal.updated, known).await
}

pub fn evaluate(admission: &Admission<'_>, request: &RemovalRequest) -> Result<Proposal, Problem> {
    let entry = admission.idle(&request.cluster)?;

    let record = &entry.value;
    let mut seen = Observation::of(admission.shared, record)?;
    let members = seen.facts.member_list().map_err(|_| no_quorum(record))?;
    let member = members.iter().find(|it| it.id == request.member);
    let member = member.ok_or_else(|| unknown_member(record, request.member))?;
    let updated = record.with(ActiveOperation::OrphanRemoval(OrphanRemoval {
        member: member.id,
        peer_url: member.peer_url.clone(),
    }));
    seen.desired = desired::desired_state(&updated);
    let refusals = refusals(&updated, &seen.desired, members, member);
    Ok(Proposal {
        refusals,
        entry,
        updated,
        observation: seen,
    })
}

fn no_quorum(record: &ClusterRecord) -> Problem {
    Problem::new(
        Code::RefusedQuorumLoss,
        "no etcd member returns a member list that a majority agrees on",
    )
    .at(record.name.clone())
    .because("etcd cannot change its membership without a quorum")
    .next(format!(
        "restore the failed members: quorate status {}",
        record.name
    ))
}

fn unknown_member(record: &ClusterRecord, member: u64) -> Problem {
    Problem::new(
        Code::NotFoundMember,
        format!("{} has no etcd member {member:x}", record.name),
    )
    .next(format!(
        "list the members: quorate status {} -o wide",
        record.name
    ))
}

fn refusals(
    record: &ClusterRecord,
    desired: &DesiredState,
    members: &[Member],
    member: &Member,
) -> Vec<Problem> {
    if let Some(node) = desired.by_peer_url(&member.peer_url) {
        let what = format!(
            "etcd member {:x} belongs to the node {}",
            member.id, node.name
        );
        return vec![
            Problem::new(Code::RefusedOfNode, what)
                .at(node.name.0.clone())
                .next(format!("quorate node remove {}", node.name)),
        ];
    }
    let voters = members.iter().filter(|it| !it.learner).count();
    let healthy = safety::other_live_voters(members, member.id);
    if member.learner || quorum::can_remove(voters, healthy) {
        return Vec::new();
    }
    let remaining = voters.saturating_sub(1);
    vec![
        Problem::new(
            Code::RefusedQuorumLoss,
            format!(
                "without this member, {healthy} of {remaining} voters would be healthy; {} are needed",
                quorum::quorum(remaining)
            ),
        )
        .at(member.peer_url.clone())
        .next(format!(
            "restore the other members first: quorate status {}",
            record.name
        )),
    ]
}
