//! Tracks since when each condition has been true. This is kept in memory, so stability is observed again after a
//! restart.

use super::endpoint::OldEndpointClients;
use super::etcd::Added;
use super::liveness::SilenceTimers;
use quorate_planner::model::{Member, MemberList, NodeName, OrphanedNode, Time};
use quorate_planner::safety;
use std::collections::BTreeMap;

/// The longest gap in reports that does not reset stability. Reports come twice a second, but may be late or discarded after an order. No
/// change starts during a gap, because all facts must be known then, and etcd itself requires five seconds of connection.
const GAP_MS: u64 = 2_000;

#[derive(Default)]
pub struct Tracker {
    seen: BTreeMap<String, Time>,
    /// When each responding member, including learners, was first and last seen.
    answering: BTreeMap<u64, (Time, Time)>,
    /// The leader and term on which all voters have agreed while healthy.
    stable: Option<Stable>,
    unstable: Option<Time>,
    voters: Vec<u64>,
    /// Since when the member list has been unknown.
    pub unknown: Option<Time>,
    /// Since when each node's agent has seen no etcd.
    pub down: BTreeMap<NodeName, Time>,
    /// Since when no client has connected to the old address.
    pub quiet: Option<Time>,
    dialed: Option<u64>,
    /// Since when each control plane has been out of all load balancers.
    pub out: BTreeMap<NodeName, Time>,
    /// The learner that was added last, unless a member has been removed since.
    pub added: Option<Added>,
    pub liveness: SilenceTimers,
    /// The orphaned Node objects of the last list.
    pub orphans: BTreeMap<NodeName, OrphanedNode>,
}

struct Stable {
    leader: u64,
    term: u64,
    since: Time,
    last: Time,
}

enum Agreement {
    /// All voters are healthy and agree.
    Good {
        leader: u64,
        term: u64,
    },
    Unknown,
    Bad,
}

impl Tracker {
    /// Fills in since when each member has been seen, and follows how long all voters have been healthy under one leader.
    pub fn observe(&mut self, list: MemberList, now: Time) -> MemberList {
        self.unknown = (list == MemberList::Unknown).then(|| self.unknown.unwrap_or(now));
        let mut members = match list {
            MemberList::Known(members) => members,
            MemberList::Unknown => {
                self.follow(&Agreement::Unknown, now);
                return MemberList::Unknown;
            }
            MemberList::Conflict(detail) => {
                self.follow(&Agreement::Bad, now);
                return MemberList::Conflict(detail);
            }
        };
        self.seen
            .retain(|url, _| members.iter().any(|m| &m.peer_url == url));
        for member in &mut members {
            member.seen_since = *self.seen.entry(member.peer_url.clone()).or_insert(now);
            if member.health.known().is_some() {
                self.answering.entry(member.id).or_insert((now, now)).1 = now;
            }
        }
        self.answering.retain(|id, (_, last)| {
            now.since(*last) <= GAP_MS && members.iter().any(|m| m.id == *id)
        });
        let voters = members.iter().filter(|m| !m.learner);
        self.voters = voters.map(|m| m.id).collect();
        self.follow(&agreement(&members), now);
        MemberList::Known(members)
    }

    /// Records the members that follow a leader. A learner does so before it can report its health.
    pub fn observe_followers(&mut self, ids: impl Iterator<Item = u64>, now: Time) {
        for id in ids {
            self.answering.entry(id).or_insert((now, now)).1 = now;
        }
    }

    fn follow(&mut self, seen: &Agreement, now: Time) {
        self.stable = match (seen, self.stable.take()) {
            (Agreement::Bad, _) | (Agreement::Unknown, None) => None,
            (Agreement::Unknown, Some(stable)) => {
                (now.since(stable.last) <= GAP_MS).then_some(stable)
            }
            (Agreement::Good { leader, term }, Some(stable))
                if (stable.leader, stable.term) == (*leader, *term) =>
            {
                Some(Stable {
                    last: now,
                    ..stable
                })
            }
            (Agreement::Good { leader, term }, _) => Some(Stable {
                leader: *leader,
                term: *term,
                since: now,
                last: now,
            }),
        };
    }

