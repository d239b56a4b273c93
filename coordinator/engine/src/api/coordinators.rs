//! What the engine does for several coordinators. Their etcd is a cluster like any other, which only the coordinator itself changes.

pub use crate::execute::own_packages::START;

use super::Engine;
use crate::agents::AgentState;
use crate::execute::own_packages::{self, ORDER_SECONDS};
use crate::execute::query;
use crate::observe::Observation;
use crate::operations::key_holders::check_artifacts;
use crate::operations::{admission, coordinators};
use crate::reconcile::cluster;
use crate::shared::CoordinatorsStatus;
use crate::shared::machines::{Failure, Leader, Machines};
use prost::Message;
use quorate_planner::coordinators::{CoordinatorFacts, CoordinatorStep, Release, Request};
use quorate_planner::health;
use quorate_proto::coordinators::{CLUSTER, PACKAGE};
use quorate_proto::ports::EtcdPorts;
use quorate_proto::sync::lock;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::OperationKind;
use quorate_state::records::COORDINATOR;
use quorate_store::Transaction;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

const POLL: std::time::Duration = std::time::Duration::from_millis(200);

#[derive(Clone, Debug, Default)]
pub struct EtcdCluster {
    /// Whether each of its nodes is known to have joined.
    pub nodes: BTreeMap<String, bool>,
    /// The nodes whose members are healthy voters.
    pub healthy: Vec<String>,
    pub voters: usize,
    pub is_busy: bool,
}

/// The engine operates the coordinators' machines until this is dropped.
#[must_use]
pub struct Operating<'a>(&'a Leader);

impl Drop for Operating<'_> {
    fn drop(&mut self) {
        *lock(&self.0.machines) = None;
    }
}

