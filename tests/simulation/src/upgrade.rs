//! Upgrades the coordinator in the middle of a scenario, as `apt install` would. Every agent is then outdated, and one worker is off for a
//! while.

use super::coordinator::Coordinators;
use super::network::VERSION;
use super::{POLL, World, agent};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{ArtifactKind, ArtifactRef};
use quorate_store::Key;
use std::sync::Arc;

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
