//! The orders for the application's release, on the model of Helm.
//!
//! The choice of the Helm command is the agent's own. The steps around it follow those of the same names in the agent's
//! `addons.rs` and `helm.rs`, which need a real API server.

mod revisions;

use super::{Abort, Worker};
use crate::application::Application;
use crate::application::vendor::{CHART, Version};
use quorate_agent::helm::decide::{Decision, Facts};
use quorate_agent::kubernetes::health::addons::{Addon, Attempt};
use quorate_model::helm::{
    Chart, Command, DeletePolicy, Failure, HookEvent, Hooks, JobPhase, Kind, Pods, Progress,
    Request, Status,
};
use quorate_proto::v1::{ApplyManifests, Code, Problem};
use revisions::{mark_newest_failed, newest_chart, newest_number};
use std::time::Duration;

const POLL_MS: u64 = 500;
const OTHER_HELM_GRACE_MS: u64 = 2_000;
const REVISIONS_KEPT: usize = 5;

pub async fn apply(worker: &Worker, order_id: &str, action: &ApplyManifests) -> Result<(), Abort> {
    let world = &worker.world;
    if world.machine(&worker.name, |machine| {
        machine.markers.manifests == action.digest
    }) {
        return Ok(());
    }
    let charts = action.manifests.iter().flat_map(|addon| &addon.chart);
    for chart in charts {
        let versions = world.lock().application.versions.clone();
        let mut versions = versions.into_iter();
        let version = versions.find(|version| version.archive == chart.archive);
        let installer = Installer {
            worker,
            version: version.ok_or_else(|| Problem::new(Code::OrderMalformed, "unknown chart"))?,
            keeps_data: chart.keep_data,
            timeout_ms: u64::from(action.wait_seconds) * 1_000,
        };
        tokio::select! {
            biased;
            cancelled = cancellation(worker, order_id) => return Err(cancelled),
            installed = installer.install() => installed?,
        }
    }
    worker.work(1, 20).await?;
    world.machine(&worker.name, |machine| {
        machine.markers.manifests.clone_from(&action.digest);
    });
    Ok(())
}

async fn cancellation(worker: &Worker, order_id: &str) -> Abort {
    let world = &worker.world;
    while !world.machine(&worker.name, |machine| machine.cancelled.contains(order_id)) {
        tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
    }
    match worker.is_alive() {
        true => Problem::new(Code::OrderCancelled, "the step was cancelled").into(),
        false => Abort::Died,
    }
}

pub async fn interrupt_jobs(worker: &Worker) -> Result<(), Abort> {
    let interrupt = |application: &mut Application, now_ms| {
        for hook in newest_chart(&application.release).hooks {
            application.release.interrupt_job(&hook.name, now_ms);
        }
    };
    call(worker, interrupt).await
}

/// One request to the machine's own API server. Anything may happen between two of them.
async fn call<T>(
    worker: &Worker,
    request: impl FnOnce(&mut Application, u64) -> T,
) -> Result<T, Abort> {
    worker.work(2, 40).await?;
    let world = &worker.world;
    let (answer, lines) = {
        let state = &mut *world.lock();
        if !state.model.api_ready(&worker.name) {
            let what = "the API server does not answer";
            return Err(Problem::new(Code::ApiUnavailable, what).into());
        }
        let answer = request(&mut state.application, state.model.now_ms);
        (answer, state.check_release())
    };
    for line in lines {
        world.trace(&format!("{}: {line}", worker.name));
    }
    Ok(answer)
}

/// Brings the release to one version.
struct Installer<'a> {
    worker: &'a Worker,
    version: Version,
    keeps_data: bool,
    timeout_ms: u64,
}

