//! The coordinators' processes: the real engine and store transactions, on a simulated disk and network.

mod application;

use super::World;
use super::network::{Network, VERSION};
use super::site::{SITES, Site};
use application::OnlyHelm;
use quorate_daemon::application::Application;
use quorate_engine::Engine;
use quorate_engine::agents::AgentEvent;
use quorate_engine::shared::machines::Machines;
use quorate_engine::shared::{Choose, Decide, Shared};
use quorate_planner::coordinators::{CoordinatorFacts, CoordinatorStep};
use quorate_proto::sync::lock;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use quorate_setup::backup::discard_work_in_progress;
use quorate_state::ArtifactChoice;
use quorate_state::desired::ArtifactNeeds;
use quorate_store::{Store, StoreError};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use ulid::Ulid;

/// The capacity of the engine's event channel, as in the daemon.
const EVENTS: usize = 1_024;
/// A real leader stops before its lease ends. This is a whole lease longer.
const DEPOSED_RUNS: Duration = Duration::from_secs(7);

pub struct Coordinator {
    world: Arc<World>,
    at: usize,
    setup: Setup,
    engine: Mutex<Option<Arc<Engine>>>,
    application: Mutex<Option<Arc<Application>>>,
}

/// How a coordinator differs from the usual one.
#[derive(Clone, Default)]
struct Setup {
    decide: Option<Decide>,
    choose: Option<Choose>,
    /// It has a vendor's application, and this folder for its files.
    state_directory: Option<PathBuf>,
}

pub struct Coordinators {
    world: Arc<World>,
    pub all: [Arc<Coordinator>; SITES],
}

impl Coordinators {
    pub fn new(world: &Arc<World>, decide: Option<&Decide>, choose: Option<Choose>) -> Arc<Self> {
        let setup = Setup {
            decide: decide.cloned(),
            choose,
            state_directory: None,
        };
        Coordinators::with(world, &setup)
    }

    pub fn with_application(world: &Arc<World>, state_directory: &Path) -> Arc<Self> {
        let setup = Setup {
            state_directory: Some(state_directory.to_owned()),
            ..Setup::default()
        };
        Coordinators::with(world, &setup)
    }

    fn with(world: &Arc<World>, setup: &Setup) -> Arc<Self> {
        Arc::new(Coordinators {
            world: Arc::clone(world),
            all: std::array::from_fn(|at| Coordinator::new(world, at, setup.clone())),
        })
    }

    /// The coordinator that operators call.
    pub fn active(&self) -> Option<&Coordinator> {
        let at = *self.world.active.borrow();
        self.all.get(at?).map(|it| &**it)
    }

    pub fn engine(&self) -> Option<Arc<Engine>> {
        self.active()?.engine()
    }

    /// Picks a coordinator that exists, usually the active one.
    pub fn any(&self, number: u64) -> &Coordinator {
        let moved = *self.world.active.borrow() == Some(1);
        &self.all[usize::from(moved && !number.is_multiple_of(4))]
    }

    pub fn start(&self) {
        self.all.iter().for_each(|it| it.start());
    }

    pub fn crash(&self) {
        self.all.iter().for_each(|it| it.crash());
    }
}

pub struct NoArtifacts;

impl ArtifactChoice for NoArtifacts {
    fn choose(&self, _: &ArtifactNeeds) -> Vec<ArtifactRef> {
        Vec::new()
    }
}

impl Coordinator {
    fn new(world: &Arc<World>, at: usize, setup: Setup) -> Arc<Self> {
        let coordinator = Arc::new(Coordinator {
            world: Arc::clone(world),
            at,
            setup,
            engine: Mutex::default(),
            application: Mutex::default(),
        });
        tokio::spawn(Arc::clone(&coordinator).step_down());
        coordinator
    }

    pub fn site(&self) -> &Site {
        &self.world.sites[self.at]
    }

    pub fn engine(&self) -> Option<Arc<Engine>> {
        lock(&self.engine).clone()
    }

    pub fn application(&self) -> Option<Arc<Application>> {
        lock(&self.application).clone()
    }

    /// Starts or ends the application's loop too.
    fn set(&self, engine: Option<Arc<Engine>>) -> Option<Arc<Engine>> {
        let parts = engine.as_ref().zip(self.setup.state_directory.as_ref());
        let started = parts.map(|(engine, folder)| application::start(&self.world, engine, folder));
        *lock(&self.application) = started.transpose().unwrap_or_else(|problem| {
            let violation = format!("the application's loop does not start: {problem}");
            self.world.violated(violation);
            None
        });
        std::mem::replace(&mut lock(&self.engine), engine)
    }

