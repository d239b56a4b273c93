//! The same load on well-known servers from Debian's packages: the same number of mutual TLS connections, an update to
//! one client, to each and to all, and reconnection after a crash. The clients connect as quorate's agents do, but
//! share one certificate.
//!
//! [`etcd`] uses durable writes and watches. [`nats`] uses subjects, which are not durable.

mod client;
mod etcd;
mod nats;
mod pki;

pub use etcd::Etcd;
pub use nats::Nats;

use super::report::{Report, Subject};
use super::size::each;
use super::{MIB, figures};
use crate::loadgen::fleet::{crowd, on_disk};
use crate::loadgen::presence::Presence;
use crate::loadgen::{Usage, ports};
use anyhow::{Context, Result, ensure};
use client::Crowd;
use pki::Pki;
use std::future::Future;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// The same number as for quorate.
const ONE_BY_ONE: usize = 1_000;
/// The fastest broadcast counts, because other work on the machine only adds time.
const BROADCASTS: usize = 3;
/// The limits for the server's first response, and for all clients to connect.
const ANSWERS: Duration = Duration::from_secs(20);
const CONNECTED: Duration = Duration::from_secs(120);
const ARRIVES: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// A kind of server.
pub trait Peer: Send + Sync + Sized + 'static {
    const SUBJECT: Subject;
    /// What a client holds open.
    type Stream: Send;
    /// The connection that publishes updates.
    type Writer: Send;

    fn new(pki: Pki, ports: [u16; 2]) -> Result<Self>;
    fn version() -> Result<String>;
    /// The server's command, with all its files in this directory.
    fn command(&self, folder: &Path) -> Result<Command>;
    /// Connects a client, which receives every update from then on.
    fn open(&self, number: usize) -> impl Future<Output = Result<Self::Stream>> + Send;
    /// Waits for the next update.
    fn next(stream: &mut Self::Stream) -> impl Future<Output = Result<()>> + Send;
    fn writer(&self) -> impl Future<Output = Result<Self::Writer>> + Send;
    fn publish_one(
        writer: &mut Self::Writer,
        number: usize,
    ) -> impl Future<Output = Result<()>> + Send;
    /// Sends a separate update to each client, as fast as the server accepts them.
    fn publish_each(
        writer: &mut Self::Writer,
        clients: usize,
    ) -> impl Future<Output = Result<()>> + Send;
    fn publish_all(writer: &mut Self::Writer) -> impl Future<Output = Result<()>> + Send;
}

pub fn measure<P: Peer>(report: &mut Report, clients: usize) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    report.version(P::SUBJECT, P::version()?);
    let theirs = crowd()?;
    let measured = runtime.block_on(async {
        let mut server = Server::<P>::start().await?;
        let mut crowd = Crowd::new(&server.peer, clients, theirs.handle());
        all_connected(&crowd.presence, 0, clients).await?;
        memory(report, &server, clients).await?;
        let mut writer = server.peer.writer().await?;
        one_by_one::<P>(report, &mut crowd, &mut writer, clients).await?;
        to_all::<P>(report, &mut crowd, &mut writer, clients).await?;
        to_each::<P>(report, &mut crowd, &mut writer, clients).await?;
        drop(writer);
        storm(report, &mut server, &crowd.presence, clients).await
    });
    runtime.shutdown_background();
    theirs.shutdown_background();
    measured
}

async fn memory<P: Peer>(report: &mut Report, server: &Server<P>, clients: usize) -> Result<()> {
    sleep(super::SETTLED).await;
    let resident = server.usage()?.resident as f64 / MIB;
    let memory = resident * 1000.0 / clients as f64;
    report.one(&figures::MEMORY, clients, P::SUBJECT, memory)
}

