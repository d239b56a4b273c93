//! The schedule of a cluster with volumes: their owner acts under faults, while pods write to them.

use super::{FAULTS_END, Options, POLL, REST, Report, describe, end_faults, report, violated};
use crate::cluster::{Cluster, Policy, Topology, address_of};
use crate::coordinator::Coordinators;
use crate::host::Host;
use crate::operator::Operator;
use crate::outcome::is_settled;
use crate::owner::{Action, Owner, volumes_are_settled};
use crate::random::Random;
use crate::{World, agent, faults, kubelets};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The `keepDeleted` of the simulated cluster files.
const KEEP_MS: u64 = 60_000;
/// The owner's remaining actions take far less time once the faults are over.
const ENDS_WITHIN: Duration = Duration::from_secs(900);
/// The nodes, and the spare machines in reverse order. Without workers, the control planes have the volumes.
const LAYOUTS: [(&[&str], &[&str]); 4] = [
    (&["n1", "w1", "w2"], &["w4", "w3"]),
    (&["n1", "w1", "w2"], &["w4", "w3"]),
    (&["n1", "n2", "n3", "w1", "w2"], &["w3"]),
    (&["n1", "n2", "n3"], &["n4"]),
];

pub async fn run(seed: u64, folder: &Path, options: &Options) -> Report {
    let mut random = Random::new(seed ^ 6);
    let (nodes, spares) = *random.pick(&LAYOUTS);
    let mut cluster = Cluster::new(Topology::Stacked, nodes);
    (cluster.checks_storage, cluster.has_volumes) = (false, true);
    let folder = folder.to_owned();
    let has_standbys = random.chance(250);
    let world = World::new(
        seed,
        folder,
        options.keep_trace,
        1,
        has_standbys,
        Policy::Off,
    );
    let actions = options.actions.clone();
    let actions = actions.unwrap_or_else(|| Action::draw(&mut random));
    world.trace(&format!("volumes on {nodes:?}: {actions:?}"));
    world.lock().model.volumes.ledger.keep_ms = KEEP_MS;
    for name in nodes.iter().chain(spares) {
        let address = address_of(name);
        world.lock().model.add_node(name, &address, Host::default());
        agent::start(&world, name);
    }
    tokio::spawn(kubelets::run(Arc::clone(&world)));
    let coordinators = Coordinators::new(&world, options.decide.as_ref(), options.choose);
    coordinators.start();
    let mut owner = Owner {
        world: Arc::clone(&world),
        operator: Operator {
            world: Arc::clone(&world),
            coordinators: Arc::clone(&coordinators),
        },
        cluster,
        spares: spares.iter().map(|name| (*name).to_owned()).collect(),
        random,
        copy: None,
        reached: Default::default(),
    };
    let has_acted = tokio::sync::Notify::new();
    let acts = async {
        owner.run(&actions).await;
        has_acted.notify_one();
        tokio::time::sleep(REST).await;
        while (volumes_are_settled(&world).and(is_settled(&owner.cluster, &world))).is_err() {
            tokio::time::sleep(POLL).await;
        }
    };
    let mut faults_ended_ms = 0;
    let overdue = async {
        tokio::select! {
            biased;
            () = has_acted.notified() => {}
            () = faults::at_changes(&world, &coordinators) => {}
            () = tokio::time::sleep(FAULTS_END) => {}
        }
        end_faults(&world, &coordinators);
        faults_ended_ms = world.elapsed_ms();
        tokio::time::sleep(ENDS_WITHIN).await;
    };
    let is_overdue = tokio::select! {
        biased;
        () = violated(&world) => false,
        () = overdue => true,
        () = acts => false,
    };
    if is_overdue {
        let volumes = volumes_are_settled(&world).err().unwrap_or_default();
        let rest = describe(&world, &coordinators, &owner.cluster).await;
        world.violated(format!("no convergence: {volumes}; {rest}"));
    }
    let converged_ms = world.elapsed_ms().saturating_sub(faults_ended_ms);
    Report {
        reached: owner.reached,
        ..report(seed, &world, &coordinators, Topology::Stacked, converged_ms)
    }
}