    /// A promoted learner counts from its start, because etcd requires only that it has been connected.
    pub fn stable_since(&self) -> Option<Time> {
        let mut since = self.stable.as_ref()?.since;
        for voter in &self.voters {
            since = since.max(self.answering.get(voter)?.0);
        }
        Some(since)
    }

    /// Returns since when etcd has not been stable for long enough to add a member.
    pub fn observe_instability(&mut self, now: Time) -> Option<Time> {
        let stable_ms = self.stable_since().map_or(0, |since| now.since(since));
        self.unstable = (stable_ms < safety::STABLE_FOR_MS).then(|| self.unstable.unwrap_or(now));
        self.unstable
    }

    /// Returns since when the node's etcd has been down. A missing report changes nothing.
    pub fn observe_etcd(
        &mut self,
        node: &NodeName,
        running: Option<&bool>,
        ended: Time,
        now: Time,
    ) -> Option<Time> {
        let since = match running {
            Some(true) => {
                self.down.remove(node);
                None
            }
            Some(false) => Some(*self.down.entry(node.clone()).or_insert(now)),
            None => self.down.get(node).copied(),
        };
        // The node's last order may have started etcd.
        since.map(|since| since.max(ended))
    }

    /// A short connection between two observations shows in the load balancers' total count.
    pub fn observe_old_endpoint_clients(&mut self, dialers: &OldEndpointClients, now: Time) {
        let more =
            self.dialed.replace(dialers.total_connections) != Some(dialers.total_connections);
        self.quiet = if dialers.known && dialers.by.is_empty() && !more {
            self.quiet.or(Some(now))
        } else {
            None
        };
    }

    /// A missing report does not mean that the node is back in a load balancer.
    pub fn observe_balancers<'a>(
        &mut self,
        out: impl Iterator<Item = (&'a NodeName, Option<bool>)>,
        now: Time,
    ) {
        let since = |(node, is_out): (&NodeName, Option<bool>)| {
            let earlier = self.out.get(node).copied();
            let since = is_out.map_or(earlier, |it| it.then(|| earlier.unwrap_or(now)));
            Some((node.clone(), since?))
        };
        self.out = out.filter_map(since).collect();
    }
}

