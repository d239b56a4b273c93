//! Runs one schedule, from its seed to its verdict.

mod application;
mod volumes;

use super::absence::Absence;
use super::application::Procedure;
use super::cluster::{Cluster, Topology, address_of};
use super::coordinator::Coordinators;
use super::coverage::Coverage;
use super::customer::Plot;
use super::goals::{Goal, Operation};
use super::host::Host;
use super::operator::Operator;
use super::outcome::is_settled;
use super::owner::Action;
use super::random::Random;
use super::requests::WHO;
use super::scenario::Scenario;
use super::site::SITES;
use super::storage::Answer;
use super::{World, agent, faults, kubelets, upgrade};
use quorate_engine::shared::{Choose, Decide};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// After the faults have ended, each goal is met within this time. Together, the rollouts of five control planes can take longer.
const CONVERGES_WITHIN_MS: u64 = 600_000;
/// The faults end after this time at the latest.
const FAULTS_END: Duration = Duration::from_secs(900);
/// After convergence, nothing may change for this long.
const REST: Duration = Duration::from_secs(20);
/// Only one in this many schedules is logged, because logging doubles the time.
const LOGGED_EVERY: u64 = 16;
/// Without optimization, the calls of the operator alone take most of the default size.
const STACK_BYTES: usize = 8 << 20;
const POLL: Duration = Duration::from_millis(500);

/// What a schedule has instead of a scenario.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Application,
    Volumes,
}

impl Kind {
    fn of(seed: u64) -> Option<Kind> {
        match seed % 25 {
            0 => Some(Kind::Application),
            6 | 13 => Some(Kind::Volumes),
            _ => None,
        }
    }
}

#[derive(Clone, Default)]
pub struct Options {
    pub keep_trace: bool,
    /// Replaces the planner.
    pub decide: Option<Decide>,
    /// Replaces the choice of unattended work.
    pub choose: Option<Choose>,
    /// How a given scenario ends.
    pub absence: Option<Absence>,
    /// Replaces the scenario of the seed.
    pub scenario: Option<Scenario>,
    /// The coordinator is upgraded during the given scenario, which must keep all its machines.
    pub upgrades: bool,
    /// Replaces the kind of the seed.
    pub kind: Option<Kind>,
    /// Replaces what the owner of the volumes does.
    pub actions: Option<Vec<Action>>,
    pub procedure: Procedure,
    pub plot: Plot,
}

#[derive(Debug)]
pub struct Report {
    pub seed: u64,
    pub hash: u64,
    pub events: u64,
    pub violations: Vec<String>,
    pub faults: BTreeMap<&'static str, u64>,
    pub topology: Topology,
    /// What the changes of an application or of volumes have led to, and how often.
    pub reached: BTreeMap<&'static str, u64>,
    pub completed: Vec<Operation>,
    pub coverage: Coverage,
    /// The time from the end of the faults to convergence.
    pub converged_ms: u64,
    pub lines: Vec<String>,
}

/// Runs in a temporary folder, on one thread. Virtual time advances only while all tasks wait.
pub fn run(seed: u64, scratch: &Path, options: Options) -> std::io::Result<Report> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let thread =
            thread.spawn_scoped(scope, move || run_on_this_thread(seed, scratch, options))?;
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn run_on_this_thread(seed: u64, scratch: &Path, options: Options) -> std::io::Result<Report> {
    let folder = tempfile::Builder::new()
        .prefix("quorate-simulation-")
        .tempdir_in(scratch)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()?;
    let log = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_ansi(false)
        .with_writer(std::fs::File::create(folder.path().join("log"))?);
    let is_logged = seed.is_multiple_of(LOGGED_EVERY);
    let guard = is_logged.then(|| tracing::subscriber::set_default(log.finish()));
    let drawn = Kind::of(seed).filter(|_| options.scenario.is_none());
    let report = match options.kind.or(drawn) {
        Some(Kind::Application) => {
            runtime.block_on(application::run(seed, folder.path(), &options))?
        }
        Some(Kind::Volumes) => runtime.block_on(volumes::run(seed, folder.path(), &options)),
        None => runtime.block_on(run_schedule(seed, folder.path(), &options)),
    };
    drop(guard);
    // Frees what the tasks of dead processes still hold.
    drop(runtime);
    Ok(report)
}