async fn one_by_one<P: Peer>(
    report: &mut Report,
    crowd: &mut Crowd,
    writer: &mut P::Writer,
    clients: usize,
) -> Result<()> {
    let mut took = Vec::new();
    for turn in 0..ONE_BY_ONE {
        let begun = Instant::now();
        P::publish_one(writer, turn % clients).await?;
        let arrived = crowd.updates(1).await?;
        took.extend(arrived.iter().map(|at| at.saturating_duration_since(begun)));
    }
    report.times(&figures::ORDER, clients, P::SUBJECT, took)
}

async fn to_all<P: Peer>(
    report: &mut Report,
    crowd: &mut Crowd,
    writer: &mut P::Writer,
    clients: usize,
) -> Result<()> {
    let mut quickest = Duration::MAX;
    for _ in 0..BROADCASTS {
        let begun = Instant::now();
        P::publish_all(writer).await?;
        let arrived = crowd.updates(clients).await?;
        let last = arrived.into_iter().max().context("no clients")?;
        quickest = quickest.min(last.saturating_duration_since(begun));
    }
    let seconds = quickest.as_secs_f64();
    report.one(&figures::FAN_OUT, clients, P::SUBJECT, seconds)
}

async fn to_each<P: Peer>(
    report: &mut Report,
    crowd: &mut Crowd,
    writer: &mut P::Writer,
    clients: usize,
) -> Result<()> {
    let begun = Instant::now();
    P::publish_each(writer, clients).await?;
    let arrived = crowd.updates(clients).await?;
    let last = arrived.into_iter().max().context("no clients")?;
    let seconds = last.saturating_duration_since(begun).as_secs_f64();
    report.one(&figures::BROADCAST, clients, P::SUBJECT, seconds)
}

async fn storm<P: Peer>(
    report: &mut Report,
    server: &mut Server<P>,
    presence: &Presence,
    clients: usize,
) -> Result<()> {
    let (begun, before) = (Instant::now(), presence.entered());
    server.crash()?;
    all_connected(presence, before, clients).await?;
    let wall = begun.elapsed().as_secs_f64();
    report.one(&figures::STORM, clients, P::SUBJECT, wall)?;
    let cpu = each(server.usage()?.cpu, clients);
    report.one(&figures::STORM_CPU, clients, P::SUBJECT, cpu)
}

async fn all_connected(presence: &Presence, before: usize, clients: usize) -> Result<()> {
    let all = timeout(CONNECTED, presence.returned(before, clients)).await;
    let there = presence.there();
    all.with_context(|| format!("{there} of {clients} clients are connected"))
}

struct Server<P> {
    peer: Arc<P>,
    folder: TempDir,
    process: Child,
}

impl<P: Peer> Server<P> {
    /// Returns once the server responds.
    async fn start() -> Result<Self> {
        let folder = on_disk()?;
        let peer = P::new(Pki::new(folder.path())?, ports::two_free()?)?;
        let process = run(&peer, folder.path())?;
        let server = Server {
            peer: Arc::new(peer),
            folder,
            process,
        };
        let begun = Instant::now();
        while let Err(error) = server.peer.writer().await {
            ensure!(
                begun.elapsed() < ANSWERS,
                "{} never answered: {error:#}",
                P::SUBJECT
            );
            sleep(POLL).await;
        }
        Ok(server)
    }

    /// Kills the server and restarts it immediately.
    fn crash(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.process = run(&*self.peer, self.folder.path())?;
        Ok(())
    }

    fn usage(&self) -> Result<Usage> {
        Usage::of(self.process.id())
    }
}

impl<P> Drop for Server<P> {
    fn drop(&mut self) {
        // Killing fails if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn run<P: Peer>(peer: &P, folder: &Path) -> Result<Child> {
    let mut command = peer.command(folder)?;
    let log = std::fs::File::options()
        .create(true)
        .append(true)
        .open(folder.join("log"))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?);
    command.stderr(log);
    let program = command.get_program().to_owned();
    command.spawn().with_context(|| {
        format!(
            "cannot run {} (tests/run bench installs it)",
            program.display()
        )
    })
}

fn first_line(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(text.lines().next().unwrap_or_default().to_owned())
}
