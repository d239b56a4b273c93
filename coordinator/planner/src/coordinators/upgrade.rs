//! Upgrades quorate itself: the standbys one at a time, the leader, and then the agents.
//!
//! A coordinator that works is restarted only while all of them work. The leader hands over first, so its own package stays until the
//! new one has shown that it can lead.

use super::agents::UpgradeAgents;
use super::model::{CoordinatorDecision, CoordinatorFacts, CoordinatorOperation, CoordinatorStep};

pub struct Upgrade;

impl CoordinatorOperation for Upgrade {
    fn next(&self, facts: &CoordinatorFacts) -> CoordinatorDecision {
        let run = |step| CoordinatorDecision {
            steps: vec![step],
            ..CoordinatorDecision::default()
        };
        let wait = |node: &str, what: &str| CoordinatorDecision {
            waits: [(node.to_owned(), what.to_owned())].into(),
            ..CoordinatorDecision::default()
        };
        if facts.is_cancelled {
            return UpgradeAgents.next(facts);
        }
        let is_old = |node: &String| facts.old_coordinators.contains(node);
        let standbys = || {
            facts
                .members
                .iter()
                .filter(|member| member.node != facts.own)
        };
        let unready = standbys().find(|member| !facts.is_ready(member));
        if let Some(standby) = unready.or(standbys().find(|member| is_old(&member.node))) {
            let node = &standby.node;
            return match standby.lacks_artifacts {
                _ if !standby.connected => wait(node, "waiting for its agent"),
                Some(1..) => wait(node, "copying the artifacts"),
                None if !facts.has_settled => wait(node, "waiting for its report"),
                Some(0) | None => run(CoordinatorStep::Upgrade(node.clone())),
            };
        }
        match is_old(&facts.own) {
            true if facts.is_shared => run(CoordinatorStep::HandOver),
            true => run(CoordinatorStep::Upgrade(facts.own.clone())),
            false => UpgradeAgents.next(facts),
        }
    }
}
