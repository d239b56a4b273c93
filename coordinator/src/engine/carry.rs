//! Carries out decisions: writes what is about to happen, then sends the orders.

use super::cluster::ClusterLoop;
use super::lower::{self, Ground};
use super::newcomer::Twins;
use super::records::*;
use super::shared::stored;
use super::view::View;
use super::wants;
use crate::store::{Key, Revision, Transaction};
use quorate_planner::facts::{Change, ChangeKind, Facts};
use quorate_planner::intent::{Intent, NodeName};
use quorate_planner::reason;
use quorate_planner::step::{Membership, MembershipStep, SideStep, StepKind};
use quorate_planner::time::Time;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Order, Problem};
use std::sync::Arc;

/// Orders that are written by one transaction: enough that a cluster of thousands costs a few writes; each is a megabyte or two at most,
/// and its orders are on their way while the next is written.
pub(super) const ORDERS_TOGETHER: usize = 512;

pub(super) struct Carrier<'a> {
    pub state: &'a mut ClusterLoop,
    pub view: &'a View,
    /// Orders of this round that are yet to be written and sent.
    pub(super) orders: Vec<Arc<OrderRecord>>,
    /// Nodes that are to be examined: members try the ports of many at one order.
    newcomers: Vec<NodeName>,
}

impl<'a> Carrier<'a> {
    pub fn new(state: &'a mut ClusterLoop, view: &'a View) -> Self {
        Carrier {
            state,
            view,
            orders: Vec::new(),
            newcomers: Vec::new(),
        }
    }

    /// What [`Carrier::side`] has collected.
    pub async fn send_all(&mut self) -> Result<(), Problem> {
        let twins = Twins::among(&self.view.agents);
        self.send_collected().await?;
        // The first are on their way while the orders of others are made.
        for some in std::mem::take(&mut self.newcomers).chunks(ORDERS_TOGETHER) {
            self.examine(some, &twins);
            self.send_collected().await?;
        }
        Ok(())
    }

    async fn send_collected(&mut self) -> Result<(), Problem> {
        let orders = std::mem::take(&mut self.orders);
        for some in orders.chunks(ORDERS_TOGETHER) {
            let sent = self
                .state
                .write_and_send(self.view, some, Transaction::new());
            sent.await?;
        }
        Ok(())
    }

    pub async fn membership(&mut self, membership: &Membership) -> Result<bool, Problem> {
        match membership {
            Membership::Settled | Membership::Underway(..) | Membership::Wait(_) => Ok(false),
            Membership::Begin(change, step) => self.begin(change, step).await,
            Membership::Continue(step) => {
                if let Some(change) = &self.view.facts.change {
                    self.explain_removal(change, step);
                }
                let record = self.membership_order(step);
                self.write_and_send(record, Transaction::new()).await
            }
            Membership::Complete(node) => self.complete(node).await,
            Membership::Abandon(node) => self.abandon(node).await,
            Membership::Release(node) => self.release_only(node).await,
        }
    }

    /// The slot and the first order are written together, on condition that nobody holds the slot.
    async fn begin(&mut self, change: &Change, step: &MembershipStep) -> Result<bool, Problem> {
        let cluster = &self.view.record.name;
        let slot = SlotRecord {
            change: change.clone(),
        };
        let transaction = Transaction::new()
            .absent(Key::slot(cluster))
            .put(Key::slot(cluster), &slot)
            .audit(
                &self.ordered_by(),
                "membership-begin",
                format!("{cluster}: {:?} {}", change.kind, change.node),
            );
        self.explain_removal(change, step);
        let record = self.membership_order(step);
        self.write_and_send(record, transaction).await
    }

    fn explain_removal(&self, change: &Change, step: &MembershipStep) {
        let view = self.view;
        if let MembershipStep::Remove { member, voter, .. } = step {
            let role = if voter.is_some() { "voter" } else { "learner" };
            let reason = reason::undone(&view.facts, &view.intent, change, view.now);
            let line = format!("removing etcd {role} {member:x}: {reason}");
            self.state.say(view, &change.node.0, &line);
        }
    }

    fn reason(&self, of: fn(&Facts, &Intent, &Change, Time) -> String) -> String {
        let view = self.view;
        let change = view.facts.change.as_ref();
        change.map_or_else(String::new, |it| {
            of(&view.facts, &view.intent, it, view.now)
        })
    }

    async fn complete(&mut self, node: &NodeName) -> Result<bool, Problem> {
        let mut transaction = self.release("membership-complete", node);
        let kind = self.view.facts.change.as_ref().map(|it| it.kind);
        let before = &self.view.record;
        let mut record = ClusterRecord::clone(before);
        record.founded |= kind == Some(ChangeKind::Found);
        // From here on a founder with an empty disk joins like any other.
        record.formed |= kind == Some(ChangeKind::Join);
        if (record.founded, record.formed) != (before.founded, before.formed) {
            transaction = transaction.put(Key::cluster(&record.name), &record);
        }
        self.state.commit(transaction).await?;
        let line = match kind {
            Some(ChangeKind::Leave | ChangeKind::DropStray) => "is no member any more",
            Some(
                ChangeKind::Found | ChangeKind::Join | ChangeKind::DropGhost | ChangeKind::Recover,
            )
            | None => "is a member",
        };
        self.state.say(self.view, &node.0, line);
        Ok(true)
    }

