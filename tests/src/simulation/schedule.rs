//! Runs one schedule, from its seed to its verdict.

use super::agent;
use super::broken::Missing;
use super::coordinator::Coordinators;
use super::coverage::Coverage;
use super::faults;
use super::goals::{
    BALANCER, BALANCER_ADDRESS, Goal, NodeState, address_of, name_of, unsettled, voters_of,
};
use super::host::Host;
use super::operator::operate;
use super::random::Random;
use super::site::SITES;
use super::state::World;
use super::storage::Answer;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// After the faults have ended, all goals are met within this time.
pub const CONVERGES_WITHIN: Duration = Duration::from_secs(600);
/// The faults end after this time at the latest.
const FAULTS_END: Duration = Duration::from_secs(900);
/// After convergence, nothing may change for this long.
const REST: Duration = Duration::from_secs(20);
/// Only one in this many schedules is logged, because logging doubles the time.
const LOGGED_EVERY: u64 = 16;
const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default)]
pub struct Options {
    pub keep_trace: bool,
    pub missing: Option<Missing>,
    /// Replaces the goals of the seed.
    pub goals: Option<Vec<Goal>>,
}

#[derive(Debug)]
pub struct Report {
    pub seed: u64,
    pub hash: u64,
    pub events: u64,
    pub violations: Vec<String>,
    pub faults: BTreeMap<&'static str, u64>,
    pub coverage: Coverage,
    /// The time from the end of the faults to convergence.
    pub converged_ms: u64,
    pub lines: Vec<String>,
}

/// Runs in a temporary folder, on one thread. Virtual time advances only while all tasks wait.
pub fn run(seed: u64, scratch: &Path, options: Options) -> std::io::Result<Report> {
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
    let report = runtime.block_on(run_schedule(seed, folder.path(), &options));
    drop(guard);
    // Frees what the tasks of dead processes still hold.
    drop(runtime);
    Ok(report)
}

fn goals_of(random: &mut Random) -> Vec<Goal> {
    let balancer = random.chance(400);
    let members = |count| Goal::Members { count, balancer };
    let mut goals = match random.between(0, 9) {
        0 => vec![members(1)],
        1 | 2 => vec![members(1), members(3)],
        3..=5 => vec![members(3)],
        6..=8 => vec![members(3), members(5)],
        _ => vec![members(5)],
    };
    if balancer && random.chance(500) {
        goals.push(Goal::EndpointRotation);
    }
    let (members, rotated) = (
        voters_of(&goals).len(),
        goals.contains(&Goal::EndpointRotation),
    );
    if members > 1 && random.chance(500) {
        goals.push(leave(random, members, rotated));
    } else if random.chance(400) {
        goals.extend(recovery(random, members));
    }
    if random.chance(300) {
        goals.push(Goal::Power { on: false });
        if random.chance(750) {
            goals.push(Goal::Power { on: true });
        }
    }
    goals
}

/// Upgrades some of the clusters that have no other goal than their members. It has its own stream, so that other schedules stay the same.
fn with_upgrade(mut goals: Vec<Goal>, random: &mut Random) -> Vec<Goal> {
    if let Some(&Goal::Members { count, balancer }) = goals.last()
        && count >= 3
        && random.chance(600)
    {
        goals.push(Goal::Upgrade { count, balancer });
    }
    goals
}

/// Removes a member that the others do not need. The first node's address is the endpoint unless that was rotated.
fn leave(random: &mut Random, members: usize, rotated: bool) -> Goal {
    let first = if rotated { 1 } else { 2 };
    let node = random.between(first, members as u64) as usize;
    let other = Some(members + 1);
    let same = Some(node);
    let (state, successor) = *random.pick(&[
        (NodeState::Living, None),
        (NodeState::Living, other),
        (NodeState::Living, same),
        (NodeState::Dead, None),
        (NodeState::Dead, other),
        (NodeState::Dead, same),
        (NodeState::Reinstalled, same),
    ]);
    Goal::Leave {
        node,
        state,
        successor,
    }
}

