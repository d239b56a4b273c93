//! Runs the model's steps of an order in virtual time. The agent or the host can die between any two of them.

use super::checks::{RunningChange, membership_subject};
use super::state::World;
use super::{membership, storage};
use quorate_agent::etcd::standalone::data::Decision;
use quorate_agent::etcd::standalone::{data, environment};
use quorate_model::node::Start;
use quorate_model::{Condition, Effect, Execution, Step};
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

pub const POLL_MS: u64 = 100;

/// The process that runs an order. It dies with the host, and also with the agent if `incarnation` is set.
pub struct Worker {
    pub world: Arc<World>,
    pub name: String,
    pub boot: u64,
    pub incarnation: Option<u64>,
}

/// Why an order ends early.
pub enum Abort {
    Died,
    Failed(Problem),
    Refused(Problem),
}

impl From<Problem> for Abort {
    fn from(problem: Problem) -> Self {
        Abort::Failed(problem)
    }
}

/// Registers a membership change with the checks for as long as it runs.
struct ChangeGuard<'a>(&'a World, u64);

impl<'a> ChangeGuard<'a> {
    fn new(worker: &'a Worker, order: &Order) -> Option<Self> {
        let change = RunningChange {
            node: worker.name.clone(),
            coordinator: order.epoch >> EPOCH_RESTORE_SHIFT,
            subject: membership_subject(order.action.as_ref()?)?,
        };
        let mut state = worker.world.lock();
        let number = state.model.next_id();
        state.checks.change_began(number, change);
        Some(ChangeGuard(&worker.world, number))
    }
}

impl Drop for ChangeGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().checks.change_ended(self.1);
    }
}

impl Worker {
    /// Returns the result and its secret, or `None` if the worker has died.
    pub async fn run(
        &self,
        order: &Order,
        material: Option<JoinMaterial>,
    ) -> Option<(OrderResult, Option<JoinMaterial>)> {
        let began = self.world.now_ms();
        let _guard = ChangeGuard::new(self, order);
        let mut run = Execution::new(&self.name, order, material);
        let limit = Duration::from_secs(order.timeout_seconds.max(1).into());
        let outcome = match tokio::time::timeout(limit, self.take_steps(order, &mut run)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(Abort::Failed(problem))) => Err(problem),
            Ok(Err(Abort::Refused(problem))) => {
                run.result.set_status(OrderStatus::Refused);
                Err(problem)
            }
            Err(_) if self.is_alive() => Err(Problem::new(
                "order-timeout",
                "the order did not finish in time",
            )),
            Ok(Err(Abort::Died)) | Err(_) => return None,
        };
        run.result.duration_ms = self.world.now_ms() - began;
        Some(run.finish(outcome))
    }

    /// Takes a random time, during which a fault may kill the worker.
    pub async fn work(&self, low_ms: u64, high_ms: u64) -> Result<(), Abort> {
        self.world.sleep(low_ms, high_ms).await;
        if self.is_alive() {
            self.world.step(&self.name).await;
        }
        self.is_alive().then_some(()).ok_or(Abort::Died)
    }

    pub fn is_alive(&self) -> bool {
        self.world.machine(&self.name, |machine| {
            let same_agent = self.incarnation.is_none_or(|it| it == machine.incarnation);
            machine.alive && machine.boot == self.boot && same_agent
        })
    }

    async fn take_steps<'a>(&self, order: &Order, run: &mut Execution<'a>) -> Result<(), Abort> {
        let action = order.action.as_ref();
        let action = action.ok_or_else(|| Problem::new("order-malformed", "no action"))?;
        self.work(5, 60).await?;
        let rate = self.world.lock().failures_per_mille;
        if self.world.lock().fault_occurs(rate) {
            self.world.fault("order fails", action.kind());
            return Err(Problem::new("tool-failed", "a tool had a bad day").into());
        }
        if let Action::Reset(_) = action {
            let state = &mut *self.world.lock();
            let voter = state.model.voter_on(&state.model.nodes[&self.name]);
            state.checks.reset(&self.name, voter.is_some());
        }
        while let Some(step) = run.next() {
            match step {
                Step::Work(low_ms, high_ms) => self.work(low_ms, high_ms).await?,
                Step::Apply(effect) => self.apply(action, run, effect)?,
                Step::Settle => self.world.settle(),
                Step::Await(condition) => self.wait_for(order, condition).await?,
                Step::If(condition, steps) => {
                    run.branch(&self.world.lock().model, condition, steps)
                }
                Step::CheckDataDirectory(start) => self.check_data_directory(order, start)?,
                Step::ChangeMembership(change) => {
                    membership::change(self, order, change, &mut run.result).await?;
                }
                Step::CheckStorage(it) => storage::check(self, it).await?,
            }
        }
        Ok(())
    }

    fn apply(
        &self,
        action: &Action,
        run: &mut Execution<'_>,
        effect: Effect<'_>,
    ) -> Result<(), Problem> {
        let state = &mut *self.world.lock();
        let keeps_serving = matches!(action, Action::StopServing(it) if !it.for_good)
            || matches!(action, Action::UpdateControlPlane(_));
        if let Effect::StopEtcd = effect
            && keeps_serving
            && let Some(process) = state.model.nodes[&self.name].etcd.process
        {
            let voters = state.voters();
            state.checks.stop(process.member, &voters);
        }
        if let Effect::EnableEtcd = effect
            && let Some(machine) = state.model.nodes.get_mut(&self.name)
        {
            machine.excuse(state.model.now_ms);
        }
        state.model.apply(run, effect, &mut state.random)?;
        state.check_events();
        Ok(())
    }

    async fn wait_for(&self, order: &Order, condition: Condition<'_>) -> Result<(), Abort> {
        if let Condition::EtcdRuns(start) = condition {
            self.record_start(order, start);
        }
        loop {
            self.work(POLL_MS, POLL_MS).await?;
            self.world.settle();
            if self.world.lock().model.poll(&self.name, condition)? {
                return Ok(());
            }
        }
    }

    /// Tells the checks which member this order has started.
    fn record_start(&self, order: &Order, start: Start) {
        let mut state = self.world.lock();
        let Some(data) = state.model.nodes[&self.name].etcd.data else {
            return;
        };
        // etcd takes its ID from the member list. An order that runs again after its learner was replaced starts the new one.
        let is_ordered = start == Start::New || start == Start::Join(data.member);
        let cluster = state.model.cluster(data.cluster);
        if is_ordered && !cluster.is_some_and(|it| it.removed.contains(&data.member)) {
            state.checks.effect(&order.id, format!("{data:?}"));
        }
    }

    /// Uses the real agent's decision in place of the model's.
    fn check_data_directory(&self, order: &Order, start: Start) -> Result<(), Problem> {
        let real = |start| match start {
            Start::New => environment::StartMode::New,
            Start::Join(id) => environment::StartMode::Join(id),
        };
        let decision = {
            let etcd = &self.world.lock().model.nodes[&self.name].etcd;
            let owner = etcd.config.as_ref().map(|it| environment::Identity {
                cluster: it.cluster.clone(),
                member: real(it.start).identity(),
            });
            let cluster = order.cluster.as_ref().map_or("", |it| &it.id);
            data::decide(etcd.data.is_some(), owner.as_ref(), cluster, real(start))
        };
        match decision {
            Decision::Use => {}
            Decision::Discard => (self.world).change(&self.name, |it, _| it.etcd.discard_data()),
            Decision::Refuse(why) => return Err(Problem::new("etcd-data-in-the-way", why)),
        }
        Ok(())
    }
}
