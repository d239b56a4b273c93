//! etcd's membership: the member list, the leader, and the requests that etcd refuses.
//!
//! Raft is taken for granted: there is one committed member list, and it changes only through a leader with a quorum. Everything that
//! makes joins fail is modelled: unstarted learners, the learner limit, strict reconfiguration checks, names that appear with a
//! member's first start, and members that were removed or have lost their data.

use std::collections::BTreeSet;

/// etcd's `HealthInterval`: a member accepts an addition only after it has been connected to the voters for this long.
const HEALTH_INTERVAL_MS: u64 = 5_000;

/// An error of etcd, with etcd's own text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("etcdserver: request timed out")]
    Timeout,
    #[error("etcdserver: no leader")]
    NoLeader,
    #[error("etcdserver: rpc not supported for learner")]
    LearnerCannotServe,
    #[error("etcdserver: unhealthy cluster")]
    Unhealthy,
    #[error("etcdserver: re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    #[error("etcdserver: Peer URLs already exists")]
    PeerUrlExists,
    #[error("etcdserver: too many learner members in cluster")]
    TooManyLearners,
    #[error("etcdserver: member not found")]
    MemberNotFound,
    #[error("etcdserver: can only promote a learner member")]
    NotALearner,
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
}

/// The safeguards that depend on etcd's version and flags. The default has none, so that etcd hides no mistake of the coordinator.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// Fixed at 1 before etcd 3.6.
    pub max_learners: Option<usize>,
    /// Before 3.5.30 an addition requires all voters to be connected. Later versions require a quorum of the enlarged cluster.
    pub all_connected: bool,
    /// `--strict-reconfig-check`
    pub strict: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member {
    pub id: u64,
    /// Empty until the member has started and published its name.
    pub name: String,
    pub peer_url: String,
    pub learner: bool,
    /// A member that once had data can never start again with an empty data directory.
    pub ever_started: bool,
    /// When the member last ran in the partition that has the quorum.
    pub last_up_ms: u64,
    /// The number of log entries that it had not applied when the quorum was lost.
    pub lag: u64,
}

#[derive(Debug, Default)]
pub struct Cluster {
    pub id: u64,
    pub(crate) settings: Settings,
    pub members: Vec<Member>,
    pub removed: BTreeSet<u64>,
    pub index: u64,
    pub term: u64,
    pub leader: Option<u64>,
    /// When the running election ends.
    pub(crate) election_ends_ms: Option<u64>,
}

/// The connections of one member at the moment of a request.
pub struct Connections {
    pub cluster: u64,
    pub member: u64,
    /// The members that it is connected to, itself included, each with the age of the connection in milliseconds.
    pub(crate) peers: Vec<(u64, u64)>,
    /// Those of them that have caught up with the leader.
    pub(crate) in_sync: BTreeSet<u64>,
}

impl Connections {
    pub fn reaches(&self, id: u64) -> bool {
        self.peers.iter().any(|(peer, _)| *peer == id)
    }

    fn is_stable(&self, id: u64) -> bool {
        let stable = |(peer, age_ms): &(u64, u64)| *peer == id && *age_ms >= HEALTH_INTERVAL_MS;
        id == self.member || self.peers.iter().any(stable)
    }
}

pub(crate) fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

fn ensure(condition: bool, otherwise: Refusal) -> Result<(), Refusal> {
    condition.then_some(()).ok_or(otherwise)
}

impl Cluster {
    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    pub fn voter(&self, id: u64) -> Option<&Member> {
        self.voters().find(|member| member.id == id)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(|member| !member.learner)
    }

    /// Checks that a request through this member reaches a leader that can commit it.
    pub(crate) fn serves(&self, via: &Connections) -> Result<(), Refusal> {
        let own = self.member(via.member).ok_or(Refusal::Timeout)?;
        ensure(!own.learner, Refusal::LearnerCannotServe)?;
        let leader = self.leader.ok_or(Refusal::NoLeader)?;
        let reached = self.voters().filter(|it| via.reaches(it.id)).count();
        let has_quorum = reached >= quorum(self.voters().count());
        ensure(via.reaches(leader) && has_quorum, Refusal::Timeout)
    }

    pub(crate) fn may_add(&self, peer_url: &str, via: &Connections) -> Result<(), Refusal> {
        let voters = self.voters().count();
        if self.settings.strict && voters > 1 {
            let needed = match self.settings.all_connected {
                true => voters,
                false => quorum(voters + 1),
            };
            let stable = self.voters().filter(|it| via.is_stable(it.id)).count();
            ensure(stable >= needed, Refusal::Unhealthy)?;
        }
        let is_free = self.members.iter().all(|it| it.peer_url != peer_url);
        ensure(is_free, Refusal::PeerUrlExists)?;
        let learners = self.members.len() - voters;
        let has_room = self.settings.max_learners.is_none_or(|max| learners < max);
        ensure(has_room, Refusal::TooManyLearners)
    }

    pub(crate) fn may_promote(&self, id: u64, via: &Connections) -> Result<(), Refusal> {
        let member = self.member(id).ok_or(Refusal::MemberNotFound)?;
        ensure(member.learner, Refusal::NotALearner)?;
        ensure(via.in_sync.contains(&id), Refusal::LearnerNotReady)?;
        let started = self.voters().filter(|it| !it.name.is_empty()).count() + 1;
        let enough = started >= quorum(self.voters().count() + 1);
        ensure(enough || !self.settings.strict, Refusal::NotEnoughStarted)
    }

    pub(crate) fn may_remove(&self, id: u64, via: &Connections) -> Result<(), Refusal> {
        let member = self.member(id).ok_or(Refusal::MemberNotFound)?;
        if member.learner || !self.settings.strict {
            return Ok(());
        }
        let rest = self.voters().filter(|it| it.id != id);
        let needed = quorum(rest.clone().count());
        let started = rest.clone().filter(|it| !it.name.is_empty()).count();
        ensure(started >= needed, Refusal::NotEnoughStarted)?;
        let active = rest.filter(|it| via.reaches(it.id)).count();
        ensure(active >= needed || !via.reaches(id), Refusal::Unhealthy)
    }

    pub fn add(&mut self, id: u64, peer_url: &str, learner: bool, now_ms: u64) {
        self.index += 1;
        self.members.push(Member {
            id,
            peer_url: peer_url.to_owned(),
            learner,
            last_up_ms: now_ms,
            ..Member::default()
        });
    }

    pub(crate) fn promote(&mut self, id: u64) {
        self.index += 1;
        if let Some(member) = self.members.iter_mut().find(|member| member.id == id) {
            member.learner = false;
        }
    }

    pub(crate) fn remove(&mut self, id: u64) {
        self.index += 1;
        self.members.retain(|member| member.id != id);
        self.removed.insert(id);
        self.leader.take_if(|leader| *leader == id);
    }

    /// `--force-new-cluster`: this member becomes the only one, and the entries that it has not applied are lost.
    pub(crate) fn force_new(&mut self, id: u64) {
        let others = self.members.iter().map(|it| it.id).filter(|it| *it != id);
        self.removed.extend(others);
        self.members.retain(|member| member.id == id);
        for member in &mut self.members {
            self.index -= std::mem::take(&mut member.lag);
        }
        self.index += 1;
        self.leader = None;
    }

    /// `MoveLeader`. It has no effect unless `from` is the leader.
    pub fn move_leader(&mut self, from: u64, to: u64) {
        if self.leader == Some(from) {
            self.elect(to);
        }
    }

    pub(crate) fn elect(&mut self, leader: u64) {
        self.leader = Some(leader);
        self.term += 1;
        self.index += 1;
    }
}
