//! Upgrades agents. This controller runs beside every operation, because an operation waits for an agent of another protocol.
//!
//! By itself, it gives an agent of an older release the leader's release, and nothing else. A person may ask for a newer package.
//! One agent proves the package, and the others follow in batches. No batch begins while an agent of the last one is not back, except
//! that one worker may be lost.

#[cfg(test)]
mod tests;

use super::model::{
    CoordinatorDecision, CoordinatorFacts, CoordinatorOperation, CoordinatorStep, OldAgent,
    Release, Request,
};
use quorate_proto::v1::Problem;
use std::collections::BTreeSet;

/// How many agents are upgraded at once, unless a person asks for another number.
pub const BATCH_SIZE: usize = 5;
/// An upgraded agent is back within seconds. After this much silence, its machine or its package has failed.
const LOST_AFTER_MS: u64 = 60_000;

/// Why an agent does not have the leader's version yet.
#[derive(Clone, Debug, PartialEq)]
pub enum AgentWait {
    /// It is being upgraded, or its turn will come.
    Turn,
    /// The artifacts have no package of the leader's release for it.
    Package,
    /// The agent of this node has not come back from its upgrade.
    Halted(String),
    /// Its installation is tried again.
    Failed(Problem),
    /// It is newer than the leader, or too old for the frozen order.
    ByHand,
}

/// The operation that waits for the agents that a person has asked for.
pub struct UpgradeAgents;

impl CoordinatorOperation for UpgradeAgents {
    fn next(&self, facts: &CoordinatorFacts) -> CoordinatorDecision {
        let asked = || facts.old_agents.iter().filter(|agent| agent.is_asked);
        let mut decision = CoordinatorDecision {
            is_done: facts.is_cancelled || asked().next().is_none(),
            ..CoordinatorDecision::default()
        };
        if decision.is_done {
            return decision;
        }
        for agent in asked() {
            let wait = match agent.reports {
                true => "waiting for its turn",
                false => "waiting for its agent",
            };
            decision.waits.insert(agent.node.clone(), wait.to_owned());
        }
        // An agent that is away for another reason fails the operation only after the others have had their turns.
        let is_last = asked().all(|agent| !agent.reports);
        let absent = asked().next().filter(|_| is_last);
        let awaited = not_back(facts).or(absent).filter(|_| facts.has_settled);
        let step = awaited.map(|agent| CoordinatorStep::AwaitAgent(agent.node.clone()));
        decision.steps.extend(step);
        decision
    }
}

/// The upgrades that have begun, and the next batch if it may begin.
pub fn steps(facts: &CoordinatorFacts) -> Vec<CoordinatorStep> {
    // The leader's version decides the protocol, so no agent goes ahead of it.
    if facts.old_coordinators.contains(&facts.own) {
        return Vec::new();
    }
    let begun = ready(facts).filter(|agent| agent.is_begun);
    let step = |agent: &OldAgent| CoordinatorStep::UpgradeAgent {
        node: agent.node.clone(),
        is_asked: agent.is_asked,
    };
    begun.chain(next_batch(facts)).map(step).collect()
}

pub fn waits(facts: &CoordinatorFacts) -> impl Iterator<Item = (&str, AgentWait)> {
    let halted = not_back(facts).map(|agent| AgentWait::Halted(agent.node.clone()));
    facts.old_agents.iter().map(move |agent| {
        let wait = match &agent.failure {
            _ if !agent.has_package => AgentWait::Package,
            Some(problem) => AgentWait::Failed(problem.clone()),
            None => halted.clone().unwrap_or(AgentWait::Turn),
        };
        (agent.node.as_str(), wait)
    })
}

/// The batches in which these nodes get a new package if nothing fails. Each node has its [`OldAgent::server_of`].
pub fn batches(nodes: Vec<(String, Option<String>)>, batch_size: usize) -> Vec<Vec<String>> {
    let agent = |(node, server_of)| OldAgent {
        node,
        server_of,
        reports: true,
        has_package: true,
        ..OldAgent::default()
    };
    let release = Release::default();
    let mut facts = CoordinatorFacts {
        request: Some(Request::UpgradeAgents {
            release,
            batch_size,
        }),
        old_agents: nodes.into_iter().map(agent).collect(),
        ..CoordinatorFacts::default()
    };
    let next = || {
        let batch = Vec::from_iter(next_batch(&facts).iter().map(|it| it.node.clone()));
        facts
            .old_agents
            .retain(|agent| !batch.contains(&agent.node));
        facts
            .old_agents
            .iter_mut()
            .for_each(|it| it.is_proven = true);
        (!batch.is_empty()).then_some(batch)
    };
    std::iter::from_fn(next).collect()
}

/// The agent that halts the upgrade. One lost worker does not, unless a person waits for it. Its machine may have died, and no pod is moved
/// off it before the control planes are upgraded.
fn not_back(facts: &CoordinatorFacts) -> Option<&OldAgent> {
    let agents = facts.old_agents.iter();
    let mut absent = agents.filter(|agent| agent.is_begun && !agent.reports);
    let first = absent.next()?;
    let is_spared =
        first.server_of.is_none() && !first.is_asked && first.silent_ms >= LOST_AFTER_MS;
    match is_spared {
        true => absent.next(),
        false => Some(first),
    }
}

/// An agent installs the coordinator on its machine, so it does not restart before that is done.
fn ready(facts: &CoordinatorFacts) -> impl Iterator<Item = &OldAgent> {
    facts.old_agents.iter().filter(|agent| {
        agent.reports && agent.has_package && !facts.old_coordinators.contains(&agent.node)
    })
}

fn next_batch(facts: &CoordinatorFacts) -> Vec<&OldAgent> {
    // An agent whose installation has failed still runs. It is tried again, and holds up no other.
    let is_under_way = |agent: &OldAgent| agent.is_begun && agent.failure.is_none();
    if not_back(facts).is_some() || ready(facts).any(is_under_way) {
        return Vec::new();
    }
    let (mut proven, unproven): (Vec<_>, Vec<_>) = ready(facts)
        .filter(|agent| !agent.is_begun && !agent.is_busy)
        .partition(|agent| agent.is_proven);
    if proven.is_empty() {
        return Vec::from_iter(first_to_try(facts, unproven));
    }
    // Servers go first, because a cluster is neither observed nor repaired without their agents.
    proven.sort_by_key(|agent| agent.server_of.is_none());
    let mut clusters = BTreeSet::new();
    proven.retain(|agent| agent.server_of.iter().all(|it| clusters.insert(it.clone())));
    proven.truncate(match facts.request {
        Some(Request::UpgradeAgents { batch_size, .. }) => batch_size.max(1),
        Some(Request::Change | Request::RotateCa | Request::Upgrade(_)) | None => BATCH_SIZE,
    });
    proven
}

/// A worker goes first, so that a broken package costs an agent that its cluster can do without.
fn first_to_try<'a>(facts: &CoordinatorFacts, agents: Vec<&'a OldAgent>) -> Option<&'a OldAgent> {
    let may_return = |agent: &OldAgent| !agent.reports && agent.server_of.is_none();
    let awaits_worker = !facts.has_settled && facts.old_agents.iter().any(may_return);
    let first = agents.into_iter().min_by_key(|it| it.server_of.is_some());
    first.filter(|agent| agent.server_of.is_none() || !awaits_worker)
}
