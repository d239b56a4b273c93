//! A patient operator, who repeats a request that got no answer and an operation that has failed.

use super::cluster::peer_url_of;
use super::coordinator::Coordinators;
use super::goals::{Goal, Operation};
use super::interventions::{clean_up, prepare, replace_if_revoked};
use super::requests::{Reply, Task, WHO};
use super::scenario::Scenario;
use super::{POLL, World, faults, outcome, storage};
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(2);
const STOP: Goal = Goal::Power { on: false };

pub struct Operator {
    pub world: Arc<World>,
    pub coordinators: Arc<Coordinators>,
}

impl Operator {
    /// Pursues the goals one after the other, and returns when the last is met.
    pub async fn run(self, scenario: Scenario) {
        let world = &self.world;
        let mut cluster = scenario.first;
        for (operation, goals) in &scenario.operations {
            if *operation != Operation::Form {
                faults::before_operation(world, &self.coordinators, &cluster).await;
            }
            for goal in goals {
                self.pursue(&Task::new(goal, &mut cluster)).await;
            }
            world.lock().has_stateful_set = true;
            world.lock().completed.push(*operation);
        }
        if world.addresses > 1 && cluster.stopped {
            // The restored coordinator starts a cluster that was shut down, unless the shutdown is requested again.
            let mut active = world.active.subscribe();
            if active.wait_for(|it| *it == Some(1)).await.is_ok() {
                self.meet(&Task::new(&STOP, &mut cluster)).await;
            }
        }
    }

    /// Meets the goal, and checks that the operation has done what it says.
    async fn pursue(&self, task: &Task<'_>) {
        let world = &self.world;
        let goal = task.goal;
        world.trace(&format!("goal: {goal:?}"));
        let now_ms = world.elapsed_ms();
        world.lock().goal_since_ms = now_ms;
        prepare(world, goal).await;
        if let Goal::Outage { calm } = goal {
            faults::outage(world, &self.coordinators, *calm).await;
        }
        let mut removed = None;
        if let Goal::Leave { node, .. } = goal {
            // Members of an external etcd hold no volumes.
            let cluster = &task.before;
            let has_volumes =
                !cluster.has_kubernetes() || cluster.kubernetes_nodes().contains(node);
            removed =
                (cluster.checks_storage && has_volumes).then(|| (node.clone(), peer_url_of(node)));
        }
        world.lock().checks.expect_removal(removed);
        if *goal == (Goal::Power { on: true }) {
            world.lock().checks.expect_shutdown(false);
        }
        let before = outcome::evidence(goal, &task.before, world);
        self.meet(task).await;
        clean_up(world, goal);
        let after = outcome::evidence(goal, &task.before, world);
        let unchanged = before.intersection(&after).next().cloned();
        if let Some(why) = outcome::is_met(&task.after, world).err().or(unchanged) {
            world.violated(format!("{goal:?} is reported as done, but {why}"));
        }
    }

