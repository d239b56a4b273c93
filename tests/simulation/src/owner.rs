//! The owner of a cluster's data, who creates and deletes claims, and does everything that moves or replaces their data.
//!
//! `nodes` removes and replaces machines, `data` copies, imports and switches volumes, and `calls` talks to a coordinator that may die.

mod calls;
mod data;
mod nodes;

use super::cluster::Cluster;
use super::goals::Goal;
use super::operator::Operator;
use super::outcome::Verdict;
use super::random::Random;
use super::requests::Task;
use super::{POLL, State, World};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Owner {
    pub world: Arc<World>,
    pub operator: Operator,
    pub cluster: Cluster,
    /// The machines that have not been in the cluster yet.
    pub spares: Vec<String>,
    pub random: Random,
    /// The ID of the local copies that have not been returned to.
    pub copy: Option<String>,
    /// What the actions have led to, and how often.
    pub reached: BTreeMap<&'static str, u64>,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Create,
    Delete,
    Remove {
        is_dead: bool,
    },
    Replace {
        is_dead: bool,
    },
    Copy,
    Revert,
    Import,
    /// Imports data for the claims whose own is missing, or accepts empty volumes.
    Mend,
    Snapshot,
    RollBack,
}

impl Action {
    /// One to three of them. Some are enclosed by a local copy and the return to it, or by a snapshot of etcd and its restore.
    pub fn draw(random: &mut Random) -> Vec<Action> {
        use Action::*;
        let mut actions = Vec::new();
        for _ in 0..random.between(1, 3) {
            let is_dead = random.chance(300);
            let choices: [&[Action]; 7] = [
                &[Create],
                &[Delete],
                &[Remove { is_dead }, Mend],
                &[Replace { is_dead }, Mend],
                &[Replace { is_dead: false }],
                &[Copy, Revert],
                &[Import],
            ];
            actions.extend(*random.pick(&choices));
        }
        for (first, last) in [(Copy, Revert), (Snapshot, RollBack)] {
            if random.chance(250) {
                actions.insert(0, first);
                actions.push(last);
            }
        }
        if random.chance(400) {
            actions.extend([Remove { is_dead: false }, Mend]);
        }
        actions
    }
}

impl Owner {
    /// Forms the cluster, starts two workloads, and takes the actions.
    pub async fn run(&mut self, actions: &[Action]) {
        self.meet(Goal::Apply).await;
        self.world.lock().has_stateful_set = true;
        self.create(2);
        self.create(1);
        self.until(|state| state.model.runs_on("app0").is_some())
            .await;
        for action in actions {
            self.world.sleep(1_000, 8_000).await;
            self.world.trace(&format!("action: {action:?}"));
            self.take(*action).await;
        }
    }

    async fn take(&mut self, action: Action) {
        match action {
            Action::Create => {
                let claims = *self.random.pick(&[1, 2]);
                self.create(claims);
            }
            Action::Delete => {
                self.delete();
                self.await_deletions().await;
            }
            Action::Remove { is_dead } => self.remove(is_dead).await,
            Action::Replace { is_dead } => self.replace(is_dead).await,
            Action::Copy => self.make_copies().await,
            Action::Revert => self.revert().await,
            Action::Import => self.import_any().await,
            Action::Mend => self.mend().await,
            Action::Snapshot => self.meet(Goal::Snapshot).await,
            Action::RollBack => self.roll_back().await,
        }
    }

    async fn meet(&mut self, goal: Goal) {
        let task = Task::new(&goal, &mut self.cluster);
        self.operator.meet(&task).await;
    }

    async fn until(&self, holds: impl Fn(&State) -> bool) {
        while !holds(&self.world.lock()) {
            tokio::time::sleep(POLL).await;
        }
    }

    fn count(&mut self, what: &'static str) {
        self.world.trace(what);
        *self.reached.entry(what).or_default() += 1;
    }

    /// No name is used twice.
    fn create(&mut self, claims: usize) {
        const CREATED: &str = "a workload with claims is created";
        let name = format!("app{}", self.reached.get(CREATED).unwrap_or(&0));
        self.world.lock().model.create_workload(&name, claims);
        self.count(CREATED);
    }

    fn delete(&mut self) {
        let world = Arc::clone(&self.world);
        let mut state = world.lock();
        let workloads = &mut state.model.kubernetes.storage.workloads;
        let names = Vec::from_iter(workloads.keys().cloned());
        let name = self.random.pick_any(&names);
        if let Some(workload) = name.and_then(|name| workloads.get_mut(name)) {
            workload.is_deleted = true;
            drop(state);
            self.count("a workload and its claims are deleted");
        }
    }

    async fn await_deletions(&self) {
        self.until(|state| {
            let mut workloads = state.model.kubernetes.storage.workloads.values();
            !workloads.any(|workload| workload.is_deleted)
        })
        .await;
    }

    /// The snapshot may have left with a node.
    async fn roll_back(&mut self) {
        let has_snapshot = |name: &String| self.world.machine(name, |it| !it.snapshots.is_empty());
        if self.cluster.members().iter().any(has_snapshot) {
            let gone = Vec::new();
            let back = true;
            self.meet(Goal::Recovery { gone, back }).await;
            self.count("etcd is rolled back under the volumes");
        }
    }
}

/// What must hold for the volumes after the faults.
pub fn volumes_are_settled(world: &World) -> Verdict {
    let model = &world.lock().model;
    let storage = &model.kubernetes.storage;
    for claim in storage.claims.values() {
        let name = &claim.name;
        if claim.hold.is_some() {
            return Err(format!("{name} stays held"));
        } else if claim.selected.is_some() && claim.volume.is_none() {
            return Err(format!("{name} gets no volume"));
        } else if claim.is_deleted {
            return Err(format!("the volume of the deleted claim {name} stays"));
        }
    }
    for (name, workload) in &storage.workloads {
        let is_missing = workload.claims.iter().any(|uid| model.lacks_data(uid));
        if !is_missing && model.runs_on(name).is_none() {
            return Err(format!("{name} has its data, and does not run"));
        }
    }
    Ok(())
}
