//! Removes a member by ID and peer URL, but only if a quorum of started, healthy voters remains.

use super::{Abort, LocalMember, Retries, describe, describe_all, has_peer_url, outcome, outdated};
use crate::context::{Context, Done, Outcome};
use crate::etcd::{EtcdClient, EtcdRefusal, alarms};
use quorate_proto::etcd::{Member, StatusResponse};
use quorate_proto::v1::{Code, OrderResult, OrderStatus, Problem, RemoveMember};
use std::time::{Duration, Instant};

/// A healthy member responds at once. A slower one does not count toward the quorum.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// etcd transfers leadership within an election timeout (1 s). The other second allows for a slow disk.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(100);

pub async fn run(context: &Context, order: &RemoveMember) -> Done {
    let via = LocalMember::local(context)?;
    if order.dead || order.learner_only {
        super::close_connections(context, &order.peer_url).await;
    }
    let outcome = through(&via, order).await;
    // The order is repeated only while the member is listed, so this must not fail it.
    if outcome.result.status() == OrderStatus::Succeeded
        && let Err(problem) = alarms::disarm_stale(context).await
    {
        context.say(format!(
            "cannot disarm the alarms of the removed member: {problem}"
        ));
    }
    Ok(outcome)
}

pub(super) async fn through(via: &LocalMember, order: &RemoveMember) -> Outcome {
    let mut tries = Retries::default();
    outcome(remove(via, order, &mut tries).await, &tries)
}

/// The state of the member to remove, according to the member list.
#[derive(Debug, PartialEq)]
pub enum Decision {
    Gone,
    /// The member with this ID has a different peer URL.
    Mismatch,
    /// The order is for a learner only.
    IsVoter,
    /// The order is for a member that has never started.
    Started,
    /// The order was planned for different voters.
    VotersDiffer,
    /// Removing a learner does not affect the quorum.
    Learner,
    Voter {
        target: Member,
        rest: Vec<Member>,
    },
}

pub fn decide(members: &[Member], order: &RemoveMember) -> Decision {
    let Some(target) = members.iter().find(|member| member.id == order.member_id) else {
        return Decision::Gone;
    };
    if !has_peer_url(target, &order.peer_url) {
        return Decision::Mismatch;
    }
    if order.unstarted_only && !target.name.is_empty() {
        return Decision::Started;
    }
    if target.is_learner {
        return Decision::Learner;
    }
    if order.learner_only {
        return Decision::IsVoter;
    }
    if super::voters(members) != order.expected_voters.iter().copied().collect() {
        return Decision::VotersDiffer;
    }
    let rest = members
        .iter()
        .filter(|member| !member.is_learner && member.id != target.id)
        .cloned()
        .collect();
    Decision::Voter {
        target: target.clone(),
        rest,
    }
}

/// Whether the remaining voters have a healthy majority.
pub fn keeps_quorum(rest: usize, healthy: usize) -> bool {
    rest > 0 && healthy > rest / 2
}

async fn remove(
    via: &LocalMember,
    order: &RemoveMember,
    tries: &mut Retries,
) -> Result<OrderResult, Abort> {
    loop {
        let members = tries.members(via).await?;
        match decide(&members, order) {
            Decision::Gone => return Ok(OrderResult::default()),
            Decision::Mismatch => return Err(Abort::Refused(mismatch(&members, order))),
            Decision::IsVoter => return Err(Abort::Refused(is_voter(order))),
            Decision::Started => return Err(Abort::Refused(started(order))),
            Decision::VotersDiffer => {
                let expected = &order.expected_voters;
                let problem = super::voters_differ(&members, expected, &order.peer_url);
                return Err(Abort::Refused(problem));
            }
            Decision::Learner => {}
            Decision::Voter { target, rest } => {
                prepare_removal(via, &target, &rest, order.dead).await?;
            }
        }
        let Err(failure) = via.client.remove(order.member_id).await else {
            return Ok(OrderResult::default());
        };
        match failure.refusal() {
            Some(EtcdRefusal::MemberNotFound) => return Ok(OrderResult::default()),
            Some(EtcdRefusal::Unhealthy | EtcdRefusal::NotEnoughStarted) => {
                tries.rejected(via, &failure).await?;
            }
            Some(_) | None => {
                tries.after_failure(via, &failure).await?;
                continue;
            }
        }
        tries.succeeded();
    }
}

