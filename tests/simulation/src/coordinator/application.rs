//! Starts the daemon's real loop for a vendor's application beside an engine.

use quorate_artifacts::Artifacts;
use quorate_daemon::application::{Application, Leader};
use quorate_engine::Engine;
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Problem, UpgradeQuorateRequest};
use quorate_state::ArtifactChoice;
use quorate_state::desired::ArtifactNeeds;
use std::path::Path;
use std::sync::Arc;

const HELM: &str = "helm";

/// The loop ends with the engine. `folder` is the coordinator's state directory.
pub fn start(engine: &Arc<Engine>, folder: &Path) -> Result<Arc<Application>, Problem> {
    let store = Arc::clone(&engine.shared.store);
    let artifacts = Arc::new(Artifacts::open(folder.join("artifacts"), store)?);
    let application = Application::new(Arc::clone(engine), artifacts, Arc::new(Idle), folder);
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
