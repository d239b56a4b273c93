//! Observed etcd membership, and the membership lock.

use super::{NodeName, Observed, Time, WaitingOn};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct EtcdFacts {
    pub list: MemberList,
    /// Since when every observation found the same members, all healthy.
    pub stable_since: Option<Time>,
    /// Since when no observation has found a list.
    pub unknown_since: Option<Time>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum MemberList {
    /// No member could be asked, or none answered with a linearizable list.
    #[default]
    Unknown,
    /// Members gave different lists or belong to different clusters.
    Conflict(String),
    Known(Vec<Member>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub id: u64,
    /// None: not started yet.
    pub name: Option<String>,
    pub peer_url: String,
    pub learner: bool,
    /// Since when it has been in the list, as far as was observed.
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
    /// At which it takes no more writes.
    pub db_quota: u64,
    pub alarms: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    Found,
    Join,
    /// A learner that no living join owns, or a voter of a node of the file that never started.
    DropGhost,
    /// A member of no node of the file.
    DropStray,
    /// A member that is removed on the operator's word.
    Leave,
    /// A cluster without a quorum is made anew from one survivor, on the operator's word.
    Recover,
}

/// The slot. Kept durably from before the first order of the change until its end was observed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Change {
    pub kind: ChangeKind,
    pub node: NodeName,
    pub peer_url: String,
    pub since: Time,
    /// The joiner's etcd was told to start; only spares a second order, decides nothing.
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

    /// Every reason why this member is not a healthy voter.
    pub fn problems(&self) -> Vec<WaitingOn> {
        let peer_url = self.peer_url.clone();
        if self.learner {
            return vec![WaitingOn::LearnerPresent { peer_url }];
        }
        if !self.started() {
            return vec![WaitingOn::MemberNotStarted { peer_url }];
        }
        let name = self.name.clone().unwrap_or_default();
        let Observed::Known(health) = &self.health else {
            return vec![WaitingOn::MemberHealthUnknown { name }];
        };
        let mut problems = Vec::new();
        if health.leader == 0 {
            problems.push(WaitingOn::NoLeader { name: name.clone() });
        }
        if !health.serving {
            problems.push(WaitingOn::MemberNotServing { name: name.clone() });
        }
        problems.extend(health.alarms.iter().map(|alarm| WaitingOn::Alarm {
            alarm: format!("{alarm} on {name}"),
        }));
        problems
    }
}

impl Change {
    /// A change that begins now.
    pub fn new(kind: ChangeKind, node: &NodeName, peer_url: &str, now: Time) -> Self {
        Change {
            kind,
            node: node.clone(),
            peer_url: peer_url.to_owned(),
            since: now,
            started: false,
        }
    }
}
