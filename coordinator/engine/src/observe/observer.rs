//! Observes one cluster for its loop. The loop observes many times a second, so a record is decoded only once for each
//! write.

use super::etcd::Added;
use super::facts;
use super::pace::{self, FRESH_AT_REST_MS, FRESH_AT_WORK_MS};
use super::sources::{OrderEnd, PastOrders, Sources};
use super::tracker::Tracker;
use super::view::{StoredView, View};
use crate::shared::Shared;
use crate::shared::timers::Timers;
use quorate_planner::model::{NodeName, RunningStep, StepFailure, StepKind};
use quorate_proto::v1::{OrderResult, Problem};
use quorate_state::{FindingsRecord, OperationKind, OperationRecord, OrderRecord, store_error};
use quorate_store::{Entry, Key, Kind, RecordCache};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Observer {
    cluster: String,
    operation: Option<Entry<OperationRecord>>,
    pub orders: RecordCache<OrderRecord>,
    findings: RecordCache<FindingsRecord>,
    tracker: Tracker,
    pub past: PastOrders,
}

impl Observer {
    pub fn new(cluster: &str) -> Self {
        Observer {
            cluster: cluster.to_owned(),
            operation: None,
            orders: RecordCache::new(Kind::Order, &[cluster]),
            findings: RecordCache::new(Kind::Finding, &[cluster]),
            tracker: Tracker::default(),
            past: PastOrders::default(),
        }
    }

    /// Reads the cluster's records. Returns `None` if the cluster does not exist.
    pub fn read(&mut self, shared: &Shared) -> Result<Option<StoredView>, Problem> {
        let Some(cached) = shared.cached_cluster(&self.cluster)? else {
            return Ok(None);
        };
        let operation = match &cached.record.operation {
            Some(id) => self.operation(shared, id)?,
            None => None,
        };
        Ok(Some(StoredView {
            record: cached.record,
            desired: cached.desired,
            stored: cached.stored,
            operation,
            pending: self.orders.read(&shared.store).map_err(store_error)?,
            membership_lock: shared.membership_lock(&self.cluster)?,
            now: shared.now(),
        }))
    }

    fn operation(&mut self, shared: &Shared, id: &str) -> Result<Option<OperationRecord>, Problem> {
        let key = Key::operation(id);
        let newest = shared.store.revision_of(&key);
        let held = self.operation.as_ref().filter(|it| it.value.id == id);
        if newest.is_none() || newest != held.map(|it| it.revision) {
            self.operation = shared.store.entry(&key).map_err(store_error)?;
        }
        Ok(self.operation.as_ref().map(|it| it.value.clone()))
    }

    /// The findings of each node's last preflight check.
    pub fn findings(
        &mut self,
        shared: &Shared,
    ) -> Result<Arc<BTreeMap<String, Arc<FindingsRecord>>>, Problem> {
        self.findings.read(&shared.store).map_err(store_error)
    }

    /// Adds the agents' reports to the records. `unordered` are the steps that have started but have no order yet.
    pub fn observe(
        &mut self,
        shared: &Shared,
        durable: StoredView,
        failures: &[StepFailure],
        unordered: &[RunningStep],
    ) -> Result<View, Problem> {
        let at_work = durable.is_busy();
        let agents = shared.agents_of(&durable.record);
        // A removed node that returns has a new session with new report numbers, and no cluster is notified of that session.
        self.past.ended.retain(|name, _| agents.contains_key(name));
        let findings = self.findings(shared)?;
        let is_apply = |it: &OperationRecord| it.kind == OperationKind::Apply;
        let sources = Sources {
            record: &durable.record,
            desired: &durable.desired,
            agents: &agents,
            membership_lock: durable.membership_lock.clone().map(|lock| lock.change),
            failures,
            running: running(durable.pending.values(), unordered),
            findings: &findings,
            fresh_ms: if at_work {
                FRESH_AT_WORK_MS
            } else {
                FRESH_AT_REST_MS
            },
            workers_fresh_ms: pace::fresh_ms(pace::worker_ms(&durable.desired, at_work)),
            // Controllers take nodes down at rest too, and must not count on a peer that has died since its last report.
            silent_ms: FRESH_AT_WORK_MS,
            past: &self.past,
            verify_balancer: durable.operation.as_ref().is_some_and(is_apply),
            started_ms: shared.started_ms,
            coordinators: shared.coordinator_facts(),
            clock: shared.steady_clock(),
            storage: shared.storage.get(&self.cluster),
            now: durable.now,
        };
        let facts = facts::facts(&sources, &mut self.tracker);
        shared.timers.set(&self.cluster, Timers::of(&facts));
        Ok(View {
            records: durable,
            agents,
            facts,
        })
    }

    /// A new session numbers its reports from the start, and all of them are newer than the node's last order.
    pub fn session_started(&mut self, node: &str) {
        if let Some(ended) = self.past.ended.get_mut(node) {
            ended.report = 0;
        }
    }

    /// Marks the reports from before the end of this order as outdated.
    pub fn order_ended(&mut self, order: &OrderRecord, result: &OrderResult, ended: OrderEnd) {
        let step = order.step;
        self.past.ended.insert(order.on.clone(), ended);
        if step.properties().changes_membership {
            self.past.membership_ended_ms = ended.at_ms;
        }
        if step == StepKind::ApproveServing {
            self.past.approved_ms = ended.at_ms;
        }
        if step.properties().writes_endpoint_objects {
            self.past.objects_ended_ms = ended.at_ms;
        }
        if step == StepKind::AddMember && result.member_id != 0 {
            let member = result.member_id;
            let via = order.on.clone();
            self.tracker.added = Some(Added { member, via, ended });
        } else if matches!(step, StepKind::RemoveMember | StepKind::Recover) {
            self.tracker.added = None;
        }
    }
}

/// The running orders, and the steps that wait for their prerequisites and have no order yet.
pub fn running<'a>(
    pending: impl IntoIterator<Item = &'a Arc<OrderRecord>>,
    setting_up: &[RunningStep],
) -> Vec<RunningStep> {
    let orders = pending.into_iter().map(|pending| RunningStep {
        on: NodeName(pending.on.clone()),
        kind: pending.step,
        subject: NodeName(pending.subject.clone()),
    });
    orders.chain(setting_up.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{apply, file, unformed};

    #[tokio::test(start_paused = true)]
    async fn the_last_order_of_a_removed_node_is_forgotten() {
        let (_, _, engine) = unformed(&["n1"]);
        apply(&engine, file(1, false)).await.expect("applied");
        let mut own = Observer::new("c");
        let ended = OrderEnd {
            at_ms: 1,
            report: 100,
        };
        for name in ["left", "n1"] {
            own.past.ended.insert(name.to_owned(), ended);
        }
        let durable = own.read(&engine.shared).expect("store").expect("c");
        own.observe(&engine.shared, durable, &[], &[])
            .expect("store");
        assert_eq!(own.past.ended.keys().collect::<Vec<_>>(), ["n1"]);
    }
}
