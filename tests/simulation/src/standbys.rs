//! Operations on the coordinators: the real engine, planner and store, on a model of their machines in which a change of etcd is one step.

mod upkeep;

use super::coordinator::NoArtifacts;
use super::random::Random;
use quorate_engine::Engine;
use quorate_engine::agents::{AgentEvent, AgentState, Agents};
use quorate_engine::shared::Shared;
use quorate_engine::shared::machines::Machines;
use quorate_planner::coordinators::{
    CoordinatorDecision, CoordinatorFacts, CoordinatorStep, Machine, Request, Stage, next,
};
use quorate_proto::v1::{CancelOperationRequest, Code, CoordinatorMessage, Problem};
use quorate_state::{OperationKind, OperationRecord, OperationState};
use quorate_store::{Kind, SimulatedDisk, Store, Transaction};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const ADMIN: &str = "admin/root";
const LEADERS: u64 = 8;
const TWO_STORES: &str = "a standby runs while the store is on the leader's disk";
const LEFT_IN_ETCD: &str = "a former coordinator is still a member of their etcd";

type Planner = fn(&CoordinatorFacts) -> CoordinatorDecision;

struct Site(Mutex<Model>, Planner);

struct Model {
    facts: CoordinatorFacts,
    upkeep: upkeep::Upkeep,
    /// The machine that cannot be reached, unless it leads.
    lost: String,
    random: Random,
    failures_per_mille: u64,
    violations: BTreeSet<&'static str>,
}

impl Model {
    fn observe(&self) -> CoordinatorFacts {
        let mut facts = self.facts.clone();
        for machine in facts.members.iter_mut().chain(&mut facts.departed) {
            machine.connected =
                machine.enrolled && (machine.node != self.lost || machine.node == facts.own);
            machine.etcd_agent_reports = machine.connected && machine.etcd_agent_enrolled;
            machine.votes =
                facts.etcd.is_none() || (machine.connected && machine.in_etcd.is_some());
            machine.lacks_artifacts =
                (machine.connected && machine.stage == Stage::Running).then_some(0);
        }
        self.upkeep.observe(&mut facts);
        facts
    }

    fn elect(&mut self) {
        let seen = self.observe();
        if let Some(standby) = seen.members.iter().find(|member| seen.is_ready(member)) {
            self.facts.own.clone_from(&standby.node);
        }
    }

    fn apply(&mut self, step: &CoordinatorStep) {
        let facts = &mut self.facts;
        let mut absent = Machine::default();
        let is_named = |machine: &Machine| Some(machine.node.as_str()) == step.node();
        let member = facts
            .members
            .iter_mut()
            .find(|member| is_named(member))
            .unwrap_or(&mut absent);
        match step {
            CoordinatorStep::Prepare(_) | CoordinatorStep::Start(_)
                if member.stage == Stage::Leaving => {}
            CoordinatorStep::Prepare(_) => {
                (member.stage, member.etcd_agent_enrolled) = (Stage::Prepared, !facts.is_external)
            }
            CoordinatorStep::Start(_) => (member.stage, member.has_user) = (Stage::Running, true),
            CoordinatorStep::Expel(_) => member.stage = Stage::Leaving,
            CoordinatorStep::RemoveFromEtcd(_) => member.in_etcd = None,
            CoordinatorStep::FormEtcd => {
                facts.etcd = Some(Default::default());
                for joiner in &mut facts.members {
                    joiner.in_etcd = joiner.etcd_agent_enrolled.then_some(true);
                }
            }
            CoordinatorStep::MoveToEtcd | CoordinatorStep::MoveToDisk => {
                facts.is_shared = *step == CoordinatorStep::MoveToEtcd
            }
            CoordinatorStep::Resign | CoordinatorStep::HandOver => self.elect(),
            CoordinatorStep::ShareKey
            | CoordinatorStep::ReplaceKey
            | CoordinatorStep::RenewContext(_)
            | CoordinatorStep::Upgrade(_) => self.keep_up(step),
            // The engine runs these itself.
            CoordinatorStep::UpgradeAgent { .. } | CoordinatorStep::AwaitAgent(_) => {}
            CoordinatorStep::Depart(_) => {
                self.violations.extend(member.in_etcd.map(|_| LEFT_IN_ETCD));
                facts
                    .departed
                    .extend(facts.members.extract_if(.., |member| is_named(member)));
            }
            CoordinatorStep::Dissolve => facts.departed.append(&mut facts.members),
            CoordinatorStep::ForgetEtcd => facts.etcd = None,
            CoordinatorStep::Revoke(_) => {
                for former in facts.departed.iter_mut().filter(|former| is_named(former)) {
                    (former.has_user, former.etcd_agent_enrolled) = (false, false);
                }
            }
            CoordinatorStep::CleanUp(_) => facts.departed.retain(|former| !is_named(former)),
        }
        let has_started = |member: &Machine| member.has_user && member.node != self.facts.own;
        if !self.facts.is_shared && self.facts.members.iter().any(has_started) {
            self.violations.insert(TWO_STORES);
        }
    }

