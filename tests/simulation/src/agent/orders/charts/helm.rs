//! Helm on the model, as a process that takes one step with each call to the API server.

use super::{POLL, objects};
use crate::agent::orders::Worker;
use crate::application::Application;
use crate::application::vendor::{CHART, Version};
use jiff::Timestamp;
use quorate_agent::helm::Override;
use quorate_agent::helm::cluster::{Command, Helm, Hooks, Rollback};
use quorate_agent::helm::revisions::{Content, Labels};
use quorate_model::helm::{self as model, Failure, Progress, Request};
use quorate_proto::v1::{Code, Problem};

const REVISIONS_KEPT: usize = 5;

pub struct ModelHelm<'a> {
    pub worker: &'a Worker,
    pub version: Version,
}

#[tonic::async_trait]
impl Helm for ModelHelm<'_> {
    /// The model's charts have none.
    async fn apply_definitions(&self, _: Option<Timestamp>) -> Result<(), Problem> {
        Ok(())
    }

    async fn dry_run(&self, _: Command) -> Result<Content, Problem> {
        self.worker.take_time(100, 1_000).await?;
        self.worker
            .call(|_, _| objects::content(&self.version.chart))
            .await
    }

    async fn deploy(
        &self,
        command: Command,
        _: u64,
        labels: Labels,
        overrides: &[Override],
    ) -> Result<(), Problem> {
        let world = &self.worker.world;
        if !overrides.is_empty() {
            return Err(world.not_modelled("post-renderer"));
        }
        let chart = self.version.chart.clone();
        let upgrade = |chart, labels, hooks| Request::Upgrade {
            chart,
            labels,
            hooks,
            history_max: REVISIONS_KEPT,
        };
        let (what, request) = match command {
            Command::Install => ("an agent installs", Request::Install { chart, labels }),
            Command::Upgrade => {
                world.lock().check_migration(&self.version.name);
                (
                    "an agent upgrades",
                    upgrade(chart, labels, model::Hooks::Run),
                )
            }
            Command::UpgradeWithoutHooks => (
                "an agent finishes a rollback by an upgrade",
                upgrade(chart, labels, model::Hooks::Skip),
            ),
        };
        let ended = self.run(what, request).await?;
        ended.map_err(|failure| refused(&failure))
    }

    async fn roll_back(&self, to: u64, _: u64, hooks: Hooks) -> Result<Rollback, Problem> {
        let (what, hooks) = match hooks {
            Hooks::Run => ("an agent rolls back", model::Hooks::Run),
            Hooks::Skip => ("an agent rolls back without hooks", model::Hooks::Skip),
        };
        Ok(
            match self.run(what, Request::Rollback { to, hooks }).await? {
                Ok(()) => Rollback::Done,
                Err(failure @ Failure::HookFailed(_)) => Rollback::FailedAtHook(refused(&failure)),
                Err(_) => Rollback::Failed,
            },
        )
    }
}

impl ModelHelm<'_> {
    /// Runs Helm to its end. The inner error is Helm's own.
    async fn run(
        &self,
        what: &'static str,
        request: Request,
    ) -> Result<Result<(), Failure>, Problem> {
        let worker = self.worker;
        worker
            .world
            .trace(&format!("{}: {what}: {}", worker.name, self.version.name));
        worker.take_time(100, 1_000).await?;
        let start = |application: &mut Application, _| {
            application.count(what);
            model::Command::start(application.helm, &application.release, request)
        };
        let mut command = match worker.call(start).await? {
            Ok(command) => command,
            Err(failure) => return Ok(Err(failure)),
        };
        let mut awaits_hook = false;
        loop {
            let advance = |application: &mut Application, now_ms| {
                command.advance(&mut application.release, now_ms)
            };
            let survives = awaits_hook && worker.world.lock().random.chance(900);
            match worker.call(advance).await {
                Ok(Ok(Progress::Done)) => return Ok(Ok(())),
                Ok(Ok(progress)) => awaits_hook = progress == Progress::AwaitsHook,
                Ok(Err(failure)) => return Ok(Err(failure)),
                // Helm's watch of a hook outlasts a short loss of the API server.
                Err(_) if survives && worker.is_alive() => {}
                Err(problem) => return Err(problem),
            }
            if awaits_hook {
                tokio::time::sleep(POLL).await;
            }
        }
    }
}

fn refused(failure: &Failure) -> Problem {
    let what = format!("helm cannot install the chart {CHART}");
    Problem::new(Code::ManifestsRefused, what).because(failure.to_string())
}