/// Checks that the other voters keep a quorum without this one, and transfers leadership away from it.
async fn prepare_removal(
    via: &LocalMember,
    target: &Member,
    rest: &[Member],
    dead: bool,
) -> Result<(), Abort> {
    let local = via
        .client
        .status()
        .await
        .map_err(|failure| Abort::Failed(failure.problem()))?;
    let header = local.header.as_ref();
    if header.is_some_and(|header| header.member_id == target.id) {
        return Err(Abort::Refused(removes_itself(target)));
    }
    let cluster = header.map(|header| header.cluster_id).unwrap_or_default();
    let only_target = std::slice::from_ref(target);
    if dead && !healthy_members(via, only_target, cluster).await.is_empty() {
        return Err(Abort::Refused(alive(target)));
    }
    let healthy = healthy_members(via, rest, cluster).await;
    if !keeps_quorum(rest.len(), healthy.len()) {
        return Err(Abort::Refused(would_lose_quorum(target, rest, &healthy)));
    }
    if local.leader == target.id {
        move_leader(via, target, &healthy).await;
    }
    Ok(())
}

/// Returns the ID and applied index of each member that is healthy now.
pub(super) async fn healthy_members(
    via: &LocalMember,
    rest: &[Member],
    cluster: u64,
) -> Vec<(u64, u64)> {
    let mut probes = tokio::task::JoinSet::new();
    for member in rest {
        for client in clients(via, member) {
            let id = member.id;
            probes.spawn(async move {
                let status = client.status().await.ok()?;
                is_healthy(&status, id, cluster).then_some((id, status.raft_applied_index))
            });
        }
    }
    let mut healthy: Vec<(u64, u64)> = probes.join_all().await.into_iter().flatten().collect();
    healthy.sort_unstable();
    healthy.dedup_by_key(|(id, _)| *id);
    healthy
}

/// A client for each of the member's addresses.
fn clients(via: &LocalMember, member: &Member) -> Vec<EtcdClient> {
    let client = |url: &String| Some(EtcdClient::new(&via.access.for_url(url)?, PROBE_TIMEOUT));
    member.client_ur_ls.iter().filter_map(client).collect()
}

/// The process at a member's address must be that member, belong to this cluster, and have a leader.
fn is_healthy(status: &StatusResponse, id: u64, cluster: u64) -> bool {
    let itself = status
        .header
        .as_ref()
        .is_some_and(|header| header.member_id == id && header.cluster_id == cluster);
    itself && status.leader != 0 && !status.is_learner
}

/// A leadership transfer avoids an election. An unreachable leader steps down when it is removed.
async fn move_leader(via: &LocalMember, target: &Member, healthy: &[(u64, u64)]) {
    let Some((transferee, _)) = healthy.iter().max_by_key(|(_, applied)| *applied) else {
        return;
    };
    for leader in clients(via, target) {
        if let Err(failure) = leader.move_leader(*transferee).await {
            tracing::warn!(member = %describe(target), "cannot transfer leadership before the removal: {}", failure.problem());
            continue;
        }
        let since = Instant::now();
        while since.elapsed() < TRANSFER_TIMEOUT {
            match via.client.status().await {
                Ok(status) if status.leader != 0 && status.leader != target.id => return,
                Ok(_) | Err(_) => tokio::time::sleep(POLL).await,
            }
        }
        return;
    }
}

fn mismatch(members: &[Member], order: &RemoveMember) -> Problem {
    let id = order.member_id;
    let list = describe_all(members);
    let what = format!("etcd member {id:x} has a different peer URL; the members are: {list}");
    outdated(Code::MemberMismatch, what, &order.peer_url)
}

fn is_voter(order: &RemoveMember) -> Problem {
    let what = format!("etcd member {:x} is now a voter", order.member_id);
    outdated(Code::MemberIsVoter, what, &order.peer_url)
        .because("it was promoted after this step was planned")
}

fn started(order: &RemoveMember) -> Problem {
    Problem::new(
        Code::MemberStarted,
        format!(
            "etcd member {:x} has started in the meantime",
            order.member_id
        ),
    )
    .at(&order.peer_url)
    .because("someone probably added it on purpose")
    .next("run `quorate status` to see the member and the command that removes it")
}