    /// The change was not made: its last order has ended, and etcd's members are as before.
    async fn release_only(&mut self, node: &NodeName) -> Result<bool, Problem> {
        let transaction = self.release("membership-release", node);
        self.state.commit(transaction).await?;
        let change = self.view.facts.change.as_ref();
        let line = match change.is_some_and(|it| it.kind == ChangeKind::Join) {
            true => "waits for its turn again",
            false => "is still a member",
        };
        let reason = self.reason(reason::released);
        let line = format!("{line}; the membership lock was released: {reason}");
        self.state.say(self.view, &node.0, &line);
        Ok(true)
    }

    async fn abandon(&mut self, node: &NodeName) -> Result<bool, Problem> {
        let mut record = ClusterRecord::clone(&self.view.record);
        record.dirty.insert(node.0.clone());
        let kind = self.view.facts.change.as_ref().map(|it| it.kind);
        let reason = self.reason(reason::undone);
        let failed = (kind == Some(ChangeKind::Join))
            .then(|| self.state.join_failed(self.view, node, &reason));
        let transaction = self
            .release("membership-abandon", node)
            .unchanged(Key::cluster(&record.name), self.view.stored)
            .put(Key::cluster(&record.name), &record);
        let transaction = super::history::record(&self.state.shared.store, transaction, failed);
        self.state.commit(transaction).await?;
        let line = match kind {
            Some(ChangeKind::Found) => "the cluster is formed from the start",
            Some(
                ChangeKind::Join
                | ChangeKind::DropGhost
                | ChangeKind::DropStray
                | ChangeKind::Leave
                | ChangeKind::Recover,
            )
            | None => "its join was given up; nothing of it is left in etcd",
        };
        let line = format!("{line}; the membership lock was released: {reason}");
        self.state.say(self.view, &node.0, &line);
        Ok(true)
    }

    fn release(&self, what: &str, node: &NodeName) -> Transaction {
        let cluster = &self.view.record.name;
        let transaction = Transaction::new()
            .unchanged(Key::cluster(cluster), self.view.stored)
            .delete(Key::slot(cluster))
            .audit(&self.ordered_by(), what, format!("{cluster}: {node}"));
        let change = self.view.facts.change.as_ref();
        let held = change.map_or(0, |it| self.view.now.since(it.since));
        match &self.view.operation {
            Some(operation) => {
                let mut operation = operation.clone();
                operation.membership_held_ms += held;
                operation.troubles = self.state.troubles.clone();
                transaction.put(Key::operation(&operation.id), &operation)
            }
            None => transaction,
        }
    }

    fn membership_order(&self, step: &MembershipStep) -> OrderRecord {
        let (on, subject) = step.nodes();
        let action = self.ground(|ground| ground.membership(step, self.view.facts.members()));
        self.record(step.kind(), on, subject, action)
    }

    pub async fn side(&mut self, step: &SideStep) -> Result<bool, Problem> {
        match step {
            SideStep::Prepare { from, .. } => {
                self.export(step, from, true);
                Ok(false)
            }
            SideStep::JoinWorker { via, .. } => {
                self.export(step, via, false);
                Ok(false)
            }
            SideStep::CreateAuthority { node } => {
                let mut record = ClusterRecord::clone(&self.view.record);
                if record.founder.is_some() {
                    record.dirty.extend(self.of_older_authorities(node));
                }
                let marks = self.view.facts.node(node).marks.known();
                record.founded = marks.is_some_and(|it| it.founded);
                let named = record.founder.get_or_insert_with(|| node.0.clone()).clone();
                if named != node.0 {
                    return Ok(false);
                }
                let transaction = Transaction::new()
                    .unchanged(Key::cluster(&record.name), self.view.stored)
                    .put(Key::cluster(&record.name), &record)
                    .audit(
                        &self.ordered_by(),
                        "found",
                        format!("{}: on {node}", record.name),
                    );
                match self.order(step) {
                    Some(order) => self.write_and_send(order, transaction).await,
                    None => Ok(false),
                }
            }
            SideStep::TaintNode { node, .. } => {
                let transaction = super::dead::taken_out(self.view, node);
                match self.order(step) {
                    Some(order) => self.write_and_send(order, transaction).await,
                    None => Ok(false),
                }
            }
            SideStep::Preflight { node } => {
                self.newcomers.push(node.clone());
                Ok(false)
            }
            SideStep::Install { .. }
            | SideStep::ConfigureBalancer { .. }
            | SideStep::Finish { .. }
            | SideStep::ApplyManifests { .. }
            | SideStep::UploadConfig { .. }
            | SideStep::ConfigureNode { .. }
            | SideStep::DeleteNode { .. }
            | SideStep::Reset { .. }
            | SideStep::SetNames { .. }
            | SideStep::Probe { .. }
            | SideStep::SetObjects { .. }
            | SideStep::SetCarriers { .. }
            | SideStep::RestartProxies { .. }
            | SideStep::Renew { .. }
            | SideStep::Drain { .. }
            | SideStep::HandOver { .. }
            | SideStep::StopServing { .. }
            | SideStep::UntaintNode { .. }
            | SideStep::StopNode { .. }
            | SideStep::StartNode { .. }
            | SideStep::CheckStorage { .. }
            | SideStep::Measure { .. }
            | SideStep::TakeDown { .. }
            | SideStep::ApproveServing { .. } => {
                let order = self.order(step);
                self.orders.extend(order.map(Arc::new));
                Ok(false)
            }
        }
    }