    /// Adds, removes, revokes or loses a machine. Returns whether an operation is stored with that, which a revocation does not do.
    fn disturb(&mut self) -> bool {
        let node = format!("n{}", self.random.between(1, 4));
        let facts = &mut self.facts;
        let may_add = facts
            .members
            .iter()
            .all(|member| member.stage != Stage::Leaving)
            && (facts.etcd.is_none() || !facts.members.is_empty());
        match (
            facts.members.iter().position(|member| member.node == node),
            self.random.between(0, 5),
        ) {
            (None, _) if may_add && node != facts.own => {
                if facts.members.is_empty() {
                    facts.members.push(enrolled(&facts.own, Stage::Added));
                }
                facts.members.push(enrolled(&node, Stage::Added));
            }
            (Some(at), 0 | 1) => facts.members[at].stage = Stage::Leaving,
            (Some(at), 2) if node != facts.own => facts.members[at].enrolled = false,
            _ => self.lost = node,
        }
        self.random.chance(500)
    }
}

#[tonic::async_trait]
impl Machines for Site {
    fn observe(&self) -> Result<CoordinatorFacts, Problem> {
        Ok(self.0.lock().unwrap().observe())
    }

    fn decide(&self, facts: &CoordinatorFacts) -> CoordinatorDecision {
        self.1(facts)
    }

    /// A step that fails may have had its effect.
    async fn execute(&self, step: &CoordinatorStep) -> Result<(), Problem> {
        let lasts = self.0.lock().unwrap().random.between(0, 1_500);
        sleep(Duration::from_millis(lasts)).await;
        let model = &mut *self.0.lock().unwrap();
        let succeeds = !model.random.chance(model.failures_per_mille);
        if succeeds || model.random.chance(500) {
            model.apply(step);
        }
        succeeds
            .then_some(())
            .ok_or(Problem::new(Code::OrderFailed, "injected"))
    }
}

/// There is no cluster.
#[tonic::async_trait]
impl Agents for Site {
    fn all(&self) -> Vec<AgentState> {
        Vec::new()
    }

    fn get(&self, _: &str) -> Option<AgentState> {
        None
    }

    fn send(&self, _: &str, _: CoordinatorMessage) -> Result<(), Problem> {
        Ok(())
    }

    async fn revoke(&self, _: &str, _: &str, _: &str) -> Result<(), Problem> {
        Ok(())
    }
}

fn enrolled(node: &str, stage: Stage) -> Machine {
    Machine {
        node: node.to_owned(),
        enrolled: true,
        stage,
        ..Machine::default()
    }
}

fn new_site(facts: CoordinatorFacts, seed: u64, planner: Planner) -> Arc<Site> {
    let model = Model {
        facts,
        upkeep: Default::default(),
        lost: String::new(),
        random: Random::new(seed),
        failures_per_mille: 100,
        violations: BTreeSet::new(),
    };
    Arc::new(Site(Mutex::new(model), planner))
}

