//! Adds a member as a learner, which does not affect the quorum while it catches up.

use super::{
    Abort, LocalMember, Retries, describe_all, has_peer_url, outcome, voters, voters_differ,
};
use crate::context::{Context, Done, Outcome};
use crate::etcd::{EtcdRefusal, version};
use quorate_proto::etcd::{Member, MemberAddResponse};
use quorate_proto::v1::{AddMember, Code, MemberAddress, OrderResult, Problem};
use std::collections::BTreeSet;

pub async fn run(context: &Context, order: &AddMember) -> Done {
    Ok(through(&LocalMember::local(context)?, order).await)
}

pub(super) async fn through(via: &LocalMember, order: &AddMember) -> Outcome {
    let mut tries = Retries::default();
    outcome(add(via, order, &mut tries).await, &tries)
}

/// What to do about the joining node, given the current members.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    Add,
    /// An earlier delivery of this order added it.
    AlreadyAdded(u64),
    /// Its peer URL belongs to one of the expected existing voters, whose data is either lost or in use.
    AddressTaken(u64),
    /// The order was planned for different voters.
    VotersDiffer,
    /// Another node is joining. etcd would accept a second learner if `--max-learners` is raised.
    OtherLearner,
}

pub fn decide(members: &[Member], order: &AddMember) -> Decision {
    let holder = members
        .iter()
        .find(|member| has_peer_url(member, &order.peer_url));
    if let Some(member) = holder {
        let counted = !member.is_learner && order.expected_voters.contains(&member.id);
        return match counted {
            true => Decision::AddressTaken(member.id),
            false => Decision::AlreadyAdded(member.id),
        };
    }
    let expected: BTreeSet<u64> = order.expected_voters.iter().copied().collect();
    if voters(members) != expected {
        Decision::VotersDiffer
    } else if members.iter().any(|member| member.is_learner) {
        Decision::OtherLearner
    } else {
        Decision::Add
    }
}

async fn add(
    via: &LocalMember,
    order: &AddMember,
    tries: &mut Retries,
) -> Result<OrderResult, Abort> {
    loop {
        let members = tries.members(via).await?;
        match decide(&members, order) {
            Decision::AlreadyAdded(id) => return Ok(added(&members, id, &order.name)),
            Decision::AddressTaken(id) => return Err(Abort::Refused(address_taken(id, order))),
            Decision::VotersDiffer => {
                let problem = voters_differ(&members, &order.expected_voters, &order.peer_url);
                return Err(Abort::Refused(problem));
            }
            Decision::OtherLearner => {
                return Err(Abort::Failed(too_many_learners(&members, order)));
            }
            Decision::Add => {}
        }
        match via.client.status().await {
            Ok(status) => version::require_learners(&status.version).map_err(Abort::Failed)?,
            Err(failure) => {
                tries.after_failure(via, &failure).await?;
                continue;
            }
        }
        match via.client.add_learner(&order.peer_url).await {
            Ok(response) => return learner_of(&response, order).map_err(Abort::Failed),
            Err(failure) => match failure.refusal() {
                // etcd derives member IDs from the peer URL and the current second. A URL that is added, removed and added again within one
                // second gets the removed ID, which fails with "member not found". A retry in the next second gets a new ID.
                Some(EtcdRefusal::Unhealthy | EtcdRefusal::MemberNotFound) => {
                    tries.rejected(via, &failure).await?;
                }
                Some(EtcdRefusal::TooManyLearners) => {
                    tries.rejected += 1;
                    return Err(Abort::Failed(too_many_learners(&members, order)));
                }
                // Another client, or an earlier call whose reply was lost, has added it. The member list shows which.
                Some(EtcdRefusal::PeerUrlExists | EtcdRefusal::MemberExists) => {}
                Some(EtcdRefusal::NotEnoughStarted) => {
                    tries.rejected += 1;
                    return Err(Abort::Failed(failure.problem()));
                }
                Some(_) | None => {
                    tries.after_failure(via, &failure).await?;
                    continue;
                }
            },
        }
        tries.succeeded();
    }
}

/// An etcd without learner support ignores the request's flag and adds a voter.
fn learner_of(response: &MemberAddResponse, order: &AddMember) -> Result<OrderResult, Problem> {
    let member = response.member.clone().unwrap_or_default();
    if member.is_learner {
        return Ok(added(&response.members, member.id, &order.name));
    }
    let what = format!("etcd added {} as a voter, not as a learner", order.name);
    Err(version::too_old(what).at(&order.peer_url).next(format!(
        "remove it with `quorate member remove {:x}`, and upgrade etcd to 3.4 or later",
        member.id
    )))
}

