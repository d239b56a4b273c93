//! Upgrades the coordinator in the middle of a scenario, as `apt install` would. Every agent is then outdated, and one worker is off for a
//! while.

use super::coordinator::Coordinators;
use super::{POLL, World, agent};
use quorate_engine::shared::machines::Machines;
use quorate_planner::coordinators::{CoordinatorFacts, CoordinatorStep};
use quorate_proto::limits::{AGENT_PACKAGE, PROTOCOL};
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Code, Problem};
use quorate_store::Key;
use std::sync::Arc;

pub const VERSION: &str = "2.0.0";

/// The version and the protocol that an agent announces.
pub fn hello(is_outdated: bool) -> (String, u32) {
    match is_outdated {
        true => ("1.0.0".to_owned(), PROTOCOL - 1),
        false => (VERSION.to_owned(), PROTOCOL),
    }
}

/// The machines of a single coordinator. Their loop runs the controller of agents.
pub struct Alone;

#[tonic::async_trait]
impl Machines for Alone {
    fn observe(&self) -> Result<CoordinatorFacts, Problem> {
        Ok(CoordinatorFacts::default())
    }

    async fn execute(&self, step: &CoordinatorStep) -> Result<(), Problem> {
        Err(Problem::new(
            Code::Internal,
            format!("{step:?} of a single coordinator"),
        ))
    }
}

/// Begins in the scenario's second operation, and returns when every agent is upgraded.
pub async fn run(world: Arc<World>, coordinators: Arc<Coordinators>) {
    while !add_package(&coordinators).await || world.lock().completed.is_empty() {
        tokio::time::sleep(POLL).await;
    }
    world.sleep(0, 20_000).await;
    world.fault("the coordinator is upgraded", "");
    coordinators.crash();
    world.lock().is_upgraded = true;
    let names = world.names();
    for name in &names {
        world.machine(name, |machine| machine.is_outdated = true);
    }
    let absent = names.iter().find(|name| name.starts_with('w'));
    absent.into_iter().for_each(|name| world.power_off(name));
    coordinators.start();
    world.sleep(30_000, 180_000).await;
    if let Some(name) = absent {
        world.power_on(name);
        agent::start(&world, name);
    }
    while names
        .iter()
        .any(|name| world.machine(name, |it| it.is_outdated))
    {
        tokio::time::sleep(POLL).await;
    }
}

async fn add_package(coordinators: &Coordinators) -> bool {
    let package = ArtifactRef {
        digest: "sha256:agent".to_owned(),
        kind: ArtifactKind::Deb.into(),
        package: AGENT_PACKAGE.to_owned(),
        version: VERSION.to_owned(),
        ..ArtifactRef::default()
    };
    let Some(engine) = coordinators.engine() else {
        return false;
    };
    let store = &engine.shared.store;
    let key = Key::artifact(&package.digest);
    if store.revision_of(&key).is_some() {
        return true;
    }
    // A write does not end if the coordinator crashes meanwhile.
    let written = tokio::time::timeout(POLL, store.put(key, &package)).await;
    written.is_ok_and(|it| it.is_ok())
}

/// The package's script restarts the agent, while the order goes on in its unit.
pub fn install(world: &Arc<World>, name: &str) {
    world.trace(&format!("the agent of {name} is upgraded"));
    world.machine(name, |machine| {
        machine.is_outdated = false;
        machine.kill_agent();
    });
    agent::start(world, name);
}
