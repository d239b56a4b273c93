//! Prepares the local member to stop for its removal or its update: checks that the others keep a quorum, and transfers leadership.

use super::LocalMember;
use super::remove::{healthy_members, keeps_quorum};
use crate::context::Context;
use quorate_proto::etcd::Member;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);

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
    Err(Problem::new(Code::QuorumWouldBeLost, what)
        .because("another voter is unreachable from this node")
        .next("quorate check"))
}

pub(crate) async fn others_have_quorum(context: &Context) -> bool {
    match LocalMember::local(context) {
        Ok(via) => require_quorum_of_others(&via).await.is_ok(),
        Err(_) => false,
    }
}

/// Waits until a restart of the local member would not cost the quorum. With fewer than three voters it always does, as the plan has said.
pub(crate) async fn wait_until_restart_is_safe(context: &Context) -> Result<(), Problem> {
    let via = LocalMember::local(context)?;
    loop {
        // A member that does not answer is not part of a quorum.
        let members = via.client.member_list(false).await.unwrap_or_default();
        if members.iter().filter(|it| !it.is_learner).count() < 3 {
            return Ok(());
        }
        match require_quorum_of_others(&via).await {
            Err(_) if context.time_left() > POLL => tokio::time::sleep(POLL).await,
            result => return result,
        }
    }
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
            Problem::new(Code::NoHeir, "no other etcd member can become the leader")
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
