//! Promotes a learner to a voter once it has caught up.

use super::{Abort, LocalMember, Retries, describe_all, has_peer_url, outcome, outdated};
use crate::context::{Context, Done, Outcome};
use crate::etcd::EtcdRefusal;
use quorate_proto::etcd::Member;
use quorate_proto::v1::{Code, OrderResult, Problem, PromoteMember};
use std::time::Duration;

/// A learner of a small cluster is in sync within 100 ms of its start.
const POLL: Duration = Duration::from_millis(100);

pub async fn run(context: &Context, order: &PromoteMember) -> Done {
    Ok(through(&LocalMember::local(context)?, order).await)
}

pub(super) async fn through(via: &LocalMember, order: &PromoteMember) -> Outcome {
    let mut tries = Retries::default();
    outcome(promote(via, order, &mut tries).await, &tries)
}

/// The state of the member to promote, according to the member list.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// No member has this ID and peer URL.
    Missing,
    AlreadyVoter,
    NotStarted,
    Promote,
}

pub fn decide(members: &[Member], order: &PromoteMember) -> Decision {
    let found = members
        .iter()
        .find(|member| member.id == order.member_id && has_peer_url(member, &order.peer_url));
    match found {
        None => Decision::Missing,
        Some(member) if !member.is_learner => Decision::AlreadyVoter,
        Some(member) if member.name.is_empty() => Decision::NotStarted,
        Some(_) => Decision::Promote,
    }
}

async fn promote(
    via: &LocalMember,
    order: &PromoteMember,
    tries: &mut Retries,
) -> Result<OrderResult, Abort> {
    loop {
        let members = tries.members(via).await?;
        match decide(&members, order) {
            Decision::Missing => return Err(Abort::Failed(missing(&members, order))),
            Decision::AlreadyVoter => return Ok(promoted(order)),
            Decision::NotStarted => {
                tries.succeeded();
                via.pause(POLL, &not_started(order)).await?;
                continue;
            }
            Decision::Promote => {}
        }
        let Err(failure) = via.client.promote(order.member_id).await else {
            return Ok(promoted(order));
        };
        match failure.refusal() {
            // This only means that the learner has not caught up, so it does not count as a rejection.
            Some(EtcdRefusal::LearnerNotReady) => {
                let mut problem = failure.problem();
                // By this code, the coordinator repeats the step for as long as the joining node is alive.
                problem.code = Code::LearnerNotReady.into();
                via.pause(POLL, &problem).await?;
            }
            Some(EtcdRefusal::Unhealthy | EtcdRefusal::NotEnoughStarted) => {
                tries.rejected(via, &failure).await?;
            }
            // The member was promoted by an earlier call, or removed. The member list shows which.
            Some(EtcdRefusal::NotALearner | EtcdRefusal::MemberNotFound) => {
                via.pause(POLL, &failure.problem()).await?;
            }
            Some(_) | None => {
                tries.after_failure(via, &failure).await?;
                continue;
            }
        }
        tries.succeeded();
    }
}

fn promoted(order: &PromoteMember) -> OrderResult {
    OrderResult {
        member_id: order.member_id,
        ..OrderResult::default()
    }
}

fn missing(members: &[Member], order: &PromoteMember) -> Problem {
    let id = order.member_id;
    let list = describe_all(members);
    let what = format!("etcd has no member {id:x} with this peer URL; the members are: {list}");
    outdated(Code::MemberMissing, what, &order.peer_url).because("the learner has been removed")
}

fn not_started(order: &PromoteMember) -> Problem {
    Problem::new(
        Code::LearnerNotStarted,
        format!("etcd learner {:x} has not started", order.member_id),
    )
    .at(&order.peer_url)
    .because("its etcd is not running, or cannot reach the other members' peer ports")
    .next("check `quorate logs NODE etcd` for that node")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::membership::tests::{learner, voter};

    #[test]
    fn decisions() {
        let order = PromoteMember {
            member_id: 4,
            peer_url: "https://10.0.0.4:2380".into(),
        };
        let mut moved = learner(4, "n4");
        moved.peer_ur_ls = vec!["https://10.0.0.9:2380".into()];
        let mut again = learner(5, "n4");
        again.peer_ur_ls = vec!["https://10.0.0.4:2380".into()];
        for (members, decision) in [
            (vec![], Decision::Missing),
            (vec![voter(1), moved], Decision::Missing),
            (vec![voter(1), again], Decision::Missing),
            (vec![voter(1), voter(4)], Decision::AlreadyVoter),
            (vec![voter(1), learner(4, "")], Decision::NotStarted),
            (vec![voter(1), learner(4, "n4")], Decision::Promote),
        ] {
            assert_eq!(decide(&members, &order), decision, "{members:?}");
        }
    }
}