    /// Members that have, or may have, certificates of authorities that are lost: nobody of the new ones would talk to them. Who is away
    /// tells on its return.
    fn of_older_authorities(&self, founder: &NodeName) -> Vec<String> {
        let others = self.view.intent.members().map(|it| &it.name);
        others
            .filter(|it| *it != founder && !self.view.facts.is_clean(it))
            .map(|it| it.0.clone())
            .collect()
    }

    pub(super) fn order(&self, step: &SideStep) -> Option<OrderRecord> {
        let (on, subject) = step.nodes();
        let action = self.ground(|ground| ground.side(step))?;
        Some(self.record(step.kind(), on, subject, action))
    }

    pub fn record(
        &self,
        step: StepKind,
        on: &NodeName,
        subject: &NodeName,
        action: Action,
    ) -> OrderRecord {
        let order = self.ground(|ground| ground.order(&on.0, lower::timeout_seconds(step), action));
        OrderRecord {
            order,
            step,
            on: on.0.clone(),
            subject: subject.0.clone(),
            sent_ms: self.view.now.0,
        }
    }

    async fn write_and_send(
        &mut self,
        record: OrderRecord,
        transaction: Transaction,
    ) -> Result<bool, Problem> {
        self.state
            .write_and_send(self.view, &[Arc::new(record)], transaction)
            .await?;
        Ok(true)
    }

    pub fn ground<T>(&self, make: impl FnOnce(&Ground<'_>) -> T) -> T {
        let artifacts = &self.state.shared.artifacts;
        let agents = &self.view.agents;
        let choose = |spec: &crate::spec::Spec, node: &crate::spec::SpecNode| {
            let agent = agents.get(&node.config.name);
            let architecture = agent.map_or("", |it| it.architecture());
            artifacts.choose(&wants::needs(spec, node, architecture))
        };
        let ahead = |node: &str| {
            agents
                .get(node)
                .map_or(0, |agent| agent.clock_offset_ms.max(0))
        };
        make(&Ground {
            record: &self.view.record,
            intent: &self.view.intent,
            epoch: self.state.shared.epoch,
            clock_ahead_ms: &ahead,
            ids: &self.state.shared.ids,
            operation: self.view.operation.as_ref().map_or("", |o| o.id.as_str()),
            artifacts: &choose,
            facts: Some(&self.view.facts),
        })
    }

    fn ordered_by(&self) -> String {
        self.view
            .operation
            .as_ref()
            .map_or_else(|| "coordinator".to_owned(), |o| o.ordered_by.clone())
    }
}

impl ClusterLoop {
    /// Durable before they are sent: after a crash they are delivered again under the same ids.
    pub(super) async fn write_and_send(
        &mut self,
        view: &View,
        orders: &[Arc<OrderRecord>],
        transaction: Transaction,
    ) -> Result<(), Problem> {
        self.write_orders(view, orders, transaction).await?;
        for record in orders {
            self.send(&record.on, &record.order, Vec::new());
        }
        Ok(())
    }

    pub(super) async fn write_orders(
        &mut self,
        view: &View,
        orders: &[Arc<OrderRecord>],
        transaction: Transaction,
    ) -> Result<(), Problem> {
        let transaction = orders.iter().fold(transaction, |transaction, record| {
            transaction.put(Key::order(&self.cluster, &record.order.id), &**record)
        });
        let revision = self.written(transaction).await?;
        for record in orders {
            let id = record.order.id.clone();
            self.reader.orders.know(id, revision, Arc::clone(record));
            self.say(
                view,
                &record.subject,
                quorate_planner::progress::describe(record.step),
            );
        }
        Ok(())
    }

    pub(super) fn send(&mut self, node: &str, order: &Order, sealed: Vec<u8>) {
        if let Err(problem) = self.shared.deliver(node, order.clone(), sealed) {
            tracing::info!(%node, order = %order.id, "delivered later: {}", problem.what);
            self.owed.insert(node.to_owned());
        }
    }

    pub(super) async fn commit(&self, transaction: Transaction) -> Result<(), Problem> {
        self.written(transaction).await.map(|_| ())
    }

    async fn written(&self, transaction: Transaction) -> Result<Revision, Problem> {
        let written = self.shared.store.commit(transaction).await;
        written.map_err(stored)
    }
}
