//! Assembles and runs the daemon: store, auth, sessions, engine and listeners. One of several coordinators is a [`standby`] first.

mod forward;
mod mirror;
mod notify;
pub mod standby;

use crate::application::Application;
use crate::backups::{Backups, Sources};
use crate::coordinators::{self, Coordinators, Leading, State};
use crate::notifications::Notifications;
use crate::server::console_access::ConsoleAccess;
use crate::server::{self, AgentRuntime, Components};
use crate::{console, metrics};
use anyhow::Context;
use nix::fcntl::FlockArg;
use quorate_access::auth::Auth;
use quorate_access::epoch::{Epoch, machine};
use quorate_access::sessions::{SUPERSEDED, Sessions};
use quorate_artifacts::Artifacts;
use quorate_engine::Engine;
use quorate_engine::agents::bridge;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::VERSION;
use quorate_setup::config::Config;
use quorate_setup::coordinators::local::Local;
use quorate_state::artifacts::ArtifactChooser;
use quorate_state::migrations;
use quorate_store::Store;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The grace period for running calls at shutdown. systemd waits for 90 s.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

pub struct Daemon {
    pub parts: Components,
    /// The address that serves agents and operators.
    pub session_address: SocketAddr,
    pub enroll_address: SocketAddr,
    pub metrics_address: Option<SocketAddr>,
    /// Cancelled to stop the daemon, and when a listener exits unexpectedly.
    shutdown: CancellationToken,
    tasks: TaskTracker,
    _agents: AgentRuntime,
}

/// Runs until SIGTERM or SIGINT, or until a leader loses its leadership. systemd then starts it again, as a standby.
///
/// The future is boxed so that it is compiled in this crate, and not in its caller.
pub fn serve(config: Config) -> Pin<Box<dyn Future<Output = anyhow::Result<()>>>> {
    Box::pin(run(config))
}

async fn run(config: Config) -> anyhow::Result<()> {
    // Private keys are in memory, so forbid core dumps and ptrace by other processes of this user.
    nix::sys::prctl::set_dumpable(false).context("cannot disable core dumps")?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut asked_to_stop = std::pin::pin!(async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    });
    let _in_use = quorate_system::files::lock(&config.state_dir, FlockArg::LockSharedNonblock);
    std::sync::LazyLock::force(&quorate_setup::coordinators::local::PACKAGE_VERSION);
    let mut elected = None;
    if let Some(local) = Local::load(&config.state_dir)? {
        notify::ready();
        tokio::select! {
            () = &mut asked_to_stop => return Ok(()),
            () = notify::watchdog(None) => {}
            result = standby::until_elected(&config, local) => elected = Some(result?),
        }
    }
    let daemon = Daemon::start(&config, elected).await?;
    let watchdog = tokio::spawn(notify::watchdog(Some(Arc::clone(&daemon.parts.sessions))));
    notify::ready();
    tracing::info!(
        version = VERSION,
        epoch = daemon.parts.epoch.current(),
        sessions = %daemon.session_address,
        enrollment = %daemon.enroll_address,
        metrics = daemon.metrics_address.map(|at| at.to_string()),
        "the coordinator is serving"
    );
    let asked = tokio::select! {
        () = asked_to_stop => true,
        () = daemon.parts.coordinators.state.deposed.cancelled() => {
            tracing::warn!("this coordinator no longer leads");
            true
        }
        () = daemon.shutdown.cancelled() => false,
    };
    notify::stopping();
    watchdog.abort();
    daemon.stop().await;
    anyhow::ensure!(asked, "a listener exited unexpectedly");
    Ok(())
}