impl Engine {
    pub fn operate(&self, machines: Arc<dyn Machines>) -> Operating<'_> {
        *lock(&self.shared.leader.machines) = Some(machines);
        cluster::start(&self.shared, CLUSTER);
        Operating(&self.shared.leader)
    }

    /// Commits the transaction, and returns the ID of the operation that carries the request out.
    pub async fn begin_for_coordinators(
        &self,
        caller: &str,
        kind: OperationKind,
        request: Request,
        transaction: Transaction,
    ) -> Result<String, Problem> {
        let _turn = self.shared.leader.turn.lock().await;
        let id = coordinators::begin(&self.shared, caller, kind, request, transaction).await?;
        self.retry_for_coordinators();
        Ok(id)
    }

    pub fn retry_for_coordinators(&self) {
        lock(&self.shared.leader.failures).clear();
        self.shared.wake(CLUSTER);
    }

    /// Adds the running operation on the coordinators to the facts.
    pub fn with_operation(&self, mut facts: CoordinatorFacts) -> Result<CoordinatorFacts, Problem> {
        coordinators::observe(&self.shared, &mut facts)?;
        Ok(facts)
    }

    pub fn failure_of(&self, step: &CoordinatorStep) -> Option<Failure> {
        self.shared.leader.failure(step)
    }

    pub fn agent(&self, name: &str) -> Option<AgentState> {
        self.shared.agents.get(name)
    }

    pub fn report_coordinators(&self, status: CoordinatorsStatus) {
        let earlier = std::mem::replace(&mut *lock(&self.shared.coordinators), status.clone());
        if earlier != status {
            self.statuses.clear();
        }
    }

    /// Runs an order that belongs to the machine and not to its cluster. Another machine that has taken its name does not get it.
    pub async fn order_machine(
        &self,
        node: &str,
        node_id: &str,
        action: Action,
        files: BTreeMap<String, Vec<u8>>,
    ) -> Result<(), Problem> {
        if self.agent(node).is_none_or(|it| it.node_id != node_id) {
            return Err(
                Problem::new(Code::MissingNode, "the machine is no longer enrolled").at(node),
            );
        }
        if let Action::PrepareCoordinator(order) = &action
            && self.shared.cluster_of(node).is_none()
        {
            check_artifacts(node, order.package.iter().chain(&order.etcd))?;
        }
        let order = self.shared.order(ORDER_SECONDS, action);
        let sealed = JoinMaterial {
            files,
            ..JoinMaterial::default()
        }
        .encode_to_vec();
        let done = self.shared.query_with_secrets(node, order, sealed).await?;
        query::succeeded(done.result.unwrap_or_default()).map(drop)
    }

    /// Runs an order that belongs to no cluster and may take long. It fails soon after the machine has gone.
    pub async fn order_lasting(
        &self,
        node: &str,
        seconds: u32,
        action: Action,
    ) -> Result<OrderResult, Problem> {
        query::lasting(&self.shared, node, self.shared.order(seconds, action)).await
    }

    /// Whether [`Engine::upgrade_coordinator`] could order the installation now.
    pub fn check_upgrade(&self, node: &str, release: &Release) -> Result<(), Problem> {
        own_packages::order(&self.shared, node, PACKAGE, release).map(drop)
    }

    pub async fn upgrade_coordinator(&self, node: &str, release: &Release) -> Result<(), Problem> {
        own_packages::install(&self.shared, node, PACKAGE, release).await
    }

    pub fn etcd_cluster(&self) -> Result<Option<EtcdCluster>, Problem> {
        let Some(record) = self.shared.cluster(CLUSTER)? else {
            return Ok(None);
        };
        let Observation { desired, facts, .. } = Observation::of(&self.shared, &record)?;
        let nodes = desired
            .nodes
            .iter()
            .map(|it| (it.name.0.clone(), health::joined(&facts, it)));
        let members = facts.member_list().into_iter().flatten();
        Ok(Some(EtcdCluster {
            nodes: nodes.collect(),
            healthy: members
                .filter(|it| it.is_healthy() && !it.learner)
                .filter_map(|it| it.name.clone())
                .collect(),
            voters: facts.voters(),
            is_busy: record.operation.is_some(),
        }))
    }

    /// `nodes` has the name and the address of each member. These three calls return when the operation has ended.
    pub async fn apply_etcd_cluster(&self, nodes: &[(String, String)]) -> Result<(), Problem> {
        let nodes =
            Vec::from_iter(nodes.iter().map(
                |(name, address)| json!({"name": name, "address": address, "roles": ["etcd"]}),
            ));
        let endpoint = format!("localhost:{}", EtcdPorts::COORDINATORS.client);
        let file =
            json!({"name": CLUSTER, "distribution": "etcd", "endpoint": endpoint, "nodes": nodes})
                .to_string();
        let request = ApplyRequest {
            plan: Some(PlanRequest {
                file,
                ..PlanRequest::default()
            }),
            expected_revision: self.shared.cluster(CLUSTER)?.map_or(0, |it| it.revision),
        };
        self.finished(self.apply(COORDINATOR, request).await?).await
    }

    /// Cancels a join first, which may be waiting for this very node.
    pub async fn remove_etcd_member(&self, node: &str) -> Result<(), Problem> {
        let record = self.shared.cluster_entry(CLUSTER)?.value;
        if let Some(id) = record
            .operation
            .clone()
            .filter(|_| record.active.current().is_none())
        {
            self.cancel_operation(COORDINATOR, CancelOperationRequest { id: id.clone() })
                .await?;
            let _cancelled = self.finished(admission::running(id)).await;
        }
        let is_lost = || self.agent(node).is_none_or(|agent| !agent.connected);
        let request = |dead| RemovalRequest {
            node: node.to_owned(),
            dead,
            ..RemovalRequest::default()
        };
        let dead = is_lost();
        let mut started = self.remove_node(COORDINATOR, request(dead)).await?;
        // A session outlasts its machine by up to half a minute, and the removal would then wait until its deadline.
        while !dead
            && self
                .shared
                .operation(&started.operation)?
                .is_some_and(|removal| removal.finished_ms == 0)
        {
            if is_lost()
                && let Ok(resumed) = self.remove_node(COORDINATOR, request(true)).await
            {
                started = resumed;
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        self.finished(started).await
    }

    pub async fn forget_etcd_cluster(&self) -> Result<(), Problem> {
        let request = PowerRequest {
            forget: CLUSTER.to_owned(),
            ..PowerRequest::default()
        };
        self.finished(self.set_power(COORDINATOR, request).await?)
            .await
    }

    /// Every operation has a progress deadline, which bounds the wait.
    async fn finished(&self, started: ApplyResponse) -> Result<(), Problem> {
        loop {
            match self.shared.operation(&started.operation)? {
                Some(it) if it.finished_ms == 0 => tokio::time::sleep(POLL).await,
                ended => return ended.and_then(|it| it.problem).map_or(Ok(()), Err),
            }
        }
    }
}