impl Installer<'_> {
    async fn call<T>(&self, request: impl FnOnce(&mut Application, u64) -> T) -> Result<T, Abort> {
        call(self.worker, request).await
    }

    /// Repeats the request until it returns true. Fails if the API server does not answer for the whole timeout.
    async fn poll(
        &self,
        mut request: impl FnMut(&mut Application, u64) -> bool,
    ) -> Result<(), Abort> {
        let world = &self.worker.world;
        let mut answered_ms = world.now_ms();
        loop {
            match self.call(&mut request).await {
                Ok(true) => return Ok(()),
                Ok(false) => answered_ms = world.now_ms(),
                Err(Abort::Failed(_)) if world.now_ms() - answered_ms < self.timeout_ms => {}
                Err(abort) => return Err(abort),
            }
            tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
        }
    }

    async fn newest(&self) -> Result<u64, Abort> {
        self.call(|application, _| newest_number(&application.release))
            .await
    }

    async fn write(&self, record: &Addon) -> Result<(), Abort> {
        self.call(|application, _| application.record = record.clone())
            .await
    }

    async fn install(&self) -> Result<(), Abort> {
        let take_over = |application: &mut Application, _| {
            application.applied_by.clone_from(&self.worker.name);
            application.record.clone()
        };
        let mut record = self.call(take_over).await?;
        self.change_release(&mut record).await?;
        let revision = self.newest().await?.to_string();
        record.rolled_out.take_if(|earlier| *earlier != revision);
        record.applied = true;
        self.write(&record).await?;
        self.roll_out().await?;
        record.attempt = None;
        record.rolled_out = Some(revision);
        record.last_good.clone_from(&record.rolled_out);
        self.write(&record).await
    }

    async fn change_release(&self, record: &mut Addon) -> Result<(), Abort> {
        let decision = self.prepare(record).await?;
        record.attempt = match decision {
            Decision::Install | Decision::Reinstall => {
                record.rolled_out = None;
                record.last_good = None;
                Some(Attempt::Installation)
            }
            Decision::Upgrade => Some(Attempt::Upgrade),
            Decision::RollBack { .. } => None,
            Decision::Keep | Decision::Abandon(_) | Decision::Refuse => {
                record.attempt = record.attempt_at(self.newest().await?);
                return Ok(());
            }
        };
        self.write(record).await?;
        self.change(decision).await
    }

    async fn prepare(&self, record: &Addon) -> Result<Decision, Abort> {
        let mut decision = self.decide(record).await?;
        if ![Decision::Keep, Decision::Refuse].contains(&decision) {
            self.settle().await?;
            decision = self.decide(record).await?;
        }
        if let Decision::Abandon(_) = decision {
            self.note(decision);
            self.call(|application, _| mark_newest_failed(&mut application.release))
                .await?;
            decision = self.decide(record).await?;
        }
        self.note(decision);
        if matches!(decision, Decision::Refuse | Decision::Abandon(_)) {
            let what = "the release has a pending revision, and quorate has not started that";
            return Err(Problem::new(Code::ManifestsRefused, what).into());
        }
        Ok(decision)
    }

    async fn decide(&self, record: &Addon) -> Result<Decision, Abort> {
        self.call(|application, now_ms| {
            let release = &application.release;
            let attempt = record.attempt_at(newest_number(release));
            let is_ready = application.pods(now_ms) == Some(Pods::Serve);
            (application.procedure.decide)(Facts {
                history: &revisions::list(release),
                digest: &self.version.name,
                last_good: record.last_good_revision(),
                was_never_ready: attempt == Some(Attempt::Installation) && !is_ready,
                must_repeat_job: false,
            })
        })
        .await
    }

    fn note(&self, decision: Decision) {
        let Worker { world, name, .. } = self.worker;
        let history = revisions::describe(&world.lock().application.release);
        let version = &self.version.name;
        world.trace(&format!(
            "{name}: {decision:?} for {version} after {history}"
        ));
        world.lock().application.count(match decision {
            Decision::Keep => "an agent keeps the release",
            Decision::Install => "an agent installs",
            Decision::Reinstall => "an agent installs again",
            Decision::Upgrade => "an agent upgrades",
            Decision::RollBack { .. } => "an agent rolls back",
            Decision::Abandon(_) => "an agent abandons a pending revision",
            Decision::Refuse => "an agent refuses a pending revision",
        });
    }

    /// Waits for the hooks of the newest revision, and deletes those that Helm would not replace.
    async fn settle(&self) -> Result<(), Abort> {
        let read = |application: &mut Application, _| newest_chart(&application.release);
        let chart = self.call(read).await?;
        while self.await_hooks(&chart).await? {
            tokio::time::sleep(Duration::from_millis(OTHER_HELM_GRACE_MS)).await;
        }
        if self.worker.world.lock().application.applied_by != self.worker.name {
            let what = "another control plane has taken over the add-ons";
            return Err(Problem::new(Code::NotReady, what).into());
        }
        for hook in &chart.hooks {
            if !hook.has_policy(DeletePolicy::BeforeHookCreation) {
                self.call(|application, now_ms| application.release.delete_job(&hook.name, now_ms))
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns whether any had not ended.
    async fn await_hooks(&self, chart: &Chart) -> Result<bool, Abort> {
        let mut has_waited = false;
        for hook in &chart.hooks {
            self.poll(|application, now_ms| {
                let job = application.release.job(&hook.name);
                let runs = job.is_some_and(|job| job.phase(now_ms) == JobPhase::Running);
                let waits = runs && application.procedure.awaits_hooks;
                has_waited |= waits;
                !waits
            })
            .await?;
        }
        Ok(has_waited)
    }

    async fn change(&self, decision: Decision) -> Result<(), Abort> {
        // It fetches Helm.
        self.worker.work(100, 1_000).await?;
        let read = |application: &mut Application, _| revisions::list(&application.release);
        let history = self.call(read).await?;
        if self.keeps_data {
            self.call(|application, _| keep_data(application)).await?;
        }
        if let Decision::RollBack { to, failed } = decision {
            return self.roll_back(to, failed).await;
        }
        let newest = history.last();
        if newest.is_some_and(|newest| newest.status.is_pending()) {
            self.call(|application, _| mark_newest_failed(&mut application.release))
                .await?;
        }
        if decision == Decision::Upgrade {
            self.worker.world.lock().check_migration(&self.version.name);
            return self.upgrade(Hooks::Run).await;
        }
        if decision == Decision::Reinstall {
            self.clear_failed_installation().await?;
            for revision in history.iter().rev() {
                self.delete_revision(revision.number).await?;
            }
        }
        let request = Request::Install {
            chart: self.version.chart.clone(),
            labels: revisions::labels(&self.version.name, self.newest().await? + 1),
        };
        Ok(self.helm(request).await??)
    }

    /// Deletes the objects that differ from the next ones, unless they hold data.
    async fn clear_failed_installation(&self) -> Result<(), Abort> {
        self.call(|application, _| {
            for object in newest_chart(&application.release).objects {
                let differs = self.version.chart.object(&object.name) != Some(&object);
                if differs && object.kind != Kind::Claim {
                    application.release.delete(&object.name);
                }
            }
        })
        .await
    }

    async fn delete_revision(&self, number: u64) -> Result<(), Abort> {
        self.call(|application, _| drop(application.release.history.remove(&number)))
            .await
    }

    async fn upgrade(&self, hooks: Hooks) -> Result<(), Abort> {
        let request = Request::Upgrade {
            chart: self.version.chart.clone(),
            labels: revisions::labels(&self.version.name, self.newest().await? + 1),
            hooks,
            history_max: REVISIONS_KEPT,
        };
        Ok(self.helm(request).await??)
    }

    async fn roll_back(&self, to: u64, failed: u64) -> Result<(), Abort> {
        let chart = &self.version.chart;
        let events = [HookEvent::PreRollback, HookEvent::PostRollback];
        let has_hooks = events
            .into_iter()
            .any(|event| chart.hooks_at(event).next().is_some());
        let without_hooks = has_hooks.then_some(Hooks::Skip);
        for hooks in [Hooks::Run].into_iter().chain(without_hooks) {
            for attempt in (failed + 1..=self.newest().await?).rev() {
                self.delete_revision(attempt).await?;
            }
            if self.helm(Request::Rollback { to, hooks }).await?.is_ok() {
                return Ok(());
            }
            self.settle().await?;
        }
        self.call(|application, _| {
            application.count("an agent finishes a rollback by an upgrade");
            if let Some(revision) = application.release.history.get_mut(&failed) {
                revision.status_label = Status::Deployed;
            }
        })
        .await?;
        self.upgrade(Hooks::Skip).await
    }

    /// Runs Helm to its end. The inner error is Helm's own.
    async fn helm(&self, request: Request) -> Result<Result<(), Problem>, Abort> {
        self.worker.work(100, 1_000).await?;
        let start = |application: &mut Application, _| {
            Command::start(application.helm, &application.release, request)
        };
        let mut command = match self.call(start).await? {
            Ok(command) => command,
            Err(failure) => return Ok(Err(refused(&failure))),
        };
        let mut awaits_hook = false;
        loop {
            let advance = |application: &mut Application, now_ms| {
                command.advance(&mut application.release, now_ms)
            };
            let survives = awaits_hook && self.worker.world.lock().random.chance(900);
            match self.call(advance).await {
                Ok(Ok(Progress::Done)) => return Ok(Ok(())),
                Ok(Ok(progress)) => awaits_hook = progress == Progress::AwaitsHook,
                Ok(Err(failure)) => return Ok(Err(refused(&failure))),
                // Helm's watch of a hook outlasts a short loss of the API server.
                Err(Abort::Failed(_)) if survives => {}
                Err(abort) => return Err(abort),
            }
            if awaits_hook {
                tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
            }
        }
    }

    async fn roll_out(&self) -> Result<(), Abort> {
        let end_ms = self.worker.world.now_ms() + self.timeout_ms;
        let mut pods = None;
        self.poll(|application, now_ms| {
            pods = application.pods(now_ms);
            pods.is_some() || now_ms >= end_ms
        })
        .await?;
        let problem = match pods {
            Some(Pods::Serve) => return Ok(()),
            Some(Pods::Crash) => Problem::new(Code::CrashLoop, "a pod keeps crashing"),
            Some(Pods::Invalid) | None => Problem::new(Code::RolloutIncomplete, "no pod is ready"),
        };
        Err(problem.into())
    }
}

/// Marks the claims of the last deployed revision and of all later ones.
fn keep_data(application: &mut Application) {
    let release = &mut application.release;
    let from = release.deployed().map_or(0, |deployed| deployed.number);
    let revisions = release.history.range(from..);
    let objects = revisions.flat_map(|(_, revision)| &revision.chart.objects);
    let claims = objects.filter(|object| object.kind == Kind::Claim);
    for claim in Vec::from_iter(claims.cloned()) {
        if application.procedure.keeps_data {
            release.keep(&claim.name);
        }
    }
}

fn refused(failure: &Failure) -> Problem {
    let what = format!("helm cannot install the chart {CHART}");
    Problem::new(Code::ManifestsRefused, what).because(failure.to_string())
}