/// Runs so many leaders one after the other, on one disk. Each crashes after its `term`, which is told whether it is the last.
async fn lead(
    site: &Arc<Site>,
    leaders: u64,
    mut term: impl AsyncFnMut(&Engine, bool),
) -> Arc<SimulatedDisk> {
    let disk = SimulatedDisk::new(Box::new(|_, _| Duration::from_millis(20)));
    let start = Instant::now();
    for epoch in 1..=leaders {
        let clock = Arc::new(move || 1 + start.elapsed().as_millis() as u64);
        let store = Arc::new(Store::simulated(&disk));
        let artifacts = Arc::new(NoArtifacts);
        let shared = Shared::new(store, site.clone(), artifacts, epoch, "simulated", clock);
        let (_sender, events) = tokio::sync::mpsc::channel::<AgentEvent>(1);
        let engine = Engine::start_with(shared, events).unwrap();
        let _operating = engine.operate(site.clone());
        term(&engine, epoch == leaders).await;
        engine.stop();
        disk.crash();
        site.0.lock().unwrap().elect();
    }
    disk
}

/// Each leader crashes amid its work. The last one has no faults, and must finish everything.
async fn run(seed: u64, planner: Planner) -> (BTreeSet<&'static str>, Vec<OperationRecord>) {
    let facts = CoordinatorFacts {
        own: "n1".to_owned(),
        has_settled: true,
        is_external: seed.is_multiple_of(3),
        ..CoordinatorFacts::default()
    };
    let site = new_site(facts, seed, planner);
    let model = || site.0.lock().unwrap();
    let mut random = Random::new(!seed);
    let term = async |engine: &Engine, is_last: bool| {
        for _ in 0..3 {
            let is_requested = model().disturb();
            if is_requested {
                let begun = engine.begin_for_coordinators(
                    ADMIN,
                    OperationKind::CoordinatorChange,
                    Request::Change,
                    Transaction::new(),
                );
                let id = begun.await.unwrap();
                sleep(Duration::from_millis(random.between(0, 4_000))).await;
                let caller = *random.pick(&[ADMIN, "operator/olga"]);
                let _may_be_refused = engine
                    .cancel_operation(caller, CancelOperationRequest { id })
                    .await;
            }
            sleep(Duration::from_millis(random.between(0, 10_000))).await;
        }
        if is_last {
            model().lost.clear();
            model().failures_per_mille = 0;
            sleep(Duration::from_secs(120)).await;
        }
    };
    let disk = lead(&site, LEADERS, term).await;
    let operations = Store::simulated(&disk)
        .all::<OperationRecord>(Kind::Operation)
        .unwrap();
    let Model {
        facts, violations, ..
    } = &mut *model();
    let has_settled = facts
        .members
        .iter()
        .all(|member| member.stage == Stage::Running && member.enrolled)
        && facts.departed.is_empty()
        && facts.is_shared == (facts.members.len() > 1)
        && operations
            .iter()
            .all(|operation| operation.finished_ms != 0);
    violations.extend((!has_settled).then_some("a change has not finished"));
    (violations.clone(), operations)
}

#[tokio::test(start_paused = true)]
async fn every_change_of_the_coordinators_ends_and_keeps_one_store() {
    let mut all = Vec::new();
    for seed in 0..60 {
        let (violations, operations) = run(seed, next).await;
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
        all.extend(operations);
    }
    assert!(
        all.iter()
            .any(|operation| operation.state == OperationState::Cancelled)
    );
    assert!(all.iter().any(|operation| operation.ordered_by != ADMIN));
    assert!(
        all.iter()
            .flat_map(|operation| &operation.cancelled_by)
            .all(|who| who == ADMIN)
    );
}

#[tokio::test(start_paused = true)]
async fn broken_planners_of_the_coordinators_are_caught() {
    let without_moving_the_store: Planner = |facts| {
        next(&CoordinatorFacts {
            is_shared: facts.members.len() > 1,
            ..facts.clone()
        })
    };
    let without_leaving_etcd: Planner = |facts| {
        let mut blind = facts.clone();
        for member in &mut blind.members {
            member.in_etcd.take_if(|_| member.stage == Stage::Leaving);
        }
        next(&blind)
    };
    for (planner, expected) in [
        (without_moving_the_store, TWO_STORES),
        (without_leaving_etcd, LEFT_IN_ETCD),
    ] {
        let mut found = BTreeSet::new();
        for seed in 0..10 {
            found.extend(run(seed, planner).await.0);
        }
        assert!(found.contains(expected), "{expected}: {found:?}");
    }
}
