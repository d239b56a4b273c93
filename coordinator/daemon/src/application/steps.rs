//! Requests the operation of each step of a change, when the planner says so. The clusters' own loops do the work.

use super::plan::quorate_version;
use super::record::{Change, State, change_key, draft_key, ready_key};
use super::{Application, refused};
use quorate_installer::deployment::Deployment;
use quorate_planner::application::{self as planner, Attempt, Decision, Facts, Step};
use quorate_planner::model::{StepKind, Time};
use quorate_proto::v1::{
    ApplyRequest, ArtifactRef, CancelOperationRequest, Code, OperationState, Problem,
    RotateEndpointRequest, UpgradeQuorateRequest,
};
use quorate_state::history;
use quorate_state::records::COORDINATOR;
use quorate_store::Transaction;
use quorate_system::files;
use std::sync::Arc;
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);
/// The nodes use their own proxies, and the old endpoint keeps working as that control plane's address.
const SOAK_SECONDS: u32 = 1;

/// What has kept the current step from starting, and since when.
#[derive(Default)]
struct Obstacles {
    busy: Option<Time>,
    refusal: Option<(Time, Problem)>,
}

impl Application {
    /// Runs while this coordinator leads.
    pub async fn run(self: Arc<Self>) {
        let mut obstacles = Obstacles::default();
        loop {
            tokio::time::sleep(POLL).await;
            if let Err(problem) = self.advance(&mut obstacles).await {
                tracing::warn!(%problem, "cannot advance the change of the application");
            }
        }
    }

    async fn advance(&self, obstacles: &mut Obstacles) -> Result<(), Problem> {
        let shared = &self.engine.shared;
        let change: Change = self.store.read(&change_key())?.unwrap_or_default();
        let Some(step) = change.step() else {
            return Ok(());
        };
        let (operation, now) = (shared.operation(&change.operation)?, shared.now());
        let is_busy = shared
            .cached_cluster(&change.cluster)?
            .is_some_and(|cluster| cluster.record.operation.is_some());
        obstacles.busy = is_busy.then_some(obstacles.busy.unwrap_or(now));
        obstacles.refusal.take_if(|_| is_busy);
        let cancelled_by = operation
            .as_ref()
            .and_then(|operation| operation.cancelled_by.clone());
        let decision = planner::next(Facts {
            attempt: match operation.as_ref().map(|operation| operation.state) {
                None | Some(OperationState::Superseded) => Attempt::None,
                Some(OperationState::Running)
                    if cancelled_by.is_none() && self.awaits_lost_machine(&change)? =>
                {
                    Attempt::AwaitsLostMachine
                }
                Some(OperationState::Cancelled) if cancelled_by.as_deref() == Some(COORDINATOR) => {
                    Attempt::Done
                }
                Some(OperationState::Running) => Attempt::Running,
                Some(OperationState::Done) => Attempt::Done,
                Some(OperationState::Failed | OperationState::Cancelled) => Attempt::Failed,
            },
            is_copying: matches!(step, Step::UpdateCluster | Step::UpdateApplication)
                && obstacles
                    .refusal
                    .iter()
                    .any(|(_, problem)| problem.code == Code::RefusedCoordinators),
            busy_ms: obstacles.busy.map(|since| now.since(since)),
            refused_ms: obstacles
                .refusal
                .as_ref()
                .map(|(since, _)| now.since(*since)),
        });
        let failure = match decision {
            Decision::Wait => return Ok(()),
            Decision::StopWaiting => {
                let line = "the application is ready, so the change does not wait for the machines that are down";
                shared
                    .operation_events
                    .line(&change.operation, "", line.to_owned());
                let request = CancelOperationRequest {
                    id: change.operation,
                };
                return self
                    .engine
                    .cancel_operation(COORDINATOR, request)
                    .await
                    .map(drop);
            }
            Decision::Proceed => None,
            Decision::Fail => operation
                .and_then(|operation| operation.problem)
                .or(obstacles.refusal.take().map(|(_, problem)| problem))
                .or(Some(refused(
                    "another operation has not ended",
                    "quorate operation list",
                ))),
            Decision::Start => {
                let mut state = self.load()?;
                match self.start(step, &state).await {
                    Ok(id) if id.is_empty() => None,
                    Ok(id) => {
                        state.change.operation = id;
                        return self.save(&state, Transaction::new()).await;
                    }
                    Err(problem) => {
                        let since = obstacles
                            .refusal
                            .take()
                            .map_or(shared.now(), |(since, _)| since);
                        obstacles.refusal = Some((since, problem));
                        return Ok(());
                    }
                }
            }
        };
        *obstacles = Obstacles::default();
        self.end(step, failure).await
    }

