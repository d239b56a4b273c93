//! Decides whether a node that is silent to this control plane is lost. Pure.

use super::scope::Scope;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A vote counts for this long, which also is how far the control planes' clocks may differ.
const VOTE_VALID_MS: u64 = 15_000;
/// A kubelet renews its Lease every ten seconds.
const LEASE_OVERDUE: Duration = Duration::from_secs(20);

/// The nodes of which one control plane has no sign of life.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Vote {
    pub unix_ms: i64,
    pub nodes: BTreeSet<String>,
}

/// By the name of the control plane.
pub type Votes = BTreeMap<String, Vote>;

/// Whether most of the other control planes have voted for the node, and at least two if the cluster has several.
pub fn is_agreed(node: &str, control_planes: &[&str], votes: &Votes, now_ms: i64) -> bool {
    let voters = control_planes.iter().filter(|name| **name != node);
    let needed = (voters.clone().count() / 2 + 1).max(control_planes.len().min(2));
    let cast = voters.filter_map(|name| votes.get(*name));
    let valid = cast.filter(|vote| now_ms.abs_diff(vote.unix_ms) <= VOTE_VALID_MS);
    valid.filter(|vote| vote.nodes.contains(node)).count() >= needed
}

/// What else has been seen of a node since its ports fell silent.
#[derive(Clone, Debug, Default)]
pub struct Signs {
    a_pod_answers: bool,
    /// The time in its Lease, and when that was first read.
    lease: Option<(Option<Timestamp>, Instant)>,
    has_renewed: bool,
    is_overdue: bool,
}

impl Signs {
    pub fn record(&mut self, a_pod_answers: bool, renewal: Option<Timestamp>, now: Instant) {
        let (known, since) = self.lease.get_or_insert((renewal, now));
        if *known != renewal {
            (*known, *since, self.has_renewed) = (renewal, now, true);
        }
        self.is_overdue = now.duration_since(*since) >= LEASE_OVERDUE;
        self.a_pod_answers = a_pod_answers;
    }

    /// No kubelet can renew its Lease while the API takes no writes.
    pub fn excuse_lease(&mut self, now: Instant) {
        self.lease = self.lease.map(|(renewal, _)| (renewal, now));
        self.is_overdue = false;
    }

    pub fn show_life(&self) -> bool {
        self.a_pod_answers || (self.has_renewed && !self.is_overdue)
    }

    /// An overdue Lease shows that no API server hears the node. It stands in for the votes of agents that are stopped.
    pub fn is_lost(&self, scope: Scope, is_agreed: bool) -> bool {
        !self.show_life() && (is_agreed || self.is_overdue || scope == Scope::Dns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_control_plane_of_several_decides_nothing() {
        for (control_planes, node, voters, age_ms, expected) in [
            ("a", "w", "a", 0, true),
            ("a b", "w", "a", 0, false),
            ("a b", "b", "a b", 0, false),
            ("a b c", "w", "a", 0, false),
            ("a b c", "w", "a removed", 0, false),
            ("a b c", "w", "a b", 0, true),
            ("a b c", "c", "a b", 0, true),
            ("a b c", "c", "a b", 16_000, false),
            ("a b c", "c", "a b", -16_000, false),
            ("a b c d e", "e", "a b", 0, false),
            ("a b c d e", "e", "a b c", 0, true),
        ] {
            let vote = Vote {
                unix_ms: 0,
                nodes: [node.to_owned()].into(),
            };
            let votes = Votes::from_iter(voters.split(' ').map(|name| (name.into(), vote.clone())));
            let all = Vec::from_iter(control_planes.split(' '));
            assert_eq!(
                is_agreed(node, &all, &votes, age_ms),
                expected,
                "{voters} of {control_planes}"
            );
            assert!(!is_agreed("other", &all, &votes, age_ms));
        }
    }

    #[test]
    fn a_sign_of_life_outweighs_the_votes_and_an_overdue_lease_replaces_them() {
        let start = Instant::now();
        let mut signs = Signs::default();
        for (second, a_pod_answers, renewal, alone_and_agreed) in [
            (0, true, 1, [false, false]),
            (2, false, 1, [false, true]),
            (8, false, 2, [false, false]),
            (27, false, 2, [false, false]),
            (28, false, 2, [true, true]),
        ] {
            let now = start + Duration::from_secs(second);
            signs.record(a_pod_answers, Timestamp::from_second(renewal).ok(), now);
            let found = [false, true].map(|agreed| signs.is_lost(Scope::AllServices, agreed));
            assert_eq!(found, alone_and_agreed, "second {second}");
            assert_eq!(signs.is_lost(Scope::Dns, false), found[1]);
        }
        signs.excuse_lease(start + Duration::from_secs(29));
        assert!(!signs.is_lost(Scope::AllServices, false));
    }
}
