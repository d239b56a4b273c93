//! Requests to etcd, made through the member on one node.

use crate::Model;
use crate::etcd::{Cluster, Connections, Refusal, quorum};
use quorate_proto::v1::{AddMember, Code, Problem, PromoteMember, RemoveMember};
use std::collections::BTreeSet;

/// The problem code of a removal that is unsafe, or that was decided on another member list.
pub const REMOVAL_REFUSED: &str = "removal-refused";

#[derive(Clone, Copy, Debug)]
pub enum Change<'a> {
    Add(&'a AddMember),
    Promote(&'a PromoteMember),
    Remove(&'a RemoveMember),
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        Problem::new(Code::EtcdRefused, refusal.to_string())
    }
}

impl<X> Model<X> {
    /// Returns `None` if no member runs on the node.
    pub fn connections(&self, name: &str) -> Option<Connections> {
        let node = self.nodes.get(name)?;
        let own = self.process(node)?;
        let mut connections = Connections {
            cluster: own.cluster,
            member: own.member,
            peers: Vec::new(),
            in_sync: BTreeSet::new(),
        };
        let reachable = self
            .etcd_nodes()
            .filter(|it| it.partition == node.partition);
        let peers = reachable.filter_map(|it| self.process(it));
        for peer in peers.filter(|it| it.cluster == own.cluster) {
            let since_ms = peer.connected_since_ms.max(own.connected_since_ms);
            let age_ms = self.now_ms.saturating_sub(since_ms);
            connections.peers.push((peer.member, age_ms));
            if peer.catches_up_ms <= self.now_ms {
                connections.in_sync.insert(peer.member);
            }
        }
        Some(connections)
    }

    /// A linearizable read.
    pub fn read(&self, name: &str) -> Result<(&Cluster, Connections), Refusal> {
        let via = self.connections(name).ok_or(Refusal::Timeout)?;
        let cluster = self.cluster(via.cluster).ok_or(Refusal::Timeout)?;
        cluster.serves(&via).map(|()| (cluster, via))
    }

    /// Checks that etcd accepts the change.
    pub fn admit(&self, name: &str, change: Change<'_>) -> Result<(), Refusal> {
        let (cluster, via) = self.read(name)?;
        match change {
            Change::Add(it) => cluster.may_add(&it.peer_url, &via),
            Change::Promote(it) => cluster.may_promote(it.member_id, &via),
            Change::Remove(it) => cluster.may_remove(it.member_id, &via),
        }
    }

    /// Commits the change if etcd accepts it. Returns the ID of the member concerned.
    pub fn commit(&mut self, name: &str, change: Change<'_>) -> Result<u64, Refusal> {
        self.admit(name, change)?;
        let cluster = self.read(name)?.0.id;
        let new_id = self.next_id() << 20 | 0xa;
        let now = self.now_ms;
        let cluster = self.cluster_mut(cluster).ok_or(Refusal::Timeout)?;
        Ok(match change {
            Change::Add(it) => {
                cluster.add(new_id, &it.peer_url, true, now);
                new_id
            }
            Change::Promote(it) => {
                cluster.promote(it.member_id);
                it.member_id
            }
            Change::Remove(it) => {
                cluster.remove(it.member_id);
                it.member_id
            }
        })
    }

    /// Commits the change without retries, unless an earlier run of the order has done so.
    pub(crate) fn change(&mut self, name: &str, change: Change<'_>) -> Result<u64, Problem> {
        let (cluster, via) = self.read(name)?;
        let done = match change {
            Change::Add(order) => {
                let mut members = cluster.members.iter();
                (members.find(|it| it.peer_url == order.peer_url)).map(|it| it.id)
            }
            Change::Promote(order) => cluster.voter(order.member_id).map(|it| it.id),
            Change::Remove(order) => {
                check_removal(cluster, &via, order)?;
                (cluster.member(order.member_id).is_none()).then_some(order.member_id)
            }
        };
        done.map_or_else(|| Ok(self.commit(name, change)?), Ok)
    }

    /// Refuses to stop a member if the quorum depends on it.
    pub(crate) fn require_quorum_of_others(&self, name: &str) -> Result<(), Problem> {
        let (Some(via), Some(cluster)) = (self.connections(name), self.etcd()) else {
            return Ok(());
        };
        let others = cluster.voters().filter(|it| it.id != via.member);
        if others.filter(|it| via.reaches(it.id)).count() + 1 == quorum(cluster.voters().count()) {
            let what = "too few other voters are healthy";
            return Err(Problem::new(Code::QuorumWouldBeLost, what));
        }
        Ok(())
    }

    /// Whether the others keep the quorum while this member restarts. With fewer than three voters, an agent does not wait for that.
    pub(crate) fn may_restart(&self, name: &str) -> bool {
        self.etcd().is_none_or(|it| it.voters().count() < 3)
            || self.require_quorum_of_others(name).is_ok()
    }

    /// Moves the leadership to another voter if the member on this node has it.
    pub(crate) fn transfer_leadership(&mut self, name: &str) -> Result<(), Problem> {
        let Some(via) = self.connections(name) else {
            return Ok(());
        };
        let cluster = self.cluster_mut(via.cluster);
        if let Some(cluster) = cluster.filter(|it| it.leader == Some(via.member)) {
            let mut voters = cluster.voters().map(|it| it.id);
            let next = voters.find(|it| *it != via.member && via.reaches(*it));
            drop(voters);
            let nobody = || Problem::new(Code::NoHeir, "no other voter can take the leadership");
            cluster.elect(next.ok_or_else(nobody)?);
        }
        Ok(())
    }
}

/// The checks that an agent makes before it removes a member.
fn check_removal(
    cluster: &Cluster,
    via: &Connections,
    order: &RemoveMember,
) -> Result<(), Problem> {
    let Some(target) = cluster.member(order.member_id) else {
        return Ok(());
    };
    let voters: BTreeSet<u64> = cluster.voters().map(|it| it.id).collect();
    let stays = |id: &&u64| **id != target.id && via.reaches(**id);
    let refusal = if target.peer_url != order.peer_url {
        "the member has another peer URL"
    } else if target.learner {
        return Ok(());
    } else if order.learner_only {
        "the member is a voter"
    } else if target.id == via.member {
        "a voter cannot be removed through itself"
    } else if voters != order.expected_voters.iter().copied().collect() {
        "the voters have changed"
    } else if voters.iter().filter(stays).count() < quorum(voters.len() - 1) {
        "the remaining voters would have no quorum"
    } else {
        return Ok(());
    };
    Err(Problem::unlisted(REMOVAL_REFUSED, refusal))
}
