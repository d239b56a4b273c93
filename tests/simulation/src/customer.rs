//! A customer who deploys each version of the vendor's application. They stop some changes, and repeat or discard failed ones.

use super::application::vendor::{Flaw, HANGS_MS, Vendor};
use super::coordinator::Coordinators;
use super::random::Random;
use super::requests::WHO;
use super::{World, faults};
use quorate_daemon::application::Application;
use quorate_model::helm::HookEvent;
use quorate_planner::application::Accepted;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

const POLL: Duration = Duration::from_secs(2);
/// This role's status lacks the forms, which are slow to make.
const VIEWER: &str = "viewer/simulation";
/// How long a hook hangs before the customer interrupts it.
const PATIENCE_MS: u64 = 40_000;
/// Without faults, a new claim has its volume after this time.
const GETS_VOLUME_WITHIN: Duration = Duration::from_secs(20);
/// Tasks that are due at one instant have all run after this many turns.
const TURNS_OF_AN_INSTANT: usize = 64;

/// Leads a schedule to a state that few reach by chance.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Plot {
    #[default]
    None,
    /// The customer stops each update whose hook runs after the objects have changed.
    LateHooksAreStopped,
    /// The only fault is that all machines lose power while a bad version rolls out, so that version is not put back.
    BadVersionStays,
}

pub struct Customer {
    pub world: Arc<World>,
    pub coordinators: Arc<Coordinators>,
    pub machines: Vec<String>,
    pub plot: Plot,
    pub vendor: Vendor,
    pub random: Random,
}

/// What the customer does after a change has failed.
#[derive(Clone, Copy)]
enum Reaction {
    Retry,
    Discard,
    AwaitNextVersion,
}

impl Customer {
    pub async fn try_versions(&mut self) {
        match self.plot == Plot::BadVersionStays {
            true => self.lose_power_under_a_bad_version().await,
            false => self.try_random_versions().await,
        }
    }

    async fn lose_power_under_a_bad_version(&mut self) {
        let world = Arc::clone(&self.world);
        world.lock().faults_over = true;
        self.install_good_version().await;
        self.stage(Some(Flaw::CrashingPod)).await;
        let outage = async {
            while !world.lock().application.has_attempt() {
                tokio::time::sleep(POLL).await;
            }
            world.names().iter().for_each(|name| world.power_off(name));
        };
        tokio::join!(biased; self.deploy(), outage);
    }

    /// Deploys a few versions, most of them bad.
    async fn try_random_versions(&mut self) {
        use Reaction::*;
        for number in 0..self.random.between(2, 4) {
            let is_bad = self.random.chance(if number == 0 { 300 } else { 700 });
            let flaw = is_bad.then(|| *self.random.pick(&Flaw::ALL));
            self.stage(flaw).await;
            let mut status = self.deploy().await;
            while status.failure.is_some() {
                match self.random.pick(&[Retry, Discard, AwaitNextVersion]) {
                    Retry => {}
                    Discard if !status.version.is_empty() => self.discard().await,
                    Discard | AwaitNextVersion => break,
                }
                status = self.deploy().await;
            }
        }
    }

    /// Without faults, it must be ready at the first attempt.
    pub async fn install_good_version(&mut self) {
        let version = self.stage(None).await;
        let status = self.deploy().await;
        let ApplicationStatus { state, failure, .. } = &status;
        if failure.is_some() || status.version != version || !is_ready(&status) {
            self.world.violated(format!(
                "the good version {version} does not install: the application is {state}, {failure:?}"
            ));
        }
    }

    /// Returns the name of the new version.
    async fn stage(&mut self, flaw: Option<Flaw>) -> String {
        let version = self.vendor.publish(flaw);
        let world = &self.world;
        world.trace(&format!("{} {flaw:?} {:?}", version.name, version.chart));
        let file = bytes::Bytes::from(version.installer());
        world.lock().application.versions.push(version.clone());
        let stage = |application: Arc<Application>| {
            let chunks = Box::pin(tokio_stream::once(Ok(file.clone())));
            async move {
                // Other threads write the file, and must not race with this one's tasks.
                for _ in 0..TURNS_OF_AN_INSTANT {
                    tokio::task::yield_now().await;
                }
                application.stage(WHO, chunks).await
            }
        };
        self.insist(stage).await;
        version.name
    }

    async fn discard(&self) {
        self.world.fault("a draft is discarded", "");
        let discard = |application: Arc<Application>| async move {
            let request = ConfigureApplicationRequest {
                discard: true,
                ..ConfigureApplicationRequest::default()
            };
            application.configure(WHO, request).await
        };
        self.insist(discard).await;
    }

    /// Chooses whether the backup and the copy of the next change fail, and whether the customer accepts that.
    async fn choose_ways_back(&mut self) -> Accepted {
        let show = |application: Arc<Application>| async move { application.show(VIEWER) };
        let status = self.insist(show).await;
        let state = &mut *self.world.lock();
        let has_faults = !state.faults_over;
        let mut happens = |per_mille| has_faults && self.random.chance(per_mille);
        state.application.ways_back.copies_fail = happens(200);
        state.application.ways_back.backups_fail = happens(150);
        let accepted = Accepted {
            no_copy: happens(300),
            no_backup: happens(300),
        };
        if !status.version.is_empty() && !status.staged_version.is_empty() {
            state.expect_ways_back(&status.staged_version, accepted);
        }
        accepted
    }

