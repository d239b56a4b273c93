//! What a round looks at. Records are decoded once for each time that they were written: a loop looks many times a second.

use super::agents::AgentState;
use super::cluster::ClusterLoop;
use super::observe::{self, Sources};
use super::records::*;
use super::shared::{Shared, stored};
use super::{apply, pace, results};
use crate::store::{Entry, Held, Key, Kind, Revision};
use quorate_planner::facts::{Facts, Running};
use quorate_planner::intent::{Intent, NodeName};
use quorate_planner::time::Time;
use quorate_proto::v1::Problem;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// What is durable of a cluster.
pub(super) struct Durable {
    pub record: Arc<ClusterRecord>,
    /// The record's, resolved.
    pub intent: Arc<Intent>,
    /// The record's revision in the store: operators write it too.
    pub stored: Revision,
    pub operation: Option<OperationRecord>,
    pub slot: Option<SlotRecord>,
    /// Orders under way, by their ids.
    pub pending: Arc<BTreeMap<String, Arc<OrderRecord>>>,
    pub now: Time,
}

impl Durable {
    pub fn cancelled_by(&self) -> Option<&str> {
        self.operation.as_ref()?.cancelled_by.as_deref()
    }

    /// Whether there is an operation of which steps may begin.
    pub fn begins(&self) -> bool {
        self.operation.is_some() && self.cancelled_by().is_none()
    }
}

/// That, and what was observed.
pub(super) struct View {
    pub durable: Durable,
    pub agents: BTreeMap<String, AgentState>,
    pub facts: Facts,
}

impl Deref for View {
    type Target = Durable;

    fn deref(&self) -> &Durable {
        &self.durable
    }
}

/// What is held between two looks.
pub(super) struct Reader {
    operation: Option<Entry<OperationRecord>>,
    pub orders: Held<OrderRecord>,
    pub findings: Held<FindingsRecord>,
}

impl Reader {
    pub fn new(cluster: &str) -> Self {
        Reader {
            operation: None,
            orders: Held::new(Kind::Order, &[cluster]),
            findings: Held::new(Kind::Finding, &[cluster]),
        }
    }

    fn operation(&mut self, shared: &Shared, id: &str) -> Result<Option<OperationRecord>, Problem> {
        let key = Key::operation(id);
        let newest = shared.store.revision_of(&key);
        let held = self.operation.as_ref().filter(|it| it.value.id == id);
        if newest.is_none() || newest != held.map(|it| it.revision) {
            self.operation = shared.store.entry(&key).map_err(stored)?;
        }
        Ok(self.operation.as_ref().map(|it| it.value.clone()))
    }
}

impl ClusterLoop {
    pub(super) fn durable(&mut self) -> Result<Option<Durable>, Problem> {
        let Some(wish) = self.shared.wish(&self.cluster)? else {
            return Ok(None);
        };
        let operation = match &wish.record.operation {
            Some(id) => self.reader.operation(&self.shared, id)?,
            None => None,
        };
        // A new one tries everything anew; one that a restart has cut short knows what it has suffered.
        if let Some(operation) = &operation
            && operation.id != self.operation
        {
            self.operation.clone_from(&operation.id);
            self.proxies.clear();
            self.troubles = results::resumed(&operation.troubles, Time(self.shared.now_ms()));
        }
        if operation
            .as_ref()
            .is_some_and(|it| it.cancelled_by.is_some())
        {
            for trouble in &mut self.troubles {
                trouble.permanent |= results::RUN_AT_REST.contains(&trouble.kind);
            }
        }
        let pending = self.reader.orders.look(&self.shared.store);
        Ok(Some(Durable {
            record: wish.record,
            intent: wish.intent,
            stored: wish.stored,
            operation,
            slot: self.shared.slot(&self.cluster)?,
            pending: pending.map_err(stored)?,
            now: Time(self.shared.now_ms()),
        }))
    }

    pub(super) fn look(&mut self) -> Result<Option<View>, Problem> {
        let Some(durable) = self.durable()? else {
            return Ok(None);
        };
        let at_work = durable.operation.is_some() || durable.slot.is_some();
        let agents = self.shared.agents_of(&durable.record);
        // The session with which somebody who has left comes back counts its reports anew, and no cluster is told when it begins.
        self.ended.retain(|name, _| agents.contains_key(name));
        let findings = self.reader.findings.look(&self.shared.store);
        let findings = findings.map_err(stored)?;
        let apply = |operation: &OperationRecord| operation.kind == apply::KIND;
        let sources = Sources {
            record: &durable.record,
            intent: &durable.intent,
            agents: &agents,
            change: durable.slot.as_ref().map(|slot| slot.change.clone()),
            troubles: &self.troubles,
            running: running(durable.pending.values(), &self.setting_up),
            findings: &findings,
            fresh_ms: if at_work {
                observe::FRESH_AT_WORK_MS
            } else {
                observe::FRESH_AT_REST_MS
            },
            workers_fresh_ms: pace::fresh_ms(pace::worker_ms(&durable.intent, at_work)),
            ended: &self.ended,
            objects_ended_ms: self.objects_ended_ms,
            approved_ms: self.approved_ms,
            membership_ended_ms: self.membership_ended_ms,
            proven: &self.proven,
            proxies: &self.proxies,
            verify: durable.operation.as_ref().is_some_and(apply),
            started_ms: self.shared.started_ms,
            storage: self.shared.storage.said(&self.cluster),
            now: durable.now,
        };
        let facts = observe::facts(&sources, &mut self.tracker);
        self.shared.since.keep(&self.cluster, &facts);
        Ok(Some(View {
            durable,
            agents,
            facts,
        }))
    }
}

/// Orders under way, and steps that are being set up and have no order of their own yet.
pub(super) fn running<'a>(
    pending: impl IntoIterator<Item = &'a Arc<OrderRecord>>,
    setting_up: &[Running],
) -> Vec<Running> {
    let orders = pending.into_iter().map(|pending| Running {
        on: NodeName(pending.on.clone()),
        kind: pending.step,
        subject: NodeName(pending.subject.clone()),
    });
    orders.chain(setting_up.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::observe::Ended;
    use crate::engine::tests::{apply, start};
    use crate::engine::world::World;
    use crate::store::Store;
    use tokio::sync::mpsc;

    #[tokio::test(start_paused = true)]
    async fn who_has_left_is_heard_from_the_first_report_on_when_it_comes_back() {
        let world = World::new(&["n1"]);
        let engine = start(&world, &Arc::new(Store::in_memory()));
        let file =
            "name: c\ndistribution: etcd\nnodes: [{name: n1, address: 10.0.0.1, roles: [etcd]}]\n";
        apply(&engine, file.to_owned()).await.expect("applied");
        let (inbox, _events) = mpsc::channel(1);
        let mut own = ClusterLoop::new(&engine.shared, "c", inbox);
        let ended = Ended {
            at_ms: 1,
            report: 100,
        };
        for name in ["left", "n1"] {
            own.ended.insert(name.to_owned(), ended);
        }
        assert!(own.look().expect("store").is_some());
        assert_eq!(own.ended.keys().collect::<Vec<_>>(), ["n1"]);
    }
}