impl Daemon {
    /// One of several coordinators brings the store that it was `elected` to open.
    pub async fn start(
        config: &Config,
        elected: Option<(Store, Leading)>,
    ) -> Result<Self, Problem> {
        let state = &config.state_dir;
        // Listen first, so that agents queue while the store opens instead of being refused and backing off. A bind error is reported
        // later, because a locked store is the more informative error.
        let agents = AgentRuntime::start();
        let agents =
            agents.map_err(|error| Problem::new(Code::RuntimeFailed, error.to_string()))?;
        let session_listener = {
            let _runtime = agents.runtime.enter();
            listen(config.listen)
        };
        let (store, leading) = match elected {
            Some((store, leading)) => (Arc::new(store), Some(leading)),
            None => (Arc::new(Store::open(&state.join("store"))?), None),
        };
        migrations::migrate(&store).await?;
        match leading {
            // The store may later move to this machine's disk.
            Some(_) => machine::release(&store).await?,
            None => machine::claim(&store).await?,
        }
        let names = coordinators::names(config, &store)?;
        let auth = Arc::new(Auth::open(state, names, Arc::clone(&store))?);
        // Advance the epoch before any order is sent, so that orders of different runs are distinguishable.
        let epoch = Epoch::begin(Arc::clone(&store), Arc::clone(&auth)).await?;
        let epoch = Arc::new(epoch);

        let (sessions, events) = Sessions::new();
        let sessions = Arc::new(sessions);
        let artifacts = Artifacts::open(state.join("artifacts"), Arc::clone(&store))?;
        let artifacts = Arc::new(artifacts);
        let session_listener = session_listener?;
        let enroll_listener = listen(config.enroll_listen()?)?;
        let metrics = config.metrics.and_then(|at| metrics_listener(at, &store));
        let engine = Engine::start(
            Arc::clone(&store),
            Arc::new(bridge::SessionAgents::new(
                Arc::clone(&sessions),
                Arc::clone(&store),
                Arc::clone(&auth),
            )),
            Arc::new(ArtifactChooser::new(
                Arc::clone(&artifacts),
                Arc::clone(&store),
            )),
            epoch.current(),
            VERSION,
            events,
        )?;
        if epoch.newer().is_some() {
            engine.stop();
        }
        let (console, opened) = ConsoleAccess::new(
            config.console_settings(),
            Arc::clone(&store),
            Arc::clone(&auth),
            Arc::clone(&engine.shared),
        );
        console.resume().await;
        let coordinators = Arc::new(Coordinators {
            config: config.clone(),
            store: Arc::clone(&store),
            auth: Arc::clone(&auth),
            sessions: Arc::clone(&sessions),
            artifacts: Arc::clone(&artifacts),
            engine: Arc::clone(&engine),
            state: State::new(leading),
        });
        coordinators.record_store_version().await?;
        let transfers = Arc::default();
        let backups = Backups::new(Sources {
            engine: Arc::clone(&engine),
            transfers: Arc::clone(&transfers),
            artifacts: Arc::clone(&artifacts),
            auth: Arc::clone(&auth),
            config: Arc::new(config.clone()),
        });
        let parts = Components {
            notifications: Notifications::new(Arc::clone(&coordinators)),
            application: Application::new(
                Arc::clone(&engine),
                Arc::clone(&artifacts),
                coordinators.clone(),
                backups.clone(),
                state,
            ),
            store,
            auth,
            sessions,
            artifacts,
            engine,
            epoch,
            transfers,
            backups,
            console: Arc::new(console),
            coordinators,
        };

        let shutdown = CancellationToken::new();
        let tasks = TaskTracker::new();
        let session_address = local(&session_listener)?;
        let enroll_address = local(&enroll_listener)?;
        let metrics_address = metrics.as_ref().map(local).transpose()?;
        let token = || shutdown.clone();
        let mutual =
            server::serve_mutual(parts.clone(), session_listener, Handle::current(), token());
        let enroll = server::serve_enrollment(parts.clone(), enroll_listener, token());
        tasks.spawn_on(stop_on_exit(mutual, token()), &agents.runtime);
        tasks.spawn(stop_on_exit(enroll, token()));
        tasks.spawn(console::serve(parts.clone(), opened, token()));
        if let Some(listener) = metrics {
            tasks.spawn(metrics::serve(Some(parts.clone()), listener, token()));
        }
        tasks.spawn(Arc::clone(&parts.auth).housekeeping(token()));
        tasks.spawn(token().run_until_cancelled_owned(lead(parts.clone())));
        tasks.close();
        Ok(Daemon {
            parts,
            session_address,
            enroll_address,
            metrics_address,
            shutdown,
            tasks,
            _agents: agents,
        })
    }

    /// Closes the agents' sessions, waits for running calls, and closes the store.
    pub async fn stop(self) {
        self.parts.sessions.end_all("the coordinator is stopping");
        self.shutdown.cancel();
        // A standby takes over at once, and no call could write anything more.
        if let Some(leadership) = self.parts.coordinators.state.leadership() {
            self.parts.engine.stop();
            return leadership.resign().await;
        }
        if timeout(SHUTDOWN_GRACE, self.tasks.wait()).await.is_err() {
            tracing::warn!("some calls did not finish before shutdown");
        }
        self.parts.store.close().await;
    }
}

/// Metrics are optional, so a port that is in use only causes a notice.
fn metrics_listener(address: SocketAddr, store: &Store) -> Option<TcpListener> {
    match listen(address) {
        Ok(listener) => Some(listener),
        Err(problem) => {
            tracing::error!(%problem, "cannot serve metrics");
            store.notice(format!(
                "metrics are not served at {address}: {}. Set another `metrics` in coordinator.yaml and restart the coordinator",
                problem.what
            ));
            None
        }
    }
}

/// Manages the coordinators until agents follow a newer one. Then it stops the engine, and disconnects the remaining agents so that they
/// move too.
async fn lead(parts: Components) {
    let mut tasks = tokio::task::JoinSet::new();
    let _operating = parts.epoch.newer().is_none().then(|| {
        tasks.spawn(Arc::clone(&parts.coordinators).pulse());
        tasks.spawn(Arc::clone(&parts.coordinators).follow_upgrades());
        tasks.spawn(Arc::clone(&parts.application).run());
        tasks.spawn(Arc::clone(&parts.backups).run());
        tasks.spawn(Arc::clone(&parts.notifications).run());
        parts.engine.operate(parts.coordinators.clone())
    });
    parts.epoch.superseded().await;
    parts.engine.stop();
    parts.sessions.end_all(SUPERSEDED);
}

/// Shuts the daemon down when a listener exits, so that systemd restarts it.
async fn stop_on_exit(serve: impl Future<Output = ()>, shutdown: CancellationToken) {
    let _ends = shutdown.drop_guard();
    serve.await;
}

fn listen(address: SocketAddr) -> Result<TcpListener, Problem> {
    server::bind(address).map_err(|error| {
        Problem::new(Code::ListenFailed, format!("cannot listen: {error}"))
            .at(address.to_string())
            .next(format!(
                "see what uses the port: ss -ltnp 'sport = :{}'",
                address.port()
            ))
    })
}

fn local(listener: &TcpListener) -> Result<SocketAddr, Problem> {
    listener
        .local_addr()
        .map_err(|error| Problem::new(Code::ListenFailed, error.to_string()))
}

#[cfg(test)]
mod tests;