    fn awaits_lost_machine(&self, change: &Change) -> Result<bool, Problem> {
        let shared = &self.engine.shared;
        let Some(cluster) = shared.cached_cluster(&change.cluster)? else {
            return Ok(false);
        };
        let down = self.down(Some(&cluster.record));
        let orders = shared.pending_orders(&change.cluster)?;
        Ok(matches!(
            change.step(),
            Some(Step::UpdateApplication | Step::RollBack)
        ) && cluster.record.operation.as_ref() == Some(&change.operation)
            && cluster.desired.manifests.is_none()
            && !cluster.record.update.run.active
            && !down.is_empty()
            && orders
                .iter()
                .all(|order| order.step.properties().background || down.contains(&order.on)))
    }

    /// Returns the ID of the step's operation, which is empty if the step is done.
    async fn start(&self, step: Step, state: &State) -> Result<String, Problem> {
        let (change, release) = (&state.change, state.target()?.release);
        let who = &change.ordered_by;
        match step {
            Step::AddArtifacts => {
                for (artifact, offset) in release.artifacts.iter().zip(&state.draft.offsets) {
                    self.add_artifact(who, artifact, &self.staged, *offset)
                        .await?;
                }
                files::remove(&self.staged).map(|()| String::new())
            }
            Step::RestoreImages => {
                let old = artifacts_of(state.installed.clone());
                for artifact in &old {
                    let hides = |new: &ArtifactRef| {
                        !old.contains(new)
                            && new.images.iter().any(|tag| artifact.images.contains(tag))
                    };
                    if release.artifacts.iter().any(hides) {
                        self.add_artifact(who, artifact, &self.staged, 0).await?;
                    }
                }
                Ok(String::new())
            }
            Step::UpgradeQuorate => {
                let request = UpgradeQuorateRequest {
                    version: quorate_version(&release).unwrap_or_default(),
                    digests: release
                        .artifacts
                        .iter()
                        .map(|artifact| artifact.digest.clone())
                        .collect(),
                };
                self.leader.upgrade_quorate(who, request).await
            }
            Step::AddStandbys => self.leader.add_standbys(who, change.machines.clone()).await,
            Step::MoveEndpoint => {
                let request = RotateEndpointRequest {
                    cluster: release.name,
                    to: change.endpoint.clone(),
                    external: !change.has_virtual_ip,
                    soak_seconds: SOAK_SECONDS,
                    ..RotateEndpointRequest::default()
                };
                Ok(self.engine.rotate_endpoint(who, request).await?.operation)
            }
            Step::Install
            | Step::UpdateCluster
            | Step::UpdateApplication
            | Step::JoinControlPlanes
            | Step::AddVirtualIp
            | Step::RollBack => {
                if step != Step::RollBack {
                    self.leader.await_copies().await?;
                }
                let request = ApplyRequest {
                    plan: Some(state.request(step)?),
                    expected_revision: state.cluster.as_ref().map_or(0, |cluster| cluster.revision),
                };
                Ok(self.engine.apply(who, request).await?.operation)
            }
        }
    }

