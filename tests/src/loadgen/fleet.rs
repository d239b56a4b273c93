//! A coordinator and its simulated agents, which enroll with real tokens and connect through the agent's own link.

use super::agent::Agent;
use super::cluster_state::{Role, World};
use super::coordinator::Coordinator;
use super::durations::Durations;
use super::enrollment::Enrollment;
use super::operator::Operator;
use super::presence::Presence;
use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use quorate_agent::link::Link;
use quorate_agent::link::dial::Dialer;
use quorate_agent::link::outbox::Outbox;
use quorate_agent::state::identity::AgentIdentity;
use quorate_pki::Reloadable;
use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The deadline for the coordinator's first answer.
const ANSWERS: Duration = Duration::from_secs(20);
/// The deadline for ten thousand sessions to connect, on two shared cores.
const CONNECTED: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);
/// The time that the agents get to say goodbye.
const GOODBYE: Duration = Duration::from_secs(10);
/// Open files other than sockets: the store, logs and libraries.
const OTHER_FILES: u64 = 200;
/// More than the number of connections that one coordinator accepts.
const FILES: u64 = 30_000;

pub struct Fleet {
    /// Runs the control planes and the measurements, so that neither waits behind thousands of handshakes.
    runtime: Option<Runtime>,
    /// Runs the workers.
    crowd: Option<Runtime>,
    pub coordinator: Coordinator,
    pub world: Arc<World>,
    pub operator: Operator,
    pub presence: Arc<Presence>,
    links: BTreeMap<String, LinkHandle>,
    folder: TempDir,
}

struct LinkHandle {
    stop: CancellationToken,
    redial: watch::Sender<()>,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub name: String,
    pub address: String,
    pub role: Role,
}

impl Fleet {
    /// Starts a coordinator, and enrolls and connects the nodes.
    pub fn new(nodes: &[Node], durations: Durations) -> Result<Self> {
        let mut fleet = Fleet::start(durations)?;
        fleet.add(nodes)?;
        Ok(fleet)
    }

    /// Starts a coordinator without agents.
    pub fn start(durations: Durations) -> Result<Self> {
        allow_files()?;
        let folder = on_disk()?;
        let coordinator = Coordinator::start(folder.path())?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()?;
        let operator = runtime.block_on(first_answer(&coordinator))?;
        Ok(Fleet {
            runtime: Some(runtime),
            crowd: Some(crowd()?),
            coordinator,
            world: Arc::new(World::new(durations)),
            operator,
            presence: Arc::default(),
            links: BTreeMap::new(),
            folder,
        })
    }

    /// Enrolls and connects more nodes.
    pub fn add(&mut self, nodes: &[Node]) -> Result<Enrollment> {
        let world = Arc::clone(&self.world);
        self.add_to(&[(world, nodes)])
    }

    /// Enrolls and connects nodes of several clusters, each of which has its own model.
    pub fn add_to(&mut self, worlds: &[(Arc<World>, &[Node])]) -> Result<Enrollment> {
        let mut placement = BTreeMap::new();
        let mut nodes = Vec::new();
        for (world, theirs) in worlds {
            for node in *theirs {
                world.add(&node.name, &node.address, node.role);
                placement.insert(node.name.as_str(), (world, node.role));
                nodes.push(node.clone());
            }
        }
        let files = (self.links.len() + nodes.len()) as u64 + OTHER_FILES;
        let (allowed, _) = getrlimit(Resource::RLIMIT_NOFILE)?;
        ensure!(
            files <= allowed,
            "{files} open files are needed and {allowed} allowed: raise the hard limit (ulimit -Hn)"
        );
        let (identities, enrollment) = self.enroll(&nodes)?;
        for identity in identities {
            let name = identity.node_name.clone();
            let (world, role) = placement
                .get(name.as_str())
                .context("the agent belongs to no cluster")?;
            let (link, redial) = link(identity, world, &self.presence);
            let stop = CancellationToken::new();
            let runtime = match role {
                Role::Member => &self.runtime,
                Role::Worker => &self.crowd,
            };
            let runtime = runtime.as_ref().context("the fleet has ended")?;
            runtime.spawn(link.run(stop.clone()));
            self.links.insert(name, LinkHandle { stop, redial });
        }
        self.returned(0, self.links.len())?;
        Ok(enrollment)
    }

