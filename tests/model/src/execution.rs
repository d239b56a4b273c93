//! Runs an order on a node, step by step or all at once.

use crate::effects::require;
use crate::kubernetes::{Component, StaticPod};
use crate::node::{EtcdConfig, Start};
use crate::processes::Immediate;
use crate::{Condition, Execution, Model, Step, steps};
use quorate_proto::v1::{Code, JoinMaterial, Order, OrderResult, OrderStatus, Problem};

/// The agent gives up on a service that has failed to start more often than this.
const MAX_RESTARTS: u32 = 3;

impl<'a> Execution<'a> {
    pub fn new(node: &'a str, order: &'a Order, material: Option<JoinMaterial>) -> Self {
        let steps = order.action.as_ref().map(|it| steps::of(order, it));
        Execution {
            node,
            cluster: order.cluster.clone().unwrap_or_default(),
            material,
            exported: None,
            result: OrderResult::default(),
            first_problem: None,
            order,
            steps: steps.unwrap_or_default().into(),
        }
    }

    /// Takes these steps next if the condition holds.
    pub fn branch<X>(&mut self, model: &Model<X>, condition: Condition<'_>, steps: Vec<Step<'a>>) {
        if model.holds(self.node, condition) {
            let rest = std::mem::replace(&mut self.steps, steps.into());
            self.steps.extend(rest);
        }
    }

    /// Returns the order's result and the secret that goes with it. A status that is already set stays.
    pub fn finish(mut self, outcome: Result<(), Problem>) -> (OrderResult, Option<JoinMaterial>) {
        self.result.id.clone_from(&self.order.id);
        if self.result.status() == OrderStatus::Unspecified {
            self.result.set_status(match outcome {
                Ok(()) => OrderStatus::Succeeded,
                Err(_) => OrderStatus::Failed,
            });
        }
        self.result.problem = outcome.err();
        (self.result, self.exported)
    }

    /// A file of the secret that was delivered with the order.
    pub(crate) fn sealed(&self, name: &str) -> Option<&[u8]> {
        Some(self.material.as_ref()?.files.get(name)?)
    }

    pub(crate) fn unknown_node(&self) -> Problem {
        Problem::new(Code::NotFoundNode, "the model has no such node").at(self.node)
    }
}

impl<'a> Iterator for Execution<'a> {
    type Item = Step<'a>;

    fn next(&mut self) -> Option<Step<'a>> {
        self.steps.pop_front()
    }
}

impl<X> Model<X> {
    /// Runs a whole order in no time. An order that would have to wait fails.
    pub fn execute(
        &mut self,
        name: &str,
        order: &Order,
        material: Option<JoinMaterial>,
    ) -> (OrderResult, Option<JoinMaterial>) {
        let mut run = Execution::new(name, order, material);
        let mut outcome = require(order.action.is_some(), "order-malformed", "no action");
        // Evicted pods also start in no time.
        if matches!(&order.action, Some(quorate_proto::v1::order::Action::DrainNode(drain)) if drain.ready_seconds > 0)
        {
            self.kubernetes.evicted.clear();
        }
        self.settle_now();
        while outcome.is_ok()
            && let Some(step) = run.next()
        {
            outcome = self.take(&mut run, step);
        }
        if let Some(node) = self.nodes.get_mut(name) {
            node.volumes.end_order(&order.id);
        }
        self.settle_now();
        self.audit_volumes();
        run.finish(outcome)
    }

    /// Takes one step in no time.
    pub(crate) fn take<'a>(
        &mut self,
        run: &mut Execution<'a>,
        step: Step<'a>,
    ) -> Result<(), Problem> {
        match step {
            Step::Work(..) | Step::CheckStorage(_) => {}
            Step::Apply(effect) => self.apply(run, effect, &mut Immediate)?,
            Step::Settle => self.settle_now(),
            Step::Await(condition) => {
                let what = format!("timed out waiting for {condition:?}");
                require(self.holds(run.node, condition), "order-timeout", &what)?;
            }
            Step::If(condition, steps) => run.branch(self, condition, steps),
            Step::CheckDataDirectory(start) => self.check_data_directory(run, start)?,
            Step::ChangeMembership(it) => run.result.member_id = self.change(run.node, it)?,
        }
        Ok(())
    }

    fn holds(&self, name: &str, condition: Condition<'_>) -> bool {
        self.nodes.get(name).is_some_and(|node| match condition {
            Condition::EtcdRuns(_) => node.etcd.runs(),
            Condition::EtcdServes => self.read(name).is_ok(),
            Condition::IsMember(id) => self.process(node).is_some_and(|it| it.member == id),
            Condition::LacksCa => !node.has_ca,
            Condition::RecoveryIsNew(id) => node.etcd.recovery != id,
            Condition::MayRestartEtcd => self.may_restart(name),
            Condition::ApiReady => self.api_ready(name),
            Condition::OtherMinorEtcd(version) => {
                is_other_minor(node.kubeadm.static_pods.get(&StaticPod::Etcd), version)
            }
            Condition::OtherMinorKubelet(version) => {
                is_other_minor(node.kubeadm.kubelet.as_ref(), version)
            }
            Condition::CrashesWith(documents) => {
                (node.crashes_with).is_some_and(|text| documents.iter().any(|it| it.contains(text)))
            }
            Condition::PodsCanEnd(target) => self.nodes.get(target).is_none_or(|it| {
                (!it.kubeadm.runs_pods && it.volumes.mounts.is_empty()) || self.reaches_api(it)
            }),
            Condition::ClaimIsUnused(item) => self.kubernetes.storage.is_stopped(item),
            Condition::AwaitsEvicted(seconds) => seconds > 0 && !self.kubernetes.evicted.is_empty(),
            Condition::DrillIsNew(id) => node.drill != id,
        })
    }

    /// Returns whether a [`Step::Await`] is over, or a problem if etcd keeps failing to start.
    pub fn poll(&self, name: &str, condition: Condition<'_>) -> Result<bool, Problem> {
        let holds = self.holds(name, condition);
        let restarts = self.nodes.get(name).map_or(0, |it| it.etcd.restarts);
        let may_start = holds || restarts <= MAX_RESTARTS;
        require(may_start, "etcd-does-not-start", "etcd.service has failed").map(|()| holds)
    }

    /// Keeps the data of this member, discards that of an earlier join of the same cluster, and refuses all other data.
    fn check_data_directory(&mut self, run: &Execution<'_>, start: Start) -> Result<(), Problem> {
        let node = self.nodes.get_mut(run.node);
        let etcd = &mut node.ok_or_else(|| run.unknown_node())?.etcd;
        let ours = |it: &EtcdConfig| (it.cluster == run.cluster.id).then_some(it.start);
        match (etcd.config.as_ref().and_then(ours), start) {
            (owner, _) if etcd.data.is_none() || owner == Some(start) => {}
            (Some(Start::Join(_)), Start::Join(_)) => etcd.discard_data(),
            _ => {
                let what = "the data directory belongs to another member";
                return Err(Problem::new(Code::EtcdDataInTheWay, what));
            }
        }
        Ok(())
    }
}

fn is_other_minor(component: Option<&Component>, version: &str) -> bool {
    component.is_some_and(|it| it.version.split('.').nth(1) != version.split('.').nth(1))
}
