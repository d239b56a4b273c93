//! The preconditions of membership changes and of taking a node down. Each check returns all of its blockers, not only the first.

pub mod availability;
pub mod outage;
pub mod quorum;
pub mod storage;
pub mod volumes;

use crate::model::{DesiredNode, Facts, Member, MemberHealth, Time, WaitReason};

/// etcd refuses to add a member unless all voters have been connected for 5 s (its `HealthInterval`). The planner measures from its own
/// first observation, which is later than etcd's, so the call is never refused.
pub const STABLE_FOR_MS: u64 = 5_000;
/// How many entries a follower may lag. Comparable tools use 250 to 1000, and a busy cluster stays far below that.
const MAX_LAG_ENTRIES: u64 = 1_000;
/// etcd's default quota, which is assumed if an agent reports none.
pub const DEFAULT_DB_QUOTA: u64 = 2 * 1024 * 1024 * 1024;
/// The largest database that allows a join, in percent of the quota. A joiner must receive all of it, and a quota alarm blocks every
/// change.
const MAX_DB_PERCENT: u64 = 80;

/// Every reason not to add `joiner` now.
pub fn addition_blockers(facts: &Facts, joiner: &DesiredNode, now: Time) -> Vec<WaitReason> {
    let members = match facts.member_list() {
        Ok(members) => members,
        Err(wait) => return vec![wait],
    };
    let mut blockers = Vec::new();
    for member in members {
        blockers.extend(member.problems());
        blockers.extend(near_quota(member));
        if member.peer_url == joiner.peer_url {
            blockers.push(WaitReason::AlreadyVoter {
                peer_url: member.peer_url.clone(),
            });
        }
    }
    blockers.extend(disagreement(members));

    let voters = facts.voters();
    let healthy = healthy_voters(members);
    if !quorum::can_add(voters, healthy) {
        blockers.push(WaitReason::AddingRisksQuorum {
            voters: voters + 1,
            healthy,
            needed: quorum::quorum(voters + 1),
        });
    }
    if blockers.is_empty() && voters > 1 {
        blockers.extend(not_stable(facts, now));
    }
    blockers
}

/// Every reason not to remove `target` now. A learner can always be removed. A serving voter requires all others to be healthy, since
/// there is no hurry. A failed one only requires that the others keep their quorum.
pub fn removal_blockers(facts: &Facts, target: &Member, now: Time) -> Vec<WaitReason> {
    let members = match facts.member_list() {
        Ok(members) => members,
        Err(wait) => return vec![wait],
    };
    if target.learner {
        return Vec::new();
    }
    let voters = facts.voters();
    if voters <= 1 {
        return vec![WaitReason::LastVoter];
    }
    let others: Vec<Member> = members
        .iter()
        .filter(|m| m.id != target.id)
        .cloned()
        .collect();
    let mut blockers: Vec<WaitReason> = others
        .iter()
        .filter(|m| m.learner || can_vote(target))
        .flat_map(Member::problems)
        // An alarm of all members may end only once the target has left.
        .filter(|it| target.is_healthy() || !matches!(it, WaitReason::Alarm { .. }))
        .collect();
    let healthy = other_live_voters(members, target.id);
    if !quorum::can_remove(voters, healthy) {
        blockers.push(WaitReason::WouldLoseQuorum {
            voters: voters - 1,
            healthy,
            needed: quorum::quorum(voters - 1),
        });
    }
    let able: Vec<Member> = others.iter().filter(|m| can_vote(m)).cloned().collect();
    blockers.extend(disagreement(&able));
    if !self::can_vote(target) {
        let follows_it = |h: &MemberHealth| h.leader == target.id;
        let gone = able.iter().filter_map(|m| m.health.known()).any(follows_it);
        blockers.extend(gone.then_some(WaitReason::LeaderGone));
    } else if blockers.is_empty() && target.is_healthy() {
        // While a member has an alarm, the cluster never counts as stable.
        blockers.extend(not_stable(facts, now));
    }
    blockers
}

/// Every problem of the members, individually or as a group.
pub fn problems(members: &[Member]) -> Vec<WaitReason> {
    let mut problems: Vec<WaitReason> = members.iter().flat_map(Member::problems).collect();
    problems.extend(disagreement(members));
    problems
}

/// Whether this is a voter that can take part in a quorum now. An alarm does not prevent that.
pub fn can_vote(member: &Member) -> bool {
    let health = member.health.known();
    !member.learner && member.started() && health.is_some_and(|h| h.serving && h.leader != 0)
}

pub fn other_live_voters(members: &[Member], id: u64) -> usize {
    let others = members.iter().filter(|m| m.id != id);
    others.filter(|m| can_vote(m)).count()
}

/// Whether the others have a quorum while `target` still counts as a voter, so that it can be stopped before it is removed.
pub fn can_stop(members: &[Member], target: &Member) -> bool {
    let voters = members.iter().filter(|m| !m.learner).count();
    quorum::tolerance(voters, other_live_voters(members, target.id)) >= 0
}

pub fn healthy_voters(members: &[Member]) -> usize {
    members.iter().filter(|m| m.is_healthy()).count()
}

/// A nearly full database blocks joins, but the member still serves and can be removed.
fn near_quota(member: &Member) -> Option<WaitReason> {
    let health = member.health.known()?;
    let limit = health.db_quota / 100 * MAX_DB_PERCENT;
    (health.db_size > limit).then(|| WaitReason::DatabaseNearQuota {
        name: member.name.clone().unwrap_or_default(),
        bytes: health.db_size,
        quota: health.db_quota,
    })
}

/// Requires one leader, one term, and no voter that lags far behind.
fn disagreement(members: &[Member]) -> Vec<WaitReason> {
    let known: Vec<(&Member, &MemberHealth)> = members
        .iter()
        .filter(|m| !m.learner)
        .filter_map(|m| m.health.known().map(|h| (m, h)))
        .collect();
    let mut blockers = Vec::new();
    let Some((_, first)) = known.first() else {
        return blockers;
    };
    if known.iter().any(|(_, h)| h.leader != first.leader) {
        blockers.push(WaitReason::LeadersDisagree);
    }
    if known.iter().any(|(_, h)| h.term != first.term) {
        blockers.push(WaitReason::TermsDisagree);
    }
    let newest = known.iter().map(|(_, h)| h.applied).max().unwrap_or(0);
    for (member, health) in known {
        let entries = newest.saturating_sub(health.applied);
        if entries > MAX_LAG_ENTRIES {
            let name = member.name.clone().unwrap_or_default();
            blockers.push(WaitReason::Lagging { name, entries });
        }
    }
    blockers
}

fn not_stable(facts: &Facts, now: Time) -> Option<WaitReason> {
    let stable_ms = facts.etcd.stable_since.map_or(0, |since| now.since(since));
    (stable_ms < STABLE_FOR_MS).then(|| WaitReason::NotStableYet {
        remaining_ms: STABLE_FOR_MS - stable_ms,
    })
}

#[cfg(test)]
mod tests;