    /// An apply blames a failed chart on the node that ran Helm, and its advice is for the author of a cluster file.
    fn for_customer(&self, step: Step, operation: &str, problem: Problem) -> Problem {
        let of_charts = history::last_problem(&self.store, operation, StepKind::ApplyManifests);
        match of_charts.filter(|_| problem.code == Code::OperationFailed) {
            Some(own) => own.next("if a setting is the cause, correct it and try again; otherwise send the vendor a support bundle: quorate support-bundle"),
            None => Problem {
                what: format!(
                    "the step \"{}\" has failed: {}",
                    step.description(),
                    problem.what
                ),
                next: problem.next.replace("apply the file again", "try again"),
                ..problem
            },
        }
    }

    async fn end(&self, step: Step, failure: Option<Problem>) -> Result<(), Problem> {
        let mut state = self.load()?;
        // A version that has become ready stays, because it may have migrated the data.
        let has_arrived = state.installed.is_some() && state.installed == state.target().ok();
        let down = self.down(state.cluster.as_deref());
        let operation = self.engine.shared.operation(&state.change.operation)?;
        let failure =
            failure.map(|problem| self.for_customer(step, &state.change.operation, problem));
        let change = &mut state.change;
        change
            .ended
            .push((std::mem::take(&mut change.operation), failure.is_none()));
        if let Some(mut problem) = failure {
            let stays = step == Step::UpdateApplication
                && state.applied != state.installed
                && operation.is_some_and(|operation| {
                    let is_definite = operation.failures.iter().any(|failure| {
                        failure.kind == StepKind::ApplyManifests && failure.permanent
                    });
                    operation.cancelled_by.is_none()
                        && planner::may_blame_machines(&down, &change.ready_without, is_definite)
                });
            if stays {
                problem.next = format!(
                    "the change stays, because the loss of {} may be the cause: repair that and try again, or go back: quorate application apply --discard",
                    down.join(", ")
                );
            }
            change.steps.truncate(change.ended.len());
            let undoing = planner::after_failure(
                &change.steps,
                state.installed.is_some() && !has_arrived && !stays,
            );
            change.steps.extend(undoing);
            change.failure.get_or_insert(problem);
        }
        let mut written = Transaction::new();
        if state.change.step().is_none() {
            written = state.remember_installed();
            if has_arrived && state.change.endpoint.is_none() {
                written = written.delete(draft_key());
            }
        }
        let (change, previous) = (&state.change, self.store.read::<Deployment>(&ready_key())?);
        if change.step().is_none()
            && change.failure.is_none()
            && change.steps.contains(&Step::AddArtifacts)
        {
            let [new, previous] = [state.installed.clone(), previous].map(artifacts_of);
            if let Err(problem) = self
                .remove_artifacts(&change.ordered_by, move |old| {
                    is_obsolete(old, &previous, &new)
                })
                .await
            {
                tracing::warn!(%problem, "cannot remove the artifacts of earlier versions");
            }
        }
        self.save(&state, written).await
    }
}

fn artifacts_of(deployment: Option<Deployment>) -> Vec<ArtifactRef> {
    deployment.unwrap_or_default().release.artifacts
}

/// What has no successor stays, because an add-on that the vendor has dropped keeps running.
fn is_obsolete(old: &ArtifactRef, previous: &[ArtifactRef], new: &[ArtifactRef]) -> bool {
    let names = |artifact: &ArtifactRef| {
        let images = artifact.images.iter().map(|image| {
            image
                .rsplit_once(':')
                .map_or(image.as_str(), |(name, _)| name)
        });
        let own = if artifact.package.is_empty() {
            &artifact.name
        } else {
            &artifact.package
        };
        let all = images.chain(artifact.images.is_empty().then_some(own.as_str()));
        Vec::from_iter(all.map(|name| (name.to_owned(), artifact.architecture.clone())))
    };
    previous
        .iter()
        .chain(new)
        .all(|kept| kept.digest != old.digest)
        && names(old)
            .iter()
            .all(|name| new.iter().any(|successor| names(successor).contains(name)))
}