fn alive(target: &Member) -> Problem {
    Problem::new(
        Code::MemberAlive,
        "the etcd member was declared dead, but it still responds",
    )
    .at(describe(target))
    .because("only its agent is unreachable")
    .next("start its agent and remove the node without --dead, or power the machine off")
}

fn removes_itself(target: &Member) -> Problem {
    Problem::new(
        Code::MemberRemovesItself,
        "an etcd voter cannot remove itself",
    )
    .at(describe(target))
    .because("it would stop before it could reply")
    .next("send the order to another healthy member")
}

fn would_lose_quorum(target: &Member, rest: &[Member], healthy: &[(u64, u64)]) -> Problem {
    let is_missing = |member: &&Member| !healthy.iter().any(|(id, _)| *id == member.id);
    let what = match rest {
        [] => "it is the last voter; removing it would destroy the cluster's data".to_owned(),
        _ => format!(
            "{} of the {} remaining voters are healthy, but {} are required; unhealthy: {}",
            healthy.len(),
            rest.len(),
            rest.len() / 2 + 1,
            describe_all(rest.iter().filter(is_missing))
        ),
    };
    Problem::new(Code::QuorumWouldBeLost, what)
        .at(describe(target))
        .next("restore those members, or add another member first")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::membership::tests::{learner, voter};

    fn order(learner_only: bool, expected_voters: &[u64]) -> RemoveMember {
        RemoveMember {
            member_id: 4,
            peer_url: "https://10.0.0.4:2380".into(),
            learner_only,
            expected_voters: expected_voters.to_vec(),
            ..RemoveMember::default()
        }
    }

    #[test]
    fn decisions() {
        let mut moved = voter(4);
        moved.peer_ur_ls = vec!["https://10.0.0.9:2380".into()];
        let mut again = voter(5);
        again.peer_ur_ls = vec!["https://10.0.0.4:2380".into()];
        for (members, learner_only, decision) in [
            (vec![voter(1)], false, Decision::Gone),
            // The same peer URL with another ID is a different member, which this order must not remove.
            (vec![voter(1), again], false, Decision::Gone),
            (vec![voter(1), moved], false, Decision::Mismatch),
            (vec![voter(1), learner(4, "")], true, Decision::Learner),
            (vec![voter(1), learner(4, "n4")], false, Decision::Learner),
            (vec![voter(1), voter(4)], true, Decision::IsVoter),
            // The membership changed after the order was planned.
            (vec![voter(1), voter(4)], false, Decision::VotersDiffer),
            (
                vec![voter(1), voter(2), voter(3), voter(4)],
                false,
                Decision::VotersDiffer,
            ),
            (
                vec![voter(1), voter(4), learner(7, "n7"), voter(2)],
                false,
                Decision::Voter {
                    target: voter(4),
                    rest: vec![voter(1), voter(2)],
                },
            ),
        ] {
            let found = decide(&members, &order(learner_only, &[1, 2, 4]));
            assert_eq!(found, decision, "{members:?}");
        }
    }

    #[test]
    fn unstarted_only_refuses_a_started_member() {
        let mut unstarted = voter(4);
        unstarted.name.clear();
        for (target, decision) in [
            (learner(4, ""), Decision::Learner),
            (learner(4, "n4"), Decision::Started),
            (voter(4), Decision::Started),
            (
                unstarted.clone(),
                Decision::Voter {
                    target: unstarted,
                    rest: vec![voter(1)],
                },
            ),
        ] {
            let mut order = order(false, &[1, 4]);
            order.unstarted_only = true;
            let found = decide(&[voter(1), target.clone()], &order);
            assert_eq!(found, decision, "{target:?}");
        }
    }

    #[test]
    fn the_remaining_voters_need_a_healthy_majority() {
        for (rest, healthy, kept) in [
            (0, 0, false),
            (1, 0, false),
            (1, 1, true),
            (2, 1, false),
            (2, 2, true),
            (3, 1, false),
            (3, 2, true),
            (4, 2, false),
            (4, 3, true),
        ] {
            assert_eq!(keeps_quorum(rest, healthy), kept, "{healthy} of {rest}");
        }
    }
}