async fn run_schedule(seed: u64, folder: &Path, options: &Options) -> Report {
    let scenario = options.scenario.clone();
    let scenario = scenario.unwrap_or_else(|| Scenario::of(seed));
    let mut random = Random::new(seed ^ 4);
    // In some schedules the coordinator is restored at a second site.
    let fails_over = random.chance(200) && scenario.allows_failover() && !options.upgrades;
    let sites = if fails_over { SITES } else { 1 };
    // In most schedules the faults continue until all goals are met.
    let late = (random.chance(750) || scenario.has(&Goal::Outage { calm: false }))
        && !scenario.has(&Goal::Outage { calm: true });
    let first = &scenario.first;
    let last = &scenario.last;
    let world = World::new(
        seed,
        folder.to_owned(),
        options.keep_trace,
        sites,
        !fails_over && seed % 5 == 2,
        first.policy,
    );
    world.trace(&first.file());
    for name in &scenario.machines {
        let mut host = Host::default();
        host.fence.drift = random.between(0, kubelets::MAX_DRIFT);
        world.lock().model.add_node(name, &address_of(name), host);
        agent::start(&world, name);
    }
    if first.has_kubernetes() {
        tokio::spawn(kubelets::run(Arc::clone(&world)));
    }
    let coordinators = Coordinators::new(&world, options.decide.as_ref(), options.choose);
    coordinators.start();
    let operator = Operator {
        world: Arc::clone(&world),
        coordinators: Arc::clone(&coordinators),
    };
    let operator = tokio::spawn(operator.run(scenario.clone()));
    let operating = operator.abort_handle();
    let upgrade = upgrade::run(Arc::clone(&world), Arc::clone(&coordinators));
    let upgrade = options.upgrades.then(|| tokio::spawn(upgrade));
    let injected = async {
        faults::inject(Arc::clone(&world), Arc::clone(&coordinators), seed).await;
        while late && !operating.is_finished() {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::select! {
        biased;
        () = violated(&world) => {}
        () = injected => {}
        () = faults::at_changes(&world, &coordinators) => {}
        () = tokio::time::sleep(FAULTS_END) => {}
    }
    end_faults(&world, &coordinators);
    let over = world.elapsed_ms();
    let converges = async {
        let mut ended = operator.await.is_ok();
        if let Some(upgrade) = upgrade {
            ended &= upgrade.await.is_ok();
        }
        while is_settled(last, &world).is_err() {
            tokio::time::sleep(POLL).await;
        }
        ended
    };
    let overdue = async {
        let deadline = || over.max(world.lock().goal_since_ms) + CONVERGES_WITHIN_MS;
        while let left @ 1.. = deadline().saturating_sub(world.elapsed_ms()) {
            tokio::time::sleep(Duration::from_millis(left)).await;
        }
    };
    let converged = tokio::select! {
        biased;
        () = violated(&world) => true,
        ended = converges => ended,
        () = overdue => false,
    };
    let converged_ms = world.elapsed_ms().saturating_sub(over);
    if world.lock().checks.violations().is_empty() {
        match converged {
            true => stays_converged(&world, last).await,
            false => world.violated(format!(
                "no convergence: {}",
                describe(&world, &coordinators, last).await
            )),
        }
    }
    // A restore may still be to come, and would abandon the operations.
    let drawn = Absence::of(seed, &scenario).filter(|_| options.scenario.is_none());
    let is_calm = !fails_over && world.lock().checks.violations().is_empty();
    if let Some(absence) = options.absence.or(drawn).filter(|_| is_calm)
        && let Some(engine) = coordinators.engine()
        && let Err(violation) = absence.run(&world, &engine, last).await
    {
        world.violated(violation.to_string());
    }
    operating.abort();
    report(seed, &world, &coordinators, first.topology, converged_ms)
}

/// Checks what is on the disks, and ends the coordinators.
fn report(
    seed: u64,
    world: &World,
    coordinators: &Coordinators,
    topology: Topology,
    converged_ms: u64,
) -> Report {
    for site in &world.sites {
        let active = world.active_site().is_some_and(|it| std::ptr::eq(it, site));
        let contents = site.disk.contents();
        world.lock().checks.disk(&contents, active);
    }
    check_files(world, &world.folder);
    let mut coverage = Coverage::default();
    for site in &world.sites {
        coverage.merge(&site.recorder().coverage);
    }
    coordinators.crash();
    let mut state = world.lock();
    Report {
        seed,
        hash: state.trace.hash,
        events: state.trace.events,
        violations: state.checks.violations().to_vec(),
        faults: state.faults.clone(),
        topology,
        reached: state.application.reached.clone(),
        completed: state.completed.clone(),
        coverage,
        converged_ms,
        lines: state.trace.lines.take().unwrap_or_default(),
    }
}

async fn violated(world: &World) {
    while world.lock().checks.violations().is_empty() {
        tokio::time::sleep(POLL).await;
    }
}

/// Ends the faults and restarts what has died, as systemd and the machines' owner would.
fn end_faults(world: &Arc<World>, coordinators: &Coordinators) {
    world.trace("the faults are over");
    {
        let mut state = world.lock();
        state.faults_over = true;
        state.storage = Answer::Yes;
    }
    for name in world.names() {
        world.change(&name, |machine, _| {
            machine.cut_since = Default::default();
            machine.kubeadm.api_starts_ms = 0;
        });
        if world.machine(&name, |it| it.partition != 0) {
            world.set_partition(&name, 0);
        }
        world.power_on(&name);
        agent::start(world, &name);
    }
    coordinators.start();
}

/// Checks that the goals stay met while the cluster is idle.
async fn stays_converged(world: &World, cluster: &Cluster) {
    tokio::time::sleep(REST).await;
    if let Err(why) = is_settled(cluster, world) {
        world.violated(format!("the goals are no longer met: {why}"));
    }
}

/// What is missing, and what the coordinator says that it waits for.
async fn describe(world: &World, coordinators: &Coordinators, cluster: &Cluster) -> String {
    let unmet = is_settled(cluster, world).err().unwrap_or_default();
    let mut waits = Vec::new();
    if let Some(engine) = coordinators.engine()
        && let Ok(status) = engine.status(WHO, Default::default()).await
    {
        waits.extend(status.clusters.into_iter().flat_map(|it| it.waiting_on));
    }
    format!(
        "{unmet}; after {:?}, it waits on {waits:?}",
        world.lock().completed
    )
}

/// Checks that no secret is in the log or on an agent's disk. The `run` folders are skipped, because they are in memory on a real node.
fn check_files(world: &World, folder: &Path) {
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in std::fs::read_dir(next).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() && !path.ends_with("run") {
                folders.push(path);
            } else if let Ok(bytes) = std::fs::read(&path) {
                let location = path.display().to_string();
                world.lock().checks.no_secret_in(&location, &bytes);
            }
        }
    }
}