    /// A superseded coordinator is not started: it would only answer reads, and the simulation makes none.
    pub fn start(&self) {
        let world = &self.world;
        let site = self.site();
        if self.engine().is_some() || !*site.may_decide.borrow() {
            return;
        }
        let store = Arc::new(Store::simulated(&site.disk));
        let (sender, events) = mpsc::channel::<AgentEvent>(EVENTS);
        let epoch = site.epoch() + 1;
        world.lock().sessions[self.at].events = Some(sender);
        let clock = Arc::clone(world);
        let ids = Arc::clone(world);
        let artifacts: Arc<dyn ArtifactChoice> = match self.setup.state_directory {
            Some(_) => Arc::new(OnlyHelm),
            None => Arc::new(NoArtifacts),
        };
        let shared = Shared::new(
            store,
            Arc::new(Network {
                world: Arc::clone(world),
                at: self.at,
                epoch,
            }),
            artifacts,
            epoch,
            VERSION,
            Arc::new(move || clock.now_ms()),
        )
        .with_ids(Arc::new(move || {
            let now = ids.now_ms();
            let mut state = ids.lock();
            let random =
                u128::from(state.random.next()) << 16 | u128::from(state.model.next_id() & 0xffff);
            Ulid::from_parts(now, random)
        }));
        let mut shared = match &self.setup.decide {
            Some(decide) => shared.with_decide(Arc::clone(decide)),
            None => shared,
        };
        shared.choose = self.setup.choose.unwrap_or(shared.choose);
        match Engine::start_with(shared, events) {
            Ok(engine) => {
                if world.lock().is_upgraded {
                    // The engine operates them until its process ends.
                    std::mem::forget(engine.operate(Arc::new(Alone)));
                }
                self.set(Some(engine));
                site.run.send_modify(|number| *number += 1);
                world.trace(&format!("the coordinator starts, epoch {epoch:x}"));
            }
            Err(problem) => world.violated(format!("the coordinator does not start: {problem}")),
        }
    }

    /// Kills the process, as SIGKILL or a power cut does.
    pub fn crash(&self) {
        let Some(engine) = self.set(None) else {
            return;
        };
        let world = &self.world;
        let site = self.site();
        site.recorder().crash();
        site.disk.crash();
        engine.stop();
        site.run.send_modify(|number| *number += 1);
        let contents = site.disk.contents();
        // Operations that the backup did not hold are lost with the old site.
        let active = *world.active.borrow() == Some(self.at);
        let mut state = world.lock();
        state.sessions[self.at].forget();
        state.checks.disk(&contents, active);
    }

    /// The process dies, and starts again after this time. If it has standbys, one takes over at once instead, on the same records. The
    /// leader may then have only lost its lease: its writes fail, but it runs on with its agents until it notices.
    pub async fn fail(&self, lasts: Duration) {
        let world = &self.world;
        let site = self.site();
        let Some(deposed) = world.has_standbys.then(|| self.set(None)).flatten() else {
            self.crash();
            tokio::time::sleep(lasts).await;
            return self.start();
        };
        world.fault("a standby takes over", "");
        let epoch = site.epoch();
        site.recorder().crash();
        site.run.send_modify(|number| *number += 1);
        world.lock().sessions[self.at].depose(epoch);
        self.start();
        let world = Arc::clone(world);
        let at = self.at;
        // In a task, because the end of the faults drops this call.
        tokio::spawn(async move {
            tokio::time::sleep(lasts.min(DEPOSED_RUNS)).await;
            deposed.stop();
            world.lock().sessions[at].forget_deposed(epoch);
        });
    }

    /// Stops the coordinator once it learns that a newer one has taken over.
    async fn step_down(self: Arc<Self>) {
        let mut may_decide = self.site().may_decide.subscribe();
        while may_decide.wait_for(|it| *it).await.is_ok()
            && may_decide.wait_for(|it| !*it).await.is_ok()
        {
            self.crash();
        }
    }

    /// Restores the backup on this site's disk, so that the coordinator can be started.
    pub async fn restore(&self) -> Result<(), StoreError> {
        let store = Store::simulated(&self.site().disk);
        let forgotten = discard_work_in_progress(&store, self.world.now_ms())?;
        store.commit(forgotten.change).await?;
        // A restored coordinator starts a cluster that was shut down, unless the shutdown is requested again.
        self.world.lock().checks.expect_shutdown(false);
        self.site().may_decide.send_replace(true);
        Ok(())
    }
}

/// The machines of a single coordinator. Their loop runs the controller of agents.
struct Alone;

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
