//! Carries out the planner's upgrade of agents, in the loop of the coordinators.

use crate::execute::own_packages;
use crate::observe::old_agents::{begun_key, leaders_release, stored_artifacts};
use crate::shared::Shared;
use quorate_planner::coordinators::{CoordinatorFacts, CoordinatorStep, Release, agents};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use quorate_state::COORDINATOR;
use quorate_store::Transaction;
use std::collections::BTreeSet;

/// Stores which upgrades have begun before their orders are sent, and publishes why the others wait.
pub async fn record(
    shared: &Shared,
    facts: &CoordinatorFacts,
    steps: &[CoordinatorStep],
) -> Result<(), Problem> {
    let waits = agents::waits(facts).map(|(node, wait)| (node.to_owned(), wait));
    *lock(&shared.leader.agent_waits) = waits.collect();
    let before: BTreeSet<String> = shared.store.read(&begun_key())?.unwrap_or_default();
    let unfinished = facts.old_agents.iter().filter(|agent| agent.is_begun);
    let upgrades = steps
        .iter()
        .filter(|step| matches!(step, CoordinatorStep::UpgradeAgent { .. }));
    let nodes = unfinished.map(|agent| agent.node.as_str());
    let nodes = nodes.chain(upgrades.filter_map(CoordinatorStep::node));
    let begun = BTreeSet::from_iter(nodes.map(str::to_owned));
    if begun == before {
        return Ok(());
    }
    let mut transaction = Transaction::new().put(begun_key(), &begun);
    for node in begun.difference(&before) {
        transaction = transaction.audit(COORDINATOR, "agent-upgrade", node.clone());
    }
    shared.commit(transaction).await.map(drop)
}

/// Installs the release that a person has asked for, or else the leader's.
pub async fn upgrade(shared: &Shared, node: &str, asked: Option<Release>) -> Result<(), Problem> {
    let agent = shared.agents.get(node).unwrap_or_default();
    let artifacts = stored_artifacts(shared)?;
    // If the package has been removed meanwhile, the next round has no such step.
    let Some(release) = asked.or_else(|| leaders_release(shared, &agent, &artifacts)) else {
        return Ok(());
    };
    own_packages::install(shared, node, AGENT_PACKAGE, &release).await
}
