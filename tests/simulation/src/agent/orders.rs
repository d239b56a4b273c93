//! Runs the model's steps of an order in virtual time. The agent or the host can die between any two of them.

mod charts;
mod membership;

use crate::checks::{RunningChange, decided_ms, is_overdue, membership_subject};
use crate::host::Machine;
use crate::site::Site;
use crate::storage::Answer;
use crate::{State, World};
use quorate_agent::etcd::standalone::data::Decision;
use quorate_agent::etcd::standalone::{data, environment};
use quorate_model::keys::KeyEffect;
use quorate_model::node::Start;
use quorate_model::volumes::DiskEffect;
use quorate_model::{Condition, Effect, Execution, Step};
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

pub const POLL_MS: u64 = 100;
/// A measurement waits this many seconds for its part to go down.
const MEASURE_POLLS: u32 = 40;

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
        let withheld = material
            .as_ref()
            .and_then(|material| material.withheld.clone());
        let mut run = Execution::new(&self.name, order, material);
        let limit = Duration::from_secs(order.timeout_seconds.max(1).into());
        let steps = self.take_steps(order, withheld.unwrap_or_default(), &mut run);
        let outcome = match tokio::time::timeout(limit, steps).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(Abort::Failed(problem))) => Err(problem),
            Ok(Err(Abort::Refused(problem))) => {
                run.result.set_status(OrderStatus::Refused);
                Err(problem)
            }
            Err(_) if self.is_alive() => Err(Problem::new(
                Code::OrderTimeout,
                "the order did not finish in time",
            )),
            Ok(Err(Abort::Died)) | Err(_) => return None,
        };
        (self.world).machine(&self.name, |it| it.volumes.end_order(&order.id));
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

    async fn take_steps<'a>(
        &self,
        order: &Order,
        withheld: Withheld,
        run: &mut Execution<'a>,
    ) -> Result<(), Abort> {
        let action = order.action.as_ref();
        let action = action.ok_or_else(|| Problem::new(Code::OrderMalformed, "no action"))?;
        self.work(5, 60).await?;
        let rate = self.world.lock().failures_per_mille;
        if self.world.lock().fault_occurs(rate) {
            self.world.fault("order fails", action.kind());
            return Err(Problem::new(Code::ToolFailed, "a tool had a bad day").into());
        }
        if let Action::Reset(_) | Action::DiscardMember(_) = action {
            let state = &mut *self.world.lock();
            let voter = state.model.voter_on(&state.model.nodes[&self.name]);
            state.checks.reset(&self.name, voter.is_some());
        }
        let copies_fail = self.world.lock().application.ways_back.copies_fail;
        if copies_fail && matches!(action, Action::CopyVolumes(_)) {
            self.world.fault("a copy fails", &self.name);
            return Err(Problem::new(Code::ToolFailed, "the disk is full").into());
        }
        if quorate_proto::frozen::is_installation(order) {
            self.work(1_000, 5_000).await?;
            finish_upgrade(&self.world, &self.name);
            return self.work(100, 1_000).await;
        }
        if let Action::CopyVolumes(_) = action {
            self.world.lock().application.note_copy();
        }
        if let Action::Measure(_) = action {
            self.measure(order).await?;
        }
        if let Action::ApplyManifests(addons) = action
            && addons.put_back.is_none()
            && !withheld.manifests.is_empty()
        {
            let addons = ApplyManifests {
                manifests: withheld.manifests,
                ..addons.clone()
            };
            return Box::pin(charts::apply(self, order, &addons)).await;
        }
        if let Action::InterruptJobs(jobs) = action {
            return charts::interrupt_jobs(self, order, jobs).await;
        }
        while let Some(step) = run.next() {
            match step {
                // API calls can be slow when machines are lost.
                Step::Work(..)
                    if matches!(action, Action::TaintNode(_))
                        && self.world.lock().fault_occurs(300) =>
                {
                    self.work(2_000, 10_000).await?;
                }
                Step::Work(low_ms, high_ms) => self.work(low_ms, high_ms).await?,
                Step::Apply(effect) => self.apply(order, action, run, effect)?,
                Step::Settle => self.world.settle(),
                Step::Await(condition) => self.wait_for(order, condition).await?,
                Step::If(condition, steps) => {
                    run.branch(&self.world.lock().model, condition, steps)
                }
                Step::CheckDataDirectory(start) => self.check_data_directory(order, start)?,
                Step::ChangeMembership(change) => {
                    membership::change(self, order, change, &mut run.result).await?;
                }
                Step::CheckStorage(it) => check_storage(self, it).await?,
            }
        }
        Ok(())
    }

    /// Reports progress while a drill is under way, and ends soon after a node has been taken down.
    async fn measure(&self, order: &Order) -> Result<(), Abort> {
        let drills = || {
            Vec::from_iter(
                self.world
                    .lock()
                    .model
                    .nodes
                    .values()
                    .map(|it| it.drill.clone()),
            )
        };
        let before = drills();
        for _ in 0..MEASURE_POLLS {
            let progress = OrderProgress {
                id: order.id.clone(),
                ..OrderProgress::default()
            };
            self.world
                .machine(&self.name, |it| it.outbox.progress(progress));
            self.work(1_000, 1_000).await?;
            if drills() != before {
                return Ok(());
            }
        }
        Err(Problem::new(Code::DrillNothing, "no part went down").into())
    }

    fn apply(
        &self,
        order: &Order,
        action: &Action,
        run: &mut Execution<'_>,
        effect: Effect<'_>,
    ) -> Result<(), Problem> {
        let is_relayed = self.world.active_site().is_some_and(Site::is_up);
        if matches!(effect, Effect::Disk(DiskEffect::EndDownload(_))) && !is_relayed {
            return Err(Problem::new(Code::VolumeDamaged, "the coordinator is down"));
        }
        let state = &mut *self.world.lock();
        if let Effect::Reboot(boot_id) = effect
            && state.model.nodes[&self.name].boots.to_string() != boot_id
        {
            return Ok(());
        }
        state.check_effect(&self.name, order, action, effect);
        if let Effect::Reboot(_) = effect
            && let Some(machine) = state.model.nodes.get_mut(&self.name)
        {
            machine.kubeadm.run_kubelet(false);
            tokio::spawn(reboot(
                Arc::clone(&self.world),
                self.name.clone(),
                self.boot,
            ));
            return Ok(());
        }
        if let Effect::EnableEtcd = effect
            && let Some(machine) = state.model.nodes.get_mut(&self.name)
        {
            machine.excuse(state.model.now_ms);
        }
        state.model.apply(run, effect, &mut state.random)?;
        state.model.audit_volumes();
        state.check_events();
        if let Effect::Keys(effect) = effect
            && !matches!(effect, KeyEffect::Receive)
        {
            let left_out = self.world.left_out();
            let takes_part = |it: &Machine| !it.gone && (it.has_ca || !left_out.contains(&it.name));
            if let Some(refusal) = state.model.refused_key(takes_part) {
                state.checks.violated(refusal);
            }
        }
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
            Decision::Refuse(why) => return Err(Problem::new(Code::EtcdDataInTheWay, why)),
        }
        Ok(())
    }
}

