//! A coordinator and its simulated agents, which enroll with real tokens and connect through the agent's own link.

use super::agent::Agent;
use super::cluster::{self, Node, Role};
use super::coordinator::Coordinator;
use super::enrollment::enroll_all;
use super::operator::Operator;
use super::presence::Presence;
use super::world::World;
use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use quorate_pki::KeyRequest;
use quorate_tests::lab::eventually;
use std::collections::BTreeMap;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The deadline for the coordinator's first answer.
const ANSWERS: Duration = Duration::from_secs(20);
/// The deadline for ten thousand sessions to connect, on two shared cores.
const CONNECTED: Duration = Duration::from_secs(120);
/// The deadline for thousands of joins.
const APPLIED: Duration = Duration::from_secs(180);
/// Open files other than sockets: the store, logs and libraries.
const OTHER_FILES: u64 = 200;
/// More than the number of connections that one coordinator accepts.
const FILES: u64 = 30_000;

/// The fields are dropped in this order, so the agents end before the coordinator, and the coordinator before its folder.
pub struct Fleet {
    /// Runs the control planes and the operator's calls, so that neither waits behind thousands of handshakes.
    runtime: Runtime,
    /// Runs the workers.
    crowd: Runtime,
    pub coordinator: Coordinator,
    world: Arc<World>,
    operator: Operator,
    presence: Arc<Presence>,
    links: BTreeMap<String, LinkHandle>,
    _folder: TempDir,
}

struct LinkHandle {
    stop: CancellationToken,
    redial: watch::Sender<()>,
}

impl Fleet {
    /// Starts a coordinator, and enrolls and connects the nodes.
    pub fn new(nodes: &[Node]) -> Result<Self> {
        allow_files()?;
        // A sync has its real cost there, while /tmp may be in memory.
        let folder = TempDir::with_prefix_in("quorate-bench-", "/var/tmp")?;
        let coordinator = Coordinator::start(folder.path())?;
        let runtime = Runtime::new()?;
        let connect = || runtime.block_on(Operator::connect(&coordinator)).map(Some);
        let operator = eventually(ANSWERS, "the coordinator to answer", connect);
        let mut fleet = Fleet {
            operator: operator.with_context(|| coordinator.log_tail())?,
            runtime,
            crowd: crowd()?,
            coordinator,
            world: Arc::default(),
            presence: Arc::default(),
            links: BTreeMap::new(),
            _folder: folder,
        };
        fleet.add(nodes)?;
        Ok(fleet)
    }

    /// Enrolls and connects more nodes.
    pub fn add(&mut self, nodes: &[Node]) -> Result<()> {
        let files = (self.links.len() + nodes.len()) as u64 + OTHER_FILES;
        let (allowed, _) = getrlimit(Resource::RLIMIT_NOFILE)?;
        ensure!(
            files <= allowed,
            "{files} open files are needed and {allowed} allowed: raise the hard limit (ulimit -Hn)"
        );
        let mut roles = BTreeMap::new();
        for node in nodes {
            self.world.add(&node.name, &node.address, node.role);
            roles.insert(&node.name, node.role);
        }
        for identity in self.runtime.block_on(enroll_all(&self.operator, nodes))? {
            let name = identity.node_name.clone();
            let (redial, asked) = watch::channel(());
            let link = Agent::link(identity, &self.world, &self.presence, asked);
            let stop = CancellationToken::new();
            let runtime = match roles.get(&name) {
                Some(Role::Member) => &self.runtime,
                _ => &self.crowd,
            };
            runtime.spawn(link.run(stop.clone()));
            self.links.insert(name, LinkHandle { stop, redial });
        }
        self.returned(0, self.links.len())
    }

    /// Applies [`cluster::file`], and waits for the operation.
    pub fn apply(&self, nodes: &[Node], mark: usize) -> Result<()> {
        let file = cluster::file(nodes, mark);
        let applied = async { timeout(APPLIED, self.operator.apply(&file)).await };
        self.runtime
            .block_on(applied)
            .with_context(|| format!("apply takes longer than {APPLIED:?}"))?
    }

    /// Has the cluster sign user certificates one after another, and returns the time of each call.
    pub fn sign(&self, count: usize) -> Result<Vec<Duration>> {
        let key = KeyRequest::generate()?;
        let sign = |_| {
            let begun = Instant::now();
            self.runtime.block_on(self.operator.sign(&key))?;
            Ok(begun.elapsed())
        };
        (0..count).map(sign).collect()
    }

    /// Stops the agent and revokes its node.
    pub fn revoke(&mut self, name: &str) -> Result<()> {
        if let Some(link) = self.links.remove(name) {
            link.stop.cancel();
        }
        self.runtime.block_on(self.operator.revoke(name))
    }

    /// Kills and restarts the coordinator, and waits until all agents are back.
    pub fn crash_coordinator(&mut self) -> Result<()> {
        let before = self.presence.entered();
        self.coordinator.crash()?;
        self.returned(before, self.links.len())?;
        self.dial_operator()
    }

    /// Reconnects the administrator, whose connection the coordinator closes after an hour.
    pub fn dial_operator(&mut self) -> Result<()> {
        self.operator = self
            .runtime
            .block_on(Operator::connect(&self.coordinator))?;
        Ok(())
    }

    /// Ends the sessions of these agents and waits until all are back. They redial at once, as after a certificate renewal.
    pub fn redial<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Result<()> {
        let before = self.presence.entered();
        let mut count = 0;
        for link in names.into_iter().filter_map(|name| self.links.get(name)) {
            link.redial.send_replace(());
            count += 1;
        }
        self.returned(before, count)
    }

    /// Waits for `count` sessions that were opened after the first `before` ones.
    fn returned(&self, before: usize, count: usize) -> Result<()> {
        let all = async { timeout(CONNECTED, self.presence.returned(before, count)).await };
        self.runtime.block_on(all).with_context(|| {
            let there = self.presence.there();
            let log = self.coordinator.log_tail();
            format!("only {there} of {count} agents are connected; the coordinator's log ends with: {log}")
        })
    }
}

/// A runtime for thousands of clients. They stand for machines with their own CPUs, so they yield to the server and the measurements.
fn crowd() -> Result<Runtime> {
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

/// Raises the open-file limit, which counts sockets and is usually 1,024. Children inherit it. Only root may raise the hard limit.
fn allow_files() -> Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let more = hard.max(FILES);
    let raised = setrlimit(Resource::RLIMIT_NOFILE, more, more);
    raised.or_else(|_| setrlimit(Resource::RLIMIT_NOFILE, hard, hard))?;
    Ok(())
}
