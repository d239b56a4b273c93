//! Observes a cluster once, for an operator's request. These facts lack the step failures and preflight findings that
//! the cluster's loop knows.

use super::pace::FRESH_AT_REST_MS;
use super::sources::Sources;
use super::tracker::Tracker;
use super::{facts, observer};
use crate::engine::agents::AgentState;
use crate::engine::shared::Shared;
use crate::engine::state::records::ClusterRecord;
use quorate_planner::model::{Facts, Intent, Time};
use quorate_proto::v1::Problem;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Facts without the history of an operation: what is there now.
pub fn current_facts(
    shared: &Shared,
    record: &ClusterRecord,
    intent: &Intent,
    now: Time,
) -> Result<Facts, Problem> {
    facts_from(shared, record, intent, &shared.agents_of(record), now)
}

/// The same, from what these agents said.
pub fn facts_from(
    shared: &Shared,
    record: &ClusterRecord,
    intent: &Intent,
    agents: &BTreeMap<String, AgentState>,
    now: Time,
) -> Result<Facts, Problem> {
    let slot = shared.slot(&record.name)?;
    let pending = shared.pending(&record.name)?;
    let pending: Vec<_> = pending.into_iter().map(Arc::new).collect();
    let findings = BTreeMap::new();
    let sources = Sources {
        record,
        intent,
        agents,
        change: slot.map(|slot| slot.change),
        troubles: &[],
        running: observer::running(&pending, &[]),
        findings: &findings,
        fresh_ms: FRESH_AT_REST_MS,
        workers_fresh_ms: FRESH_AT_REST_MS,
        ended: &BTreeMap::new(),
        membership_ended_ms: 0,
        objects_ended_ms: 0,
        approved_ms: 0,
        proven: &BTreeSet::new(),
        proxies: &BTreeSet::new(),
        verify: false,
        started_ms: shared.started_ms,
        storage: shared.storage.get(&record.name),
        now,
    };
    let mut facts = facts::facts(&sources, &mut Tracker::default());
    if let Some(timers) = shared.timers.get(&record.name) {
        timers.apply(&mut facts);
    }
    Ok(facts)
}
