//! Observed etcd membership, and the membership lock.

use super::{NodeName, Observed, Time, WaitReason};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct EtcdFacts {
    pub list: MemberList,
    /// Since when every observation has found the same members, all of them healthy.
    pub stable_since: Option<Time>,
    /// Since when etcd has at no time been stable for long enough to add a member.
    pub unstable_since: Option<Time>,
    /// Since when the member list has been unknown.
    pub unknown_since: Option<Time>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum MemberList {
    /// No member could be queried, or none returned a linearizable list.
    #[default]
    Unknown,
    /// Members gave different lists or belong to different clusters.
    Conflict(String),
    Known(Vec<Member>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub id: u64,
    /// `None` until the member has started.
    pub name: Option<String>,
    pub peer_url: String,
    pub learner: bool,
    /// When it was first observed in the list.
    pub seen_since: Time,
    pub health: Observed<MemberHealth>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct MemberHealth {
    /// A linearizable read through it succeeded.
    pub serving: bool,
    pub leader: u64,
    pub term: u64,
    pub applied: u64,
    pub db_size: u64,
    /// The database size at which it stops accepting writes.
    pub db_quota: u64,
    pub alarms: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    #[serde(rename = "Found")]
    Bootstrap,
    Join,
    /// Removes a listed node's stale member: a learner without a join, or a voter that never started.
    #[serde(rename = "DropGhost")]
    RemoveStale,
    /// Removes an orphaned member.
    #[serde(rename = "DropStray")]
    RemoveOrphan,
    /// Removes the member of a node that is being removed.
    #[serde(rename = "Leave")]
    Remove,
    /// Rebuilds a cluster that has lost its quorum from one survivor.
    Recover,
}

impl ChangeKind {
    /// The name in the store and in the audit log.
    pub fn as_str(self) -> &'static str {
        match self {
            ChangeKind::Bootstrap => "Found",
            ChangeKind::Join => "Join",
            ChangeKind::RemoveStale => "DropGhost",
            ChangeKind::RemoveOrphan => "DropStray",
            ChangeKind::Remove => "Leave",
            ChangeKind::Recover => "Recover",
        }
    }

    /// The word for this kind of change in messages.
    pub fn noun(self) -> &'static str {
        match self {
            ChangeKind::Bootstrap => "bootstrap",
            ChangeKind::Join => "join",
            ChangeKind::RemoveStale | ChangeKind::RemoveOrphan | ChangeKind::Remove => "removal",
            ChangeKind::Recover => "recovery",
        }
    }
}

/// The membership lock. It is persisted from before the change's first order until the change is observed to have ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MembershipChange {
    pub kind: ChangeKind,
    pub node: NodeName,
    pub peer_url: String,
    pub since: Time,
    /// The joiner's etcd was ordered to start, so that order need not be repeated.
    pub started: bool,
}

impl Member {
    pub fn started(&self) -> bool {
        self.name.as_deref().is_some_and(|name| !name.is_empty())
    }

    /// Whether this is a voter that has started, sees a leader, serves reads and has no alarm.
    pub fn is_healthy(&self) -> bool {
        self.problems().is_empty()
    }

    /// Whether the member itself reports that it is the leader.
    pub fn leads(&self) -> bool {
        self.health.known().map(|health| health.leader) == Some(self.id)
    }

    /// Every reason why this member is not a healthy voter.
    pub fn problems(&self) -> Vec<WaitReason> {
        let peer_url = self.peer_url.clone();
        if self.learner {
            return vec![WaitReason::LearnerPresent { peer_url }];
        }
        if !self.started() {
            return vec![WaitReason::MemberNotStarted { peer_url }];
        }
        let name = self.name.clone().unwrap_or_default();
        let Observed::Known(health) = &self.health else {
            return vec![WaitReason::MemberHealthUnknown { name }];
        };
        let mut problems = Vec::new();
        if health.leader == 0 {
            problems.push(WaitReason::NoLeader { name: name.clone() });
        }
        if !health.serving {
            problems.push(WaitReason::MemberNotServing { name: name.clone() });
        }
        problems.extend(health.alarms.iter().map(|kind| WaitReason::Alarm {
            kind: kind.clone(),
            name: name.clone(),
        }));
        problems
    }
}

impl MembershipChange {
    /// A change that begins now.
    pub fn new(kind: ChangeKind, node: &NodeName, peer_url: &str, now: Time) -> Self {
        MembershipChange {
            kind,
            node: node.clone(),
            peer_url: peer_url.to_owned(),
            since: now,
            started: false,
        }
    }
}
