//! The order of the operations that install a vendor's application, update it, or make its cluster highly available.
//!
//! Each step is an ordinary request that is safe to repeat, so a new leader continues from the stored [`Progress`].

mod change;

pub use change::*;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Install,
    AddArtifacts,
    UpgradeQuorate,
    /// Applies the new cluster file with the old charts.
    UpdateCluster,
    /// Makes local copies of the application's volumes. It never fails a change, and is directly followed by `UpdateApplication`.
    KeepData,
    UpdateApplication,
    JoinControlPlanes,
    AddStandbys,
    AddVirtualIp,
    MoveEndpoint,
    /// Lets the old images win again, where the new ones have the same tags.
    RestoreImages,
    RollBack,
}

impl Step {
    pub fn description(self) -> &'static str {
        match self {
            Step::Install => "Install Kubernetes and the application",
            Step::AddArtifacts => "Unpack the packages and images",
            Step::UpgradeQuorate => "Upgrade quorate",
            Step::UpdateCluster => "Update Kubernetes and its add-ons",
            Step::KeepData => "Keep a local copy of the data",
            Step::UpdateApplication => "Update the application, and wait until it is ready",
            Step::JoinControlPlanes => "Join the control planes",
            Step::AddStandbys => "Add standby coordinators",
            Step::AddVirtualIp => "Bring up the virtual IP",
            Step::MoveEndpoint => "Move the endpoint",
            Step::RestoreImages => "Put the last images back",
            Step::RollBack => "Put the last version and its settings back",
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Update {
    /// Otherwise it repeats an installation that has failed.
    pub is_installed: bool,
    pub has_file: bool,
    pub changes_version: bool,
    /// It returns to the installed version from one that has failed and stayed.
    pub abandons_version: bool,
    pub upgrades_quorate: bool,
    pub changes_cluster: bool,
    pub is_ready: bool,
}

pub fn update(update: Update) -> Vec<Step> {
    let steps = [
        update.has_file.then_some(Step::AddArtifacts),
        update.abandons_version.then_some(Step::RestoreImages),
        update.upgrades_quorate.then_some(Step::UpgradeQuorate),
        // That apply would wait for the broken application, which the new version may cure. The last one changes the cluster too.
        (update.changes_cluster && update.is_ready).then_some(Step::UpdateCluster),
        (update.is_installed && update.changes_version).then_some(Step::KeepData),
        Some(if update.is_installed {
            Step::UpdateApplication
        } else {
            Step::Install
        }),
    ];
    steps.into_iter().flatten().collect()
}

/// The application goes last, so that its new pods find every machine.
pub fn high_availability(has_virtual_ip: bool) -> Vec<Step> {
    let mut steps = vec![Step::JoinControlPlanes, Step::AddStandbys];
    steps.extend(has_virtual_ip.then_some(Step::AddVirtualIp));
    steps.extend([Step::MoveEndpoint, Step::UpdateApplication]);
    steps
}