/// An order only schedules the reboot, so that it has the time to report its result.
async fn reboot(world: Arc<World>, name: String, boot: u64) {
    world.sleep(2_000, 2_000).await;
    if world.machine(&name, |it| it.boot == boot) {
        world.power_off(&name);
        world.sleep(2_000, 12_000).await;
        world.power_on(&name);
        super::start(&world, &name);
    }
}

impl State {
    /// Tells the checks what an effect is about to take down. A shutdown and a recovery are meant to stop everything.
    fn check_effect(&mut self, name: &str, order: &Order, action: &Action, effect: Effect<'_>) {
        if let Action::StopNode(_)
        | Action::RecoverMember(_)
        | Action::StopServing(StopServing { for_good: true, .. }) = action
        {
            return;
        }
        // The agent does not count the voters again before a reboot or a drill.
        let is_unchecked = matches!(
            effect,
            Effect::Reboot(_) | Effect::RunPart(DrillPart::Node | DrillPart::ControlPlane, false)
        );
        if is_unchecked
            || matches!(
                effect,
                Effect::MoveManifestsAside(_) | Effect::RunKubelet(false) | Effect::RemoveServices
            )
        {
            let servers = self.api_servers();
            self.checks.api_server_stops(order, name, &servers);
        }
        if (is_unchecked || matches!(effect, Effect::StopEtcd))
            && let Some(process) = self.model.nodes[name].etcd.process
        {
            let age_ms = if is_unchecked {
                self.model.now_ms - decided_ms(order)
            } else {
                0
            };
            let voters = Vec::from_iter(self.voters().iter().map(|it| it.earlier(age_ms)));
            let has_quorum = voters.iter().filter(|it| it.up).count() > voters.len() / 2;
            // Fewer than three voters cannot be updated without downtime.
            if has_quorum && (voters.len() >= 3 || matches!(action, Action::StopServing(_))) {
                self.checks.stop(process.member, &voters);
            }
        }
        if let Effect::ConfigureBalancer(new) | Effect::ConfigureLocalProxy(new) = effect
            && !new.frontends.is_empty()
            && !is_overdue(order, self.model.now_ms)
        {
            let servers = self.api_servers();
            let machine = &self.model.nodes[name];
            let is_proxy = matches!(effect, Effect::ConfigureLocalProxy(_));
            let old = if is_proxy {
                &machine.local_proxy
            } else {
                &machine.balancer
            };
            let before = Vec::from_iter(
                old.iter()
                    .flat_map(|it| &it.backends)
                    .map(|it| it.name.as_str()),
            );
            let after = Vec::from_iter(
                new.frontends
                    .iter()
                    .flat_map(|it| &it.backends)
                    .map(|it| it.name.as_str()),
            );
            self.checks
                .backends_change(order, &before, &after, &servers);
        }
    }
}

/// Runs the operator's check command on a member.
async fn check_storage(worker: &Worker, order: &CheckStorage) -> Result<(), Abort> {
    worker.work(5, 300).await?;
    let world = &worker.world;
    if world.lock().storage == Answer::Silence {
        let timeout_ms = u64::from(order.within_seconds) * 1_000;
        worker.work(timeout_ms, timeout_ms).await?;
        return Err(Problem::new(Code::ToolTimeout, "no answer in time").into());
    }
    let mut state = world.lock();
    let yes = state.storage == Answer::Yes;
    (state.checks).storage_answered(&order.node, world.now_ms(), yes);
    match yes {
        true => Ok(()),
        false => {
            Err(Problem::new(Code::StorageUnhealthy, "data would be on too few machines").into())
        }
    }
}

/// The package's script restarts the agent, while the order goes on in its unit.
fn finish_upgrade(world: &Arc<World>, name: &str) {
    world.trace(&format!("the agent of {name} is upgraded"));
    world.machine(name, |machine| {
        machine.is_outdated = false;
        machine.kill_agent();
    });
    super::start(world, name);
}
