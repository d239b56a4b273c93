//! The schedule of a vendor's application: a customer deploys its versions under faults, and then a good one without them.

use super::{Options, Report, end_faults, report, violated};
use crate::application::vendor::Vendor;
use crate::cluster::{Policy, Topology, address_of};
use crate::coordinator::Coordinators;
use crate::customer::Customer;
use crate::host::Host;
use crate::random::Random;
use crate::{World, agent, faults, kubelets};
use quorate_proto::helm::Helm;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// All changes of a schedule together take far less time.
const ENDS_WITHIN: Duration = Duration::from_secs(3_600);
/// After the faults, this is enough for every agent to reconnect.
const CALMS_DOWN: Duration = Duration::from_secs(40);

pub async fn run(seed: u64, folder: &Path, options: &Options) -> std::io::Result<Report> {
    let mut random = Random::new(seed ^ 5);
    let count = *random.pick(&[1, 3]);
    let machines = Vec::from_iter((1..=count).map(|number| format!("n{number}")));
    let has_standbys = count > 1 && random.chance(700);
    let world = World::new(
        seed,
        folder.to_owned(),
        options.keep_trace,
        1,
        has_standbys,
        Policy::Off,
    );
    let helm = *random.pick(&[Helm::V3, Helm::V4]);
    world.trace(&format!("an application on {machines:?}, Helm {helm:?}"));
    world.lock().application.helm = helm;
    world.lock().application.procedure = options.procedure;
    for name in &machines {
        let address = address_of(name);
        world.lock().model.add_node(name, &address, Host::default());
        agent::start(&world, name);
    }
    tokio::spawn(kubelets::run(Arc::clone(&world)));
    // An upload needs more free space than a container's memory file system has.
    let state_directory = tempfile::tempdir()?;
    let coordinators = Coordinators::with_application(&world, state_directory.path());
    coordinators.start();
    let mut customer = Customer {
        world: Arc::clone(&world),
        coordinators: Arc::clone(&coordinators),
        machines,
        plot: options.plot,
        vendor: Vendor::new(Random::new(random.next())),
        random,
    };
    let mut faults_ended_ms = 0;
    let deploys = async {
        tokio::select! {
            biased;
            () = customer.try_versions() => {}
            () = faults::at_changes(&world, &coordinators) => {}
        }
        end_faults(&world, &coordinators);
        faults_ended_ms = world.elapsed_ms();
        tokio::time::sleep(CALMS_DOWN).await;
        customer.install_good_version().await;
    };
    tokio::select! {
        biased;
        () = violated(&world) => {}
        () = deploys => {}
        () = tokio::time::sleep(ENDS_WITHIN) => {
            let steps = customer.status().map(|status| status.steps);
            world.violated(format!("a change of the application does not end: {steps:?}"));
        }
    }
    let converged_ms = world.elapsed_ms() - faults_ended_ms;
    let topology = Topology::Stacked;
    Ok(report(seed, &world, &coordinators, topology, converged_ms))
}