    /// Starts a pod that keeps writing to a claim, once there is a cluster for it.
    async fn start_database(&self, status: &ApplicationStatus) {
        let is_first = self
            .world
            .lock()
            .model
            .kubernetes
            .storage
            .workloads
            .is_empty();
        if is_first && !status.version.is_empty() {
            self.world.lock().model.create_workload("database", 1);
            tokio::time::sleep(GETS_VOLUME_WITHIN).await;
        }
    }

    /// Returns the status once the change has ended.
    async fn deploy(&mut self) -> ApplicationStatus {
        let accepted = self.choose_ways_back().await;
        let needs_acceptance = self.world.lock().application.procedure.needs_acceptance;
        let request = DeployApplicationRequest {
            machines: self.machines.clone(),
            accept_no_copy: accepted.no_copy || !needs_acceptance,
            accept_no_backup: accepted.no_backup || !needs_acceptance,
            ..DeployApplicationRequest::default()
        };
        let deploy = |application: Arc<Application>| {
            let request = request.clone();
            async move {
                // The answer to an earlier request may have been lost.
                if application.show(VIEWER)?.busy {
                    return Ok(());
                }
                let mut plan = application.deploy(WHO, request).await?;
                plan.refusals.pop().map_or(Ok(()), Err)
            }
        };
        self.insist(deploy).await;
        self.world.trace("a change begins");
        let world = Arc::clone(&self.world);
        let coordinators = Arc::clone(&self.coordinators);
        tokio::spawn(faults::during_change(
            Arc::clone(&world),
            Arc::clone(&coordinators),
        ));
        tokio::spawn(faults::during_operation(world, coordinators, true));
        self.follow().await;
        let show = |application: Arc<Application>| async move { application.show(WHO) };
        let status = self.insist(show).await;
        self.note_end(&status);
        self.start_database(&status).await;
        status
    }

    async fn follow(&mut self) {
        let world = &self.world;
        let stops = self.random.chance(300) && !world.lock().faults_over;
        let mut stop_ms = stops.then(|| world.now_ms() + self.random.between(0, 30_000));
        let mut hangs_since_ms = None;
        while self.status().is_none_or(|status| status.busy) {
            let now_ms = world.now_ms();
            let is_due = stop_ms.take_if(|stop_ms| *stop_ms <= now_ms).is_some();
            if is_due || (self.plot == Plot::LateHooksAreStopped && self.late_hook_runs()) {
                world.fault("a change is stopped", "");
                let request = StopApplicationChangeRequest {};
                self.ask(|application| async move { application.stop(WHO, request).await })
                    .await;
            }
            hangs_since_ms = self.hook_hangs().then(|| hangs_since_ms.unwrap_or(now_ms));
            if hangs_since_ms.is_some_and(|since_ms| now_ms - since_ms > PATIENCE_MS) {
                world.fault("a hook is interrupted", "");
                let request = InterruptMigrationsRequest {};
                self.ask(|application| async move { application.interrupt(WHO, request).await })
                    .await;
                hangs_since_ms = None;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Whether an update has changed the objects and runs a hook, while there are faults.
    fn late_hook_runs(&self) -> bool {
        let state = self.world.lock();
        let release = &state.application.release;
        let mut running = release.running(state.model.now_ms);
        let is_late = running.any(|job| job.hook.events.contains(&HookEvent::PostUpgrade));
        is_late && release.deployed().is_some() && !state.faults_over
    }

    fn hook_hangs(&self) -> bool {
        let state = self.world.lock();
        let mut running = state.application.release.running(state.model.now_ms);
        running.any(|job| job.hook.lasts_ms == HANGS_MS)
    }

    fn note_end(&self, status: &ApplicationStatus) {
        let ApplicationStatus { state, version, .. } = status;
        let failure = status.failure.as_ref().map(Problem::to_string);
        let world = &self.world;
        world.trace(&format!("the change ends: {state} {version} {failure:?}"));
        let what = match (failure, is_ready(status)) {
            (None, _) => "a change succeeds",
            (Some(_), true) => "a change fails, and a version is ready",
            (Some(_), false) => "a change fails, and no version is ready",
        };
        world.lock().application.count(what);
    }

    /// Checks the status too. `None` while no coordinator answers.
    pub fn status(&self) -> Option<ApplicationStatus> {
        let application = self.coordinators.active()?.application()?;
        let status = application.show(VIEWER).ok()?;
        if is_ready(&status) {
            self.world.lock().check_ready(&status.version);
        }
        Some(status)
    }

    /// Repeats the request until it is granted.
    async fn insist<T, F>(&self, request: impl Fn(Arc<Application>) -> F) -> T
    where
        F: Future<Output = Result<T, Problem>>,
    {
        loop {
            self.status();
            if let Some(answer) = self.ask(&request).await {
                return answer;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// `None` if the request is refused, or the coordinator dies.
    async fn ask<T, F>(&self, request: impl FnOnce(Arc<Application>) -> F) -> Option<T>
    where
        F: Future<Output = Result<T, Problem>>,
    {
        let coordinator = self.coordinators.active()?;
        let mut restarts = coordinator.site().run.subscribe();
        let answer = tokio::select! {
            biased;
            _ = restarts.changed() => return None,
            answer = request(coordinator.application()?) => answer,
        };
        let trace = |problem: &Problem| self.world.trace(&format!("refused: {problem}"));
        answer.inspect_err(trace).ok()
    }
}

fn is_ready(status: &ApplicationStatus) -> bool {
    status.state == ApplicationState::Ready.to_string()
}