    /// Reconnects the administrator, because the coordinator closes a connection after an hour.
    pub fn dial_operator(&mut self) -> Result<()> {
        let runtime = self.runtime.as_ref().context("the fleet has ended")?;
        self.operator = runtime.block_on(Operator::connect(&self.coordinator))?;
        Ok(())
    }

    /// Ends the sessions of these agents and waits until all are back. They redial at once, as after a certificate renewal.
    pub fn redial<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Result<()> {
        let (before, mut count) = (self.presence.entered(), 0);
        for link in names.into_iter().filter_map(|name| self.links.get(name)) {
            link.redial.send_replace(());
            count += 1;
        }
        self.returned(before, count)
    }

    /// Waits for `count` sessions that were opened after the first `before` ones.
    fn returned(&self, before: usize, count: usize) -> Result<()> {
        let presence = Arc::clone(&self.presence);
        self.block_on(async move {
            let all = timeout(CONNECTED, presence.returned(before, count)).await;
            let there = presence.there();
            all.with_context(|| format!("only {there} of {count} agents are connected"))
        })?
    }

    /// The agent says goodbye and exits.
    pub fn remove(&mut self, name: &str) {
        if let Some(link) = self.links.remove(name) {
            link.stop.cancel();
        }
    }

    /// Spawns a task on the runtime of the control planes.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<JoinHandle<T>> {
        let runtime = self.runtime.as_ref().context("the fleet has ended")?;
        Ok(runtime.spawn(work))
    }

    /// The runtime of the workers.
    pub fn crowd(&self) -> Result<&Runtime> {
        self.crowd.as_ref().context("the fleet has ended")
    }

    pub fn block_on<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let runtime = self.runtime.as_ref().context("the fleet has ended")?;
        Ok(runtime.block_on(runtime.spawn(work))?)
    }

    pub fn write_file(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path)
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for link in self.links.values() {
            link.stop.cancel();
        }
        for runtime in [self.crowd.take(), self.runtime.take()]
            .into_iter()
            .flatten()
        {
            runtime.shutdown_timeout(GOODBYE);
        }
    }
}

/// A runtime for thousands of clients. They stand for machines with their own CPUs, so they yield to the server and the measurements.
pub(crate) fn crowd() -> Result<Runtime> {
    let lower_priority = || {
        let thread = nix::unistd::gettid().to_string();
        let idle = Command::new("chrt")
            .args(["--idle", "--pid", "0", &thread])
            .status();
        if !idle.as_ref().is_ok_and(ExitStatus::success) {
            eprintln!("clients compete with what is measured, as chrt failed: {idle:?}");
        }
    };
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    Ok(builder
        .enable_all()
        .on_thread_start(lower_priority)
        .build()?)
}

async fn first_answer(coordinator: &Coordinator) -> Result<Operator> {
    let begun = Instant::now();
    loop {
        let connected = Operator::connect(coordinator).await;
        match connected {
            Ok(operator) => return Ok(operator),
            Err(error) if begun.elapsed() > ANSWERS => {
                return Err(error.context(coordinator.log_tail()));
            }
            Err(_) => tokio::time::sleep(POLL).await,
        }
    }
}

fn link(
    identity: AgentIdentity,
    world: &Arc<World>,
    presence: &Arc<Presence>,
) -> (Link<Agent>, watch::Sender<()>) {
    let outbox = Arc::new(Outbox::default());
    let handler = Agent::new(
        identity.node_name,
        identity.node_id,
        Arc::clone(world),
        Arc::clone(&outbox),
        Arc::clone(presence),
    );
    let (redial, asked) = watch::channel(());
    let link = Link {
        dialer: Dialer::new(Arc::new(Reloadable::new(identity.material))),
        endpoints: identity.endpoints,
        handler,
        outbox,
        redial: asked,
        logs: None,
    };
    (link, redial)
}

/// Raises the open-file limit, which counts sockets and is usually 1,024. Children inherit it. Only root may raise the hard limit.
pub(crate) fn allow_files() -> Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let more = hard.max(FILES);
    let raised = setrlimit(Resource::RLIMIT_NOFILE, more, more);
    raised.or_else(|_| setrlimit(Resource::RLIMIT_NOFILE, hard, hard))?;
    Ok(())
}

/// A folder in which a sync has its real cost: /tmp may be in memory.
pub(crate) fn on_disk() -> Result<TempDir> {
    let mut folder = tempfile::Builder::new();
    Ok(folder.prefix("quorate-bench-").tempdir_in("/var/tmp")?)
}