/// Either the quorum is lost or the data is bad. Bad data is replaced by an earlier snapshot.
fn recovery(random: &mut Random, members: usize) -> Vec<Goal> {
    let lost = members > 1 && random.chance(700);
    let back = !lost || random.chance(300);
    // Lose so many nodes that the rest have no quorum.
    let gone = match lost {
        true => (members.div_ceil(2).max(2)..=members).collect(),
        false => Vec::new(),
    };
    let before = back.then_some(Goal::Snapshot);
    let recovery = Goal::Recovery { gone, back };
    before.into_iter().chain([recovery]).collect()
}

async fn run_schedule(seed: u64, folder: &Path, options: &Options) -> Report {
    let goals = options.goals.clone();
    let goals = goals.unwrap_or_else(|| {
        with_upgrade(
            goals_of(&mut Random::new(seed ^ 3)),
            &mut Random::new(seed ^ 18),
        )
    });
    let mut random = Random::new(seed ^ 4);
    // In some schedules the coordinator is restored at a second site.
    let sites = if random.chance(150) { SITES } else { 1 };
    // In some schedules the crashes continue until all goals are met.
    let late = random.chance(500);
    let world = World::new(seed, folder.to_owned(), options.keep_trace, sites);
    let most = goals.iter().map(|goal| match goal {
        Goal::Members { count, .. } => *count,
        Goal::Upgrade { .. }
        | Goal::EndpointRotation
        | Goal::Snapshot
        | Goal::Recovery { .. }
        | Goal::Power { .. } => 0,
        Goal::Leave { successor, .. } => successor.unwrap_or_default(),
    });
    let balancer = goals
        .iter()
        .any(|goal| matches!(goal, Goal::Members { balancer: true, .. }));
    let mut machines: Vec<(String, String)> = (1..=most.max().unwrap_or_default())
        .map(|n| (name_of(n), address_of(n)))
        .collect();
    if balancer {
        machines.push((BALANCER.to_owned(), BALANCER_ADDRESS.to_owned()));
    }
    for (name, address) in &machines {
        world.lock().model.add_node(name, address, Host::default());
        agent::start(&world, name);
    }
    let decide = options.missing.map(Missing::decide);
    let coordinators = Coordinators::new(&world, decide.as_ref());
    coordinators.start();
    let operator = operate(Arc::clone(&world), Arc::clone(&coordinators), goals.clone());
    let operator = tokio::spawn(operator);
    let operating = operator.abort_handle();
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
        let ended = operator.await.is_ok();
        while unsettled(&goals, &world).is_some() {
            tokio::time::sleep(POLL).await;
        }
        ended
    };
    let converged = tokio::select! {
        biased;
        () = violated(&world) => true,
        ended = converges => ended,
        () = tokio::time::sleep(CONVERGES_WITHIN) => false,
    };
    let converged_ms = world.elapsed_ms().saturating_sub(over);
    if world.lock().checks.violations().is_empty() {
        match converged {
            true => stays_converged(&world, &goals).await,
            false => world.violated(format!("no convergence: {}", describe(&world, &goals))),
        }
    }
    for site in &world.sites {
        let active = world.active_site().is_some_and(|it| std::ptr::eq(it, site));
        let contents = site.disk.contents();
        world.lock().checks.disk(&contents, active);
    }
    check_files(&world, folder);
    operating.abort();
    let mut coverage = Coverage::default();
    for site in &world.sites {
        coverage.merge(&site.recorder().coverage);
    }
    coordinators.crash();
    let mut state = world.lock();
    Report {
        seed,
        hash: state.trace.hash(),
        events: state.trace.events(),
        violations: state.checks.violations().to_vec(),
        faults: state.faults.clone(),
        coverage,
        converged_ms,
        lines: state.trace.take_lines(),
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
        world.power_on(&name);
        agent::start(world, &name);
    }
    coordinators.start();
}

/// Checks that the goals stay met while the cluster is idle.
async fn stays_converged(world: &World, goals: &[Goal]) {
    tokio::time::sleep(REST).await;
    if let Some(why) = unsettled(goals, world) {
        world.violated(format!("{goals:?} are no longer met: {why}"));
    }
}

fn describe(world: &World, goals: &[Goal]) -> String {
    let unmet = unsettled(goals, world).unwrap_or_default();
    let state = world.lock();
    let learners = state.model.members().iter().filter(|it| it.learner);
    let learners: Vec<_> = learners.map(|it| &it.peer_url).collect();
    format!("{unmet}; learners {learners:?}")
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
