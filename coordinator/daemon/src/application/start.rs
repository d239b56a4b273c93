//! Requests the operation of each step of a change, or starts its errand.

use super::Application;
use super::change::Balancer;
use super::errand::Errand;
use super::plan::quorate_version;
use super::record::State;
use quorate_installer::deployment::{Deployment, replaced_archives};
use quorate_planner::application::ChangeStep;
use quorate_proto::v1::{
    ApplyRequest, ArtifactRef, Problem, RotateEndpointRequest, UpgradeQuorateRequest,
};
use quorate_system::files;

/// The nodes use their own proxies, and the old endpoint keeps working as that control plane's address.
const SOAK_SECONDS: u32 = 1;

/// How a step has begun.
pub enum Begun {
    /// The ID is empty if there is nothing to do.
    Operation(String),
    Errand(Errand),
}

impl Application {
    pub(super) async fn start(&self, step: ChangeStep, state: &State) -> Result<Begun, Problem> {
        let change = &state.change;
        let release = state.target()?.release;
        let who = &change.ordered_by;
        let installed = artifacts_of(state.installed.clone());
        let operation = match step {
            ChangeStep::BackUp => {
                let backup = self.start_backup(who.clone(), change.cluster.clone());
                return Ok(Begun::Errand(backup));
            }
            ChangeStep::ImportImages => {
                // The apply of the charts would wait for the standbys after the copy of the data.
                self.leader.await_copies().await?;
                return Ok(Begun::Errand(self.await_imports(change.cluster.clone())));
            }
            ChangeStep::AddArtifacts => {
                for (artifact, offset) in release.artifacts.iter().zip(&state.draft.offsets) {
                    self.add_artifact(who, artifact, &self.staged, *offset)
                        .await?;
                }
                // A pod that restarts before the charts change must not get the new code.
                self.prefer(who, &installed, &release.artifacts).await?;
                files::remove(&self.staged).map(|()| String::new())
            }
            ChangeStep::RestoreImages => {
                let failed = [release.artifacts, artifacts_of(state.applied.clone())].concat();
                self.prefer(who, &installed, &failed).await?;
                Ok(String::new())
            }
            ChangeStep::UpgradeQuorate => {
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
            ChangeStep::KeepData => match self.start_copy(state).await? {
                none if none.is_empty() => {
                    let checked = self.check_copy(state, None).await;
                    return Ok(Begun::Errand(Errand::Ended(checked)));
                }
                operation => Ok(operation),
            },
            ChangeStep::AddStandbys => self.leader.add_standbys(who, change.machines.clone()).await,
            ChangeStep::MoveEndpoint => {
                let request = RotateEndpointRequest {
                    cluster: release.name,
                    to: change.balancer().map(Balancer::endpoint).cloned(),
                    external: matches!(change.balancer(), Some(Balancer::External(_))),
                    soak_seconds: SOAK_SECONDS,
                    ..RotateEndpointRequest::default()
                };
                Ok(self.engine.rotate_endpoint(who, request).await?.operation)
            }
            ChangeStep::Install
            | ChangeStep::UpdateCluster
            | ChangeStep::UpdateApplication
            | ChangeStep::JoinControlPlanes
            | ChangeStep::AddVirtualIp
            | ChangeStep::RollBack => {
                if step != ChangeStep::RollBack {
                    self.leader.await_copies().await?;
                }
                if step == ChangeStep::UpdateApplication
                    && change.progress.includes(ChangeStep::AddArtifacts)
                {
                    self.prefer(who, &release.artifacts, &installed).await?;
                }
                let request = ApplyRequest {
                    plan: Some(state.request(step)?),
                    expected_revision: state.cluster.as_ref().map_or(0, |cluster| cluster.revision),
                };
                Ok(self.engine.apply(who, request).await?.operation)
            }
        };
        operation.map(Begun::Operation)
    }

    /// Lets the `wanted` archives win where the `others` have the same tags. A restored coordinator may lack some.
    async fn prefer(
        &self,
        who: &str,
        wanted: &[ArtifactRef],
        others: &[ArtifactRef],
    ) -> Result<(), Problem> {
        let held = self.held_artifacts()?;
        for archive in replaced_archives(wanted, others) {
            if held.contains(&archive.digest) {
                self.add_artifact(who, archive, &self.staged, 0).await?;
            }
        }
        Ok(())
    }
}

pub fn artifacts_of(deployment: Option<Deployment>) -> Vec<ArtifactRef> {
    deployment.unwrap_or_default().release.artifacts
}
