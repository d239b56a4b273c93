//! Upgrades quorate itself: the standbys one at a time, the leader, and the agents that are left.
//!
//! A coordinator that works is restarted only while all of them work. The leader hands over first, so its own package stays until the
//! new one has shown that it can lead.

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
        let done = CoordinatorDecision {
            is_done: true,
            ..CoordinatorDecision::default()
        };
        if facts.is_cancelled {
            return done;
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
        match (is_old(&facts.own), facts.old_agents.first()) {
            (true, _) if facts.is_shared => run(CoordinatorStep::HandOver),
            (true, _) => run(CoordinatorStep::Upgrade(facts.own.clone())),
            (false, Some((node, false))) if !facts.has_settled => {
                wait(node, "waiting for its agent")
            }
            (false, Some((node, _))) => run(CoordinatorStep::UpgradeAgent(node.clone())),
            (false, None) => done,
        }
    }
}
