//! Follows the application after a restore of the site or a change of its data, until it is ready again.
//!
//! Their operations end once the volumes are in place, which is before visitors get in. The outcome is not stored, so a new leader finds it out again.

use super::Application;
use super::record::State;
use quorate_planner::model::Time;
use quorate_proto::sync::lock;
use quorate_proto::v1::{
    ApplicationStep, ClusterStatus, Code, Comeback, OperationState, Problem, Severity, StepState,
};
use quorate_state::disclosure::has_application;
use quorate_state::kind::OperationKind;
use quorate_state::records::OperationRecord;
use quorate_store::{Kind, Prefix};
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);
/// The agents read the health of workloads every nine seconds, so an earlier report may still be of the pods that were stopped.
const STALE_MS: u64 = 15_000;
/// How long the pods may take. A database may have to recover first.
const PODS_AWAITED_MS: u64 = 10 * 60_000;
/// How long the link may take once they are ready.
const LINK_AWAITED_MS: u64 = 2 * 60_000;
/// How long the outcome is shown.
const SHOWN_MS: u64 = 10 * 60_000;
const START: &str = "Wait until the application is ready";

/// The newest operation that has brought data.
#[derive(Clone, Default)]
pub struct Watched {
    operation: String,
    description: &'static str,
    pods_ready_since: Option<Time>,
    /// What has kept the application from being ready at the last look.
    obstacle: Option<Problem>,
    ended: Option<Time>,
    /// A change of the application has begun since.
    is_outdated: bool,
}

impl Application {
    /// Runs while this coordinator leads.
    pub(super) async fn follow_comebacks(&self) {
        loop {
            tokio::time::sleep(POLL).await;
            if let Err(problem) = self.look_again().await {
                tracing::warn!(%problem, "cannot follow the application's return");
            }
        }
    }

    pub(super) fn comeback(&self, state: &State) -> Result<Option<Comeback>, Problem> {
        let now = self.engine.shared.now();
        let is_shown = |it: &Watched| it.ended.is_none_or(|ended| now.since(ended) < SHOWN_MS);
        let watched = self.watched()?.filter(is_shown);
        let Some(watched) = watched.filter(|_| state.change.progress.step().is_none()) else {
            return Ok(None);
        };
        let Some(operation) = self.operation(Some(&watched.operation))? else {
            return Ok(None);
        };
        let (of_data, of_start) = match (operation.state, watched.ended, &watched.obstacle) {
            (OperationState::Running, ..) => (StepState::Running, StepState::Waiting),
            (OperationState::Done, None, _) => (StepState::Done, StepState::Running),
            (OperationState::Done, Some(_), None) => (StepState::Done, StepState::Done),
            (OperationState::Done, Some(_), Some(_)) => (StepState::Done, StepState::Failed),
            _ => (StepState::Failed, StepState::Waiting),
        };
        let data = self.step_of(watched.description, of_data, Some(&operation.id))?;
        let mut start = ApplicationStep {
            description: START.to_owned(),
            state: of_start.to_string(),
            ..ApplicationStep::default()
        };
        if of_data == StepState::Done {
            start.started_unix_ms = data.finished_unix_ms;
            start.finished_unix_ms = watched.ended.map_or(0, |it| it.0 as i64);
        }
        if of_start == StepState::Running {
            let obstacle = watched.obstacle.as_ref();
            start.activities = vec![
                obstacle
                    .map_or("starting its pods", |it| &it.what)
                    .to_owned(),
            ];
        }
        let failure = match of_data == StepState::Failed {
            true => Some(unfinished(&operation)),
            false => watched.obstacle.filter(|_| of_start == StepState::Failed),
        };
        Ok(Some(Comeback {
            operation: operation.id,
            steps: vec![data, start],
            busy: [of_data, of_start].contains(&StepState::Running),
            failure,
        }))
    }

    /// Notices a new operation first, so that whoever has started one finds it here.
    fn watched(&self) -> Result<Option<Watched>, Problem> {
        let mut watched = lock(&self.watched);
        let known = watched.as_ref().map(|it| it.operation.as_str());
        if let Some(new) = self.find_return(known)? {
            *watched = Some(new);
        }
        Ok(watched.clone().filter(|it| !it.is_outdated))
    }