/// The leader and term, if all voters are known to be healthy and agree.
fn agreement(members: &[Member]) -> Agreement {
    let voters: Vec<&Member> = members.iter().filter(|m| !m.learner).collect();
    let known: Vec<_> = voters.iter().filter_map(|m| m.health.known()).collect();
    let healthy = safety::healthy_voters(members);
    let Some(first) = known.first() else {
        return Agreement::Unknown;
    };
    let agree = known
        .iter()
        .all(|h| h.leader == first.leader && h.term == first.term);
    if !agree || healthy < known.len() {
        return Agreement::Bad;
    }
    if known.len() < voters.len() {
        return Agreement::Unknown;
    }
    Agreement::Good {
        leader: first.leader,
        term: first.term,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::model::{MemberHealth, Observed};

    fn member(id: u64, term: u64, serving: bool, learner: bool) -> Member {
        Member {
            id,
            name: Some(format!("n{id}")),
            peer_url: format!("https://n{id}:2380"),
            learner,
            seen_since: Time(0),
            health: Observed::Known(MemberHealth {
                serving,
                leader: 1,
                term,
                applied: 1,
                db_size: 1,
                db_quota: safety::DEFAULT_DB_QUOTA,
                alarms: vec![],
            }),
        }
    }

    fn list(term: u64, serving: bool) -> MemberList {
        MemberList::Known(vec![member(1, term, serving, false)])
    }

    #[test]
    fn a_short_recovery_does_not_end_the_instability() {
        let mut tracker = Tracker::default();
        for (ms, serving, since) in [
            (10, false, Some(10)),
            (20, true, Some(10)),
            (20 + safety::STABLE_FOR_MS, true, None),
            (9_000, false, Some(9_000)),
        ] {
            tracker.observe(list(1, serving), Time(ms));
            assert_eq!(tracker.observe_instability(Time(ms)), since.map(Time));
        }
    }

    #[test]
    fn stability_restarts_with_each_change() {
        let mut tracker = Tracker::default();
        tracker.observe(list(1, true), Time(10));
        tracker.observe(list(1, true), Time(20));
        assert_eq!(tracker.stable_since(), Some(Time(10)));
        tracker.observe(list(2, true), Time(30));
        assert_eq!(tracker.stable_since(), Some(Time(30)), "a new term");
        tracker.observe(list(2, false), Time(40));
        assert_eq!(tracker.stable_since(), None, "not serving");
        tracker.observe(list(2, true), Time(50));
        assert_eq!(tracker.stable_since(), Some(Time(50)));
        tracker.observe(MemberList::Conflict(String::new()), Time(60));
        assert_eq!(tracker.stable_since(), None, "two clusters");
    }

    #[test]
    fn a_late_report_keeps_stability_but_silence_resets_it() {
        let mut tracker = Tracker::default();
        tracker.observe(list(1, true), Time(10));
        tracker.observe(MemberList::Unknown, Time(10 + GAP_MS));
        tracker.observe(list(1, true), Time(10 + GAP_MS));
        assert_eq!(tracker.stable_since(), Some(Time(10)));
        tracker.observe(MemberList::Unknown, Time(11 + 2 * GAP_MS));
        assert_eq!(tracker.stable_since(), None);
        let mut silent = member(1, 1, true, false);
        silent.health = Observed::Unknown;
        let mut tracker = Tracker::default();
        tracker.observe(list(1, true), Time(10));
        tracker.observe(MemberList::Known(vec![silent]), Time(11 + GAP_MS));
        assert_eq!(tracker.stable_since(), None);
    }

    #[test]
    fn etcd_is_down_since_it_was_first_seen_so() {
        let mut tracker = Tracker::default();
        let node = NodeName("n1".into());
        for (at, running, since) in [
            (10, Some(true), None),
            (20, Some(false), Some(20)),
            (30, None, Some(20)),
            (40, Some(false), Some(20)),
            (50, Some(true), None),
            (60, None, None),
            (70, Some(false), Some(70)),
        ] {
            let seen = tracker.observe_etcd(&node, running.as_ref(), Time(0), Time(at));
            assert_eq!(seen, since.map(Time), "at {at}");
        }
        // A start was ordered, and no report has arrived since.
        let seen = tracker.observe_etcd(&node, None, Time(80), Time(90));
        assert_eq!(seen, Some(Time(80)));
    }

    #[test]
    fn a_promoted_learner_counts_from_its_start() {
        let mut tracker = Tracker::default();
        let both = |learner: bool| {
            MemberList::Known(vec![
                member(1, 1, true, false),
                member(2, 1, !learner, learner),
            ])
        };
        tracker.observe(list(1, true), Time(10));
        tracker.observe(both(true), Time(500));
        assert_eq!(
            tracker.stable_since(),
            Some(Time(10)),
            "a learner counts for nothing"
        );
        tracker.observe(both(false), Time(1_000));
        assert_eq!(tracker.stable_since(), Some(Time(500)));
        tracker.observe(
            MemberList::Known(vec![member(1, 1, true, false), member(3, 1, true, false)]),
            Time(1_500),
        );
        assert_eq!(
            tracker.stable_since(),
            Some(Time(1_500)),
            "one that was not seen before"
        );
    }

    #[test]
    fn a_learner_counts_from_when_it_follows() {
        let mut tracker = Tracker::default();
        let mut blank = member(2, 1, false, true);
        blank.health = Observed::Unknown;
        let both = MemberList::Known(vec![member(1, 1, true, false), blank]);
        tracker.observe(both.clone(), Time(10));
        tracker.observe_followers([1, 2].into_iter(), Time(500));
        tracker.observe(both, Time(500));
        let voters = vec![member(1, 1, true, false), member(2, 1, true, false)];
        tracker.observe(MemberList::Known(voters), Time(1_000));
        assert_eq!(tracker.stable_since(), Some(Time(500)));
    }
}
