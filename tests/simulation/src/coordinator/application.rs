//! Starts the daemon's real loop for a vendor's application beside an engine.

use crate::World;
use quorate_artifacts::Artifacts;
use quorate_daemon::application::{Application, Leader, OffSite};
use quorate_engine::Engine;
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Code, Problem, UpgradeQuorateRequest};
use quorate_state::ArtifactChoice;
use quorate_state::desired::ArtifactNeeds;
use std::path::Path;
use std::sync::Arc;

const HELM: &str = "helm";

/// The loop ends with the engine. `folder` is the coordinator's state directory.
pub fn start(
    world: &Arc<World>,
    engine: &Arc<Engine>,
    folder: &Path,
) -> Result<Arc<Application>, Problem> {
    let store = Arc::clone(&engine.shared.store);
    let artifacts = Arc::new(Artifacts::open(folder.join("artifacts"), store)?);
    let location = Arc::new(Location(Arc::clone(world)));
    let application = Application::new(
        Arc::clone(engine),
        artifacts,
        Arc::new(Idle),
        location,
        folder,
    );
    engine.shared.spawn(Arc::clone(&application).run());
    Ok(application)
}

pub struct OnlyHelm;

impl ArtifactChoice for OnlyHelm {
    fn choose(&self, needs: &ArtifactNeeds) -> Vec<ArtifactRef> {
        let helm = needs.programs.iter().filter(|program| *program == HELM);
        Vec::from_iter(helm.map(|name| ArtifactRef {
            name: name.clone(),
            kind: ArtifactKind::Binary.into(),
            ..ArtifactRef::default()
        }))
    }
}

/// Stands in for the backups.
struct Location(Arc<World>);

#[tonic::async_trait]
impl OffSite for Location {
    async fn back_up(&self, _: &str, _: &str) -> Result<(), Problem> {
        let Location(world) = self;
        let began_ms = world.now_ms();
        world.sleep(500, 10_000).await;
        if world.lock().application.ways_back.backups_fail {
            world.fault("a backup fails", "");
            return Err(Problem::new(Code::BackupLocation, "the bucket is full"));
        }
        let ways_back = &mut world.lock().application.ways_back;
        ways_back.backed_up_ms = ways_back.backed_up_ms.max(Some(began_ms));
        Ok(())
    }
}

/// The coordinators have nothing to upgrade, add or copy.
struct Idle;

#[tonic::async_trait]
impl Leader for Idle {
    fn machine(&self) -> Option<String> {
        None
    }

    async fn upgrade_quorate(&self, _: &str, _: UpgradeQuorateRequest) -> Result<String, Problem> {
        Ok(String::new())
    }

    async fn add_standbys(&self, _: &str, _: Vec<String>) -> Result<String, Problem> {
        Ok(String::new())
    }

    async fn await_copies(&self) -> Result<(), Problem> {
        Ok(())
    }
}