    /// The newest operation after `known` whose pods may still be starting. It may have ended under an earlier leader.
    fn find_return(&self, known: Option<&str>) -> Result<Option<Watched>, Problem> {
        let now = self.engine.shared.now();
        let is_current = |it: &OperationRecord| {
            it.state == OperationState::Running || now.since(Time(it.finished_ms)) < PODS_AWAITED_MS
        };
        let all = self.store.revisions(&Prefix::all(Kind::Operation));
        let ids = all.iter().rev().map(|(id, _)| id.as_str());
        for id in ids.take_while(|id| Some(*id) != known) {
            let Some(operation) = self.operation(Some(id))?.filter(is_current) else {
                break;
            };
            if let Some(description) = self.describe_return(&operation)? {
                return Ok(Some(Watched {
                    operation: operation.id,
                    description,
                    ..Watched::default()
                }));
            }
            // The state of the pods is the result of this later change.
            if operation.kind == OperationKind::Apply {
                break;
            }
        }
        Ok(None)
    }

    /// `None` unless the operation brings data to the application's cluster.
    fn describe_return(
        &self,
        operation: &OperationRecord,
    ) -> Result<Option<&'static str>, Problem> {
        let shared = &self.engine.shared;
        if !has_application(&self.store, &operation.cluster) {
            return Ok(None);
        }
        let cluster = shared.cached_cluster(&operation.cluster)?;
        let is_restoring = cluster.is_some_and(|it| it.record.restore.is_some());
        if operation.kind == OperationKind::Apply && is_restoring {
            return Ok(Some("Restore the site"));
        }
        Ok((operation.kind == OperationKind::VolumeSwitch).then_some("Put the data back"))
    }

    async fn look_again(&self) -> Result<(), Problem> {
        let Some(mut watched) = self.watched()? else {
            return Ok(());
        };
        let now = self.engine.shared.now();
        if watched
            .ended
            .is_some_and(|ended| now.since(ended) >= SHOWN_MS)
        {
            return Ok(());
        }
        let state = self.load()?;
        watched.is_outdated = state.change.progress.step().is_some();
        let operation = self.operation(Some(&watched.operation))?;
        let finished = operation.filter(|it| it.state != OperationState::Running);
        if let Some(operation) = finished.filter(|_| watched.ended.is_none()) {
            let waited_ms = now.since(Time(operation.finished_ms));
            if operation.state != OperationState::Done {
                watched.ended = Some(now);
            } else if waited_ms >= STALE_MS {
                let has_ended = self.find_obstacle(&state, &mut watched).await;
                watched.ended = (has_ended || waited_ms >= PODS_AWAITED_MS).then_some(now);
            }
        }
        let mut known = lock(&self.watched);
        if known
            .as_ref()
            .is_some_and(|it| it.operation == watched.operation)
        {
            *known = Some(watched);
        }
        Ok(())
    }

    /// Returns whether there is nothing more to wait for.
    async fn find_obstacle(&self, state: &State, watched: &mut Watched) -> bool {
        let own = self.own_status(state);
        // Only a person ends a full or a missing volume.
        if let Some(problem) = own.volume_problems.first() {
            watched.obstacle = Some(problem.clone());
            return true;
        }
        watched.obstacle = of_pods(&own);
        if watched.obstacle.is_some() {
            watched.pods_ready_since = None;
            return false;
        }
        let now = self.engine.shared.now();
        let since = *watched.pods_ready_since.get_or_insert(now);
        let answers = self.try_link().await;
        watched.obstacle = self.link_problem().filter(|_| !answers);
        answers || now.since(since) >= LINK_AWAITED_MS
    }
}

fn of_pods(own: &ClusterStatus) -> Option<Problem> {
    let is_fine = |severity| [Severity::Ok, Severity::Ignored].contains(&severity);
    let unwell = own.addons.iter().find(|it| !is_fine(it.severity()));
    let unknown = || Problem::new(Code::RolloutIncomplete, "the state of its pods is unknown");
    match unwell {
        Some(chart) => Some(chart.problem.clone().unwrap_or_else(unknown)),
        None => own.addons.is_empty().then(unknown),
    }
}

/// The operation has the cause, which may quote a pod's log that only an admin may read.
fn unfinished(operation: &OperationRecord) -> Problem {
    let what = format!(
        "the operation that brings the data has ended as {}",
        operation.state
    );
    Problem::new(Code::OperationFailed, what)
        .next(format!("quorate operation show {}", operation.id))
}
