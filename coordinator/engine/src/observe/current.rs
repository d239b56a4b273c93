//! Observes a cluster once, for an operator's request. These facts lack the step failures and preflight findings that
//! the cluster's loop knows.

use super::pace::FRESH_AT_REST_MS;
use super::sources::{PastOrders, Sources};
use super::tracker::Tracker;
use super::{facts, observer};
use crate::agents::AgentStates;
use crate::shared::Shared;
use quorate_planner::model::{DesiredState, Facts, Inputs, Time};
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, desired};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A record's desired state, and the facts that were observed for it.
#[derive(Clone)]
pub struct Observation {
    pub desired: DesiredState,
    pub facts: Facts,
    pub now: Time,
}

impl Observation {
    pub fn of(shared: &Shared, record: &ClusterRecord) -> Result<Self, Problem> {
        let desired = desired::desired_state(record);
        let now = shared.now();
        let facts = facts_from(shared, record, &desired, &shared.agents_of(record), now)?;
        Ok(Observation {
            desired,
            facts,
            now,
        })
    }

    pub fn inputs(&self) -> Inputs<'_> {
        Inputs::new(&self.facts, &self.desired, self.now)
    }
}

/// The facts according to `agents`, which the caller may have filtered.
pub fn facts_from(
    shared: &Shared,
    record: &ClusterRecord,
    desired: &DesiredState,
    agents: &AgentStates,
    now: Time,
) -> Result<Facts, Problem> {
    let lock = shared.membership_lock(&record.name)?;
    let pending = shared.pending_orders(&record.name)?;
    let pending: Vec<_> = pending.into_iter().map(Arc::new).collect();
    let sources = Sources {
        record,
        desired,
        agents,
        membership_lock: lock.map(|lock| lock.change),
        failures: &[],
        running: observer::running(&pending, &[]),
        findings: &BTreeMap::new(),
        fresh_ms: FRESH_AT_REST_MS,
        workers_fresh_ms: FRESH_AT_REST_MS,
        silent_ms: FRESH_AT_REST_MS,
        past: &PastOrders::default(),
        verify_balancer: false,
        started_ms: shared.started_ms,
        coordinators: shared.coordinator_facts(),
        clock: shared.steady_clock(),
        storage: shared.storage.get(&record.name),
        now,
    };
    let mut facts = facts::facts(&sources, &mut Tracker::default());
    if let Some(timers) = shared.timers.get(&record.name) {
        timers.apply(&mut facts);
    }
    Ok(facts)
}
