//! Finds the agents that are to be upgraded, and the release that each one gets.

use crate::agents::{AgentState, AgentStates};
use crate::shared::Shared;
use quorate_artifacts::closure;
use quorate_planner::coordinators::agents::AgentWait;
use quorate_planner::coordinators::{CoordinatorFacts, OldAgent, Release, Request};
use quorate_planner::diagnosis::OtherVersion;
use quorate_proto::coordinators::{NODE_SUFFIX, is_older, machine};
use quorate_proto::frozen::OLDEST_UPGRADABLE;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::sync::lock;
use quorate_proto::v1::{ArtifactRef, Problem};
use quorate_store::{Key, Kind};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that may have been ordered to upgrade their agents, and that are not known to be back. A new leader reads them, so a broken
/// package reaches no further agent.
pub fn begun_key() -> Key {
    Key::meta("agent-upgrades")
}

pub fn observe(shared: &Shared, facts: &CoordinatorFacts) -> Result<Vec<OldAgent>, Problem> {
    let begun: BTreeSet<String> = shared.store.read(&begun_key())?.unwrap_or_default();
    let request = facts.request.as_ref().filter(|_| !facts.is_cancelled);
    let release = request.and_then(Request::release);
    let asked = BTreeSet::from_iter(release.iter().flat_map(|it| &it.agents));
    let mut agents = shared.agents.all();
    // The agent of a coordinator's etcd member restarts with that of its machine.
    agents.retain(|agent| !agent.name.ends_with(NODE_SUFFIX));
    let versions = agents.iter().filter_map(AgentState::installed);
    let versions = BTreeSet::from_iter(versions.map(|it| it.version));
    let mut artifacts = None;
    let mut old = Vec::new();
    for agent in &agents {
        let installed = agent.installed();
        let reports = agent.connected && installed.is_some();
        let is_begun = begun.contains(&agent.name);
        let running = installed.as_ref().map_or("", |it| it.version);
        let wanted =
            release.filter(|it| asked.contains(&agent.name) && is_older(running, &it.version));
        let is_behind = reports && is_behind(shared, agent);
        if wanted.is_none() && !is_behind && (reports || !is_begun) {
            continue;
        }
        let version = match wanted {
            Some(release) => Some(release.version.clone()),
            None => {
                let artifacts = match &mut artifacts {
                    Some(artifacts) => artifacts,
                    None => artifacts.insert(stored_artifacts(shared)?),
                };
                leaders_release(shared, agent, artifacts).map(|it| it.version)
            }
        };
        old.push(OldAgent {
            node: agent.name.clone(),
            server_of: server_of(shared, &agent.name)?,
            reports,
            silent_ms: shared
                .now_ms()
                .saturating_sub(agent.last_seen_ms.max(shared.started_ms)),
            is_busy: is_busy(shared, agent),
            is_asked: wanted.is_some(),
            has_package: version.is_some(),
            is_proven: version.is_some_and(|it| versions.contains(it.as_str())),
            is_begun,
            failure: shared
                .leader
                .agent_failure(&agent.name)
                .map(|it| it.problem),
        });
    }
    Ok(old)
}

/// The agents of another protocol, each with what its upgrade waits for.
pub fn other_versions(shared: &Shared, agents: &AgentStates) -> BTreeMap<String, OtherVersion> {
    let waits = lock(&shared.leader.agent_waits);
    let describe = |agent: &AgentState| OtherVersion {
        agent: agent.version.clone(),
        leader: shared.version.clone(),
        wait: match is_behind(shared, agent) {
            true => waits
                .get(machine(&agent.name))
                .cloned()
                .unwrap_or(AgentWait::Turn),
            false => AgentWait::ByHand,
        },
    };
    let others = agents.iter().filter(|(_, agent)| agent.is_other_version());
    others
        .map(|(name, agent)| (name.clone(), describe(agent)))
        .collect()
}

/// Whether the agent still runs an order from before its session. The coordinator deletes an order when it has the result.
fn is_busy(shared: &Shared, agent: &AgentState) -> bool {
    shared.cluster_of(&agent.name).is_some_and(|cluster| {
        let is_stored = |id: &String| {
            shared
                .store
                .revision_of(&Key::order(&cluster, id))
                .is_some()
        };
        agent.running_orders.iter().any(is_stored)
    })
}

/// Whether the agent is upgraded without a request. A newer one never is.
fn is_behind(shared: &Shared, agent: &AgentState) -> bool {
    agent.protocol >= OLDEST_UPGRADABLE && is_older(&agent.version, &shared.version)
}

pub fn stored_artifacts(shared: &Shared) -> Result<Vec<ArtifactRef>, Problem> {
    Ok(shared.store.all(Kind::Artifact)?)
}

/// The agent's package of the leader's release, if the artifacts have one that the machine may install.
pub fn leaders_release(
    shared: &Shared,
    agent: &AgentState,
    artifacts: &[ArtifactRef],
) -> Option<Release> {
    // An operator is root on the nodes of clusters, but another machine may hold the key of the coordinator's CA.
    let is_in_cluster = shared.cluster_of(&agent.name).is_some();
    let is_allowed = |it: &&ArtifactRef| {
        it.package == AGENT_PACKAGE && (is_in_cluster || it.operator.is_empty())
    };
    let allowed = Vec::from_iter(artifacts.iter().filter(is_allowed).cloned());
    let wanted = [format!("{AGENT_PACKAGE}={}", shared.version)];
    let package = closure(&wanted, &allowed, agent.installed()?.architecture)
        .debs
        .pop()?;
    Some(Release {
        version: package.version,
        digests: vec![package.digest],
        agents: vec![agent.name.clone()],
    })
}

/// The cluster in which the node is more than a worker.
pub fn server_of(shared: &Shared, node: &str) -> Result<Option<String>, Problem> {
    let cluster = shared.cluster_of(node);
    let Some(cached) = cluster
        .map(|it| shared.cached_cluster(&it))
        .transpose()?
        .flatten()
    else {
        return Ok(None);
    };
    let is_server = cached
        .desired
        .nodes
        .first(node)
        .is_some_and(super::pace::is_watched);
    Ok(is_server.then(|| cached.record.name.clone()))
}