fn added(members: &[Member], id: u64, name: &str) -> OrderResult {
    OrderResult {
        member_id: id,
        initial_cluster: initial_cluster(members, id, name),
        ..OrderResult::default()
    }
}

/// Returns the initial cluster of the joining member. etcd compares the peer URLs of all members but ignores the other members' names, so
/// an unstarted member can have any name.
pub fn initial_cluster(members: &[Member], joiner: u64, joiner_name: &str) -> Vec<MemberAddress> {
    let name_of = |member: &Member| match member.name.as_str() {
        _ if member.id == joiner => joiner_name.to_owned(),
        "" => format!("unstarted-{:x}", member.id),
        name => name.to_owned(),
    };
    members
        .iter()
        .flat_map(|member| {
            member.peer_ur_ls.iter().map(move |url| MemberAddress {
                name: name_of(member),
                peer_url: url.clone(),
            })
        })
        .collect()
}

fn address_taken(id: u64, order: &AddMember) -> Problem {
    Problem::new(
        Code::PeerUrlTaken,
        format!("the peer URL already belongs to etcd voter {id:x}"),
    )
    .at(&order.peer_url)
    .because("the node was a member before and was not removed from etcd")
    .next("remove that member, then join the node again")
}

fn too_many_learners(members: &[Member], order: &AddMember) -> Problem {
    let learners = describe_all(members.iter().filter(|member| member.is_learner));
    let what = format!("cannot add another learner while etcd has {learners}");
    Problem::new(Code::LearnerInTheWay, what)
        .at(&order.peer_url)
        .because("an earlier join did not finish")
        .next("promote that learner or remove it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::membership::tests::{learner, voter};
    use crate::testing::fixtures::member_at;

    fn order(expected: &[u64]) -> AddMember {
        AddMember {
            name: "n4".into(),
            peer_url: "https://10.0.0.4:2380".into(),
            expected_voters: expected.to_vec(),
        }
    }

    #[test]
    fn decisions() {
        let two = || vec![voter(1), voter(2)];
        let with = |extra: Member| [two(), vec![extra]].concat();
        for (members, expected, decision) in [
            (two(), vec![1, 2], Decision::Add),
            (two(), vec![2, 1], Decision::Add),
            (two(), vec![1], Decision::VotersDiffer),
            (two(), vec![1, 2, 3], Decision::VotersDiffer),
            (two(), vec![], Decision::VotersDiffer),
            (vec![], vec![], Decision::Add),
            (with(learner(3, "")), vec![1, 2], Decision::OtherLearner),
            (with(learner(4, "")), vec![1, 2], Decision::AlreadyAdded(4)),
            (with(learner(4, "n4")), vec![1], Decision::AlreadyAdded(4)),
            (with(voter(4)), vec![1, 2], Decision::AlreadyAdded(4)),
            (with(voter(4)), vec![1, 2, 4], Decision::AddressTaken(4)),
        ] {
            assert_eq!(decide(&members, &order(&expected)), decision, "{members:?}");
        }
    }

    #[test]
    fn the_initial_cluster_lists_every_member() {
        let mut members = vec![voter(1), learner(3, ""), learner(4, "")];
        members[0]
            .peer_ur_ls
            .push("https://[2001:db8::1]:2380".into());
        let expected = [
            ("n1", "https://10.0.0.1:2380"),
            ("n1", "https://[2001:db8::1]:2380"),
            ("unstarted-3", "https://10.0.0.3:2380"),
            ("n4", "https://10.0.0.4:2380"),
        ]
        .map(|(name, url)| member_at(name, url));
        assert_eq!(initial_cluster(&members, 4, "n4"), expected);
    }

    #[test]
    fn a_voter_in_the_reply_is_an_error() {
        let reply = |member: Member| MemberAddResponse {
            members: vec![voter(1), member.clone()],
            member: Some(member),
            ..MemberAddResponse::default()
        };
        let result = learner_of(&reply(learner(4, "")), &order(&[1]));
        assert_eq!(result.unwrap().member_id, 4);
        let problem = learner_of(&reply(voter(4)), &order(&[1])).unwrap_err();
        assert_eq!(problem.code, "etcd-too-old");
    }
}
