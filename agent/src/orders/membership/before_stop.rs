//! Prepares the local member to stop before its removal: checks that the others keep a quorum, and transfers leadership.

use super::LocalMember;
use super::remove::{healthy_members, keeps_quorum};
use quorate_proto::etcd::Member;
use quorate_proto::v1::Problem;

/// Fails unless the other voters form a quorum now. The order was planned from reports, and a voter may have died since its last one.
pub(crate) async fn require_quorum_of_others(via: &LocalMember) -> Result<(), Problem> {
    let status = via.client.status().await?;
    // A learner or a member without a leader is not part of a quorum.
    if status.leader == 0 || status.is_learner {
        return Ok(());
    }
    let header = status.header.unwrap_or_default();
    let others = other_voters(via, header.member_id).await?;
    let healthy = healthy_members(via, &others, header.cluster_id).await.len();
    let voters = others.len() + 1;
    if keeps_quorum(voters, healthy) {
        return Ok(());
    }
    let what =
        format!("stopping this member would leave {healthy} of {voters} etcd voters healthy");
    Err(Problem::new("quorum-would-be-lost", what)
        .because("another voter is unreachable from this node")
        .next("quorate check"))
}

/// If the local member is the leader, transfers leadership to the voter with the highest applied index.
pub(crate) async fn give_up_leadership(via: &LocalMember) -> Result<(), Problem> {
    let status = via.client.status().await?;
    let header = status.header.unwrap_or_default();
    if status.leader != header.member_id {
        return Ok(());
    }
    let others = other_voters(via, header.member_id).await?;
    let healthy = healthy_members(via, &others, header.cluster_id).await;
    match healthy.iter().max_by_key(|(_, applied)| *applied) {
        Some((transferee, _)) => via
            .client
            .move_leader(*transferee)
            .await
            .map_err(Problem::from),
        None => Err(
            Problem::new("no-heir", "no other etcd member can become the leader")
                .because("no other voter is reachable from this node")
                .next("quorate check"),
        ),
    }
}

async fn other_voters(via: &LocalMember, own: u64) -> Result<Vec<Member>, Problem> {
    let mut members = via.members().await?;
    members.retain(|member| !member.is_learner && member.id != own);
    Ok(members)
}