    /// Repeats the request until the goal is met.
    pub async fn meet(&self, task: &Task<'_>) {
        let world = &self.world;
        let goal = task.goal;
        loop {
            match self.ask(task).await {
                // The operation may be running although its answer was lost.
                Reply::Again => replace_if_revoked(world, goal).await,
                Reply::NothingToDo => return,
                Reply::Part(id) => drop(self.follow(goal, &id).await),
                Reply::Operation(id) => {
                    self.during_operation(goal);
                    let asked_at = *world.active.borrow();
                    let (state, problem) = self.follow(goal, &id).await;
                    if let Goal::Misconfigure(_) = goal {
                        if state == "done" {
                            world.violated("a flag that crashes an API server is rolled out");
                        } else if problem.contains("was rolled back") {
                            return;
                        }
                    } else if state == "done" {
                        // A coordinator that was restored meanwhile has the operation's record, but has forgotten the shutdown.
                        if *goal == STOP && *world.active.borrow() == asked_at {
                            world.lock().checks.expect_shutdown(true);
                        }
                        return;
                    } else if let Goal::Patch(_) = goal {
                        self.uncordon_as_advised(task, &problem).await;
                    }
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Another patch passes over a node that has its updates, and so leaves the cordon of a failed one.
    async fn uncordon_as_advised(&self, task: &Task<'_>, problem: &str) {
        let advice = problem
            .lines()
            .filter_map(|it| it.split_once("quorate node uncordon "));
        for node in advice.flat_map(|(_, nodes)| nodes.split(' ')) {
            let goal = Goal::Uncordon(node.to_owned());
            Box::pin(self.meet(&Task::new(&goal, &mut task.after.clone()))).await;
        }
    }

    /// Injects the faults that accompany an operation, whenever it begins.
    fn during_operation(&self, goal: &Goal) {
        let world = Arc::clone(&self.world);
        let coordinators = Arc::clone(&self.coordinators);
        if let Goal::Leave { node, .. } = goal {
            tokio::spawn(faults::another_member_dies(
                Arc::clone(&world),
                node.clone(),
            ));
        }
        if let Goal::Leave { .. }
        | Goal::Reboot(_)
        | Goal::Patch(_)
        | Goal::Drain(_)
        | Goal::Upgrade(_) = goal
        {
            tokio::spawn(storage::disturb(Arc::clone(&world)));
        }
        // A restored coordinator may still be starting the cluster, so the shutdown does not count from its request there.
        if *goal == STOP && *world.active.borrow() == Some(0) {
            world.lock().checks.expect_shutdown(true);
        }
        // The schedule's own faults already hit the first operation.
        if *goal != Goal::Apply {
            let power = matches!(goal, Goal::Power { .. });
            tokio::spawn(faults::during_operation(world, coordinators, power));
        }
    }

    /// A call ends without an answer when the coordinator dies, or is restored elsewhere.
    async fn ask(&self, task: &Task<'_>) -> Reply {
        let world = &self.world;
        let mut active = world.active.subscribe();
        let Some(coordinator) = self.coordinators.active() else {
            return Reply::Again;
        };
        let mut restarts = coordinator.site().run.subscribe();
        let Some(engine) = coordinator.engine() else {
            return Reply::Again;
        };
        let answer = tokio::select! {
            biased;
            _ = restarts.changed() => return Reply::Again,
            _ = active.changed() => return Reply::Again,
            answer = task.ask(&engine, world) => answer,
        };
        answer.unwrap_or_else(|problem| {
            let shown = problem.to_string();
            (world.lock().checks).no_secret_in("a refusal", shown.as_bytes());
            world.trace(&format!("refused: {} {}", problem.code, problem.reason()));
            Reply::Again
        })
    }

    /// Waits for an acknowledged operation to end. Returns its state and its problem.
    async fn follow(&self, goal: &Goal, id: &str) -> (String, String) {
        let world = &self.world;
        world.trace(&format!("operation {id} is acknowledged"));
        world.lock().checks.acknowledged(id);
        loop {
            tokio::time::sleep(POLL).await;
            replace_if_revoked(world, goal).await;
            let Some(engine) = self.coordinators.engine() else {
                continue;
            };
            let request = ListOperationsRequest::default();
            let Ok(listed) = engine.list_operations(WHO, request).await else {
                continue;
            };
            let Some(operation) = listed.operations.into_iter().find(|it| it.id == id) else {
                world.violated(format!("the acknowledged operation {id} is unknown"));
                return Default::default();
            };
            let state = operation.state;
            if state != "running" {
                let problem = operation
                    .problem
                    .map(|it| it.to_string())
                    .unwrap_or_default();
                world.trace(&format!("operation {id}: {state} {problem}"));
                let checks = &mut world.lock().checks;
                checks.no_secret_in("a problem", problem.as_bytes());
                checks.operation_ended(id, &state);
                return (state, problem);
            }
        }
    }
}
