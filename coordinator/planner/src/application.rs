//! The order of the operations that install a vendor's application, update it, or make its cluster highly available.
//!
//! Each step is an ordinary request that is safe to repeat, so a new leader continues from the stored [`Progress`].

mod change;

pub use change::*;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeStep {
    Install,
    /// Sends a restore point off the site, before anything of the new version is stored or applied.
    BackUp,
    AddArtifacts,
    UpgradeQuorate,
    /// Applies the new cluster file with the old charts.
    UpdateCluster,
    /// Waits until the nodes have the new images, which can take many minutes.
    ImportImages,
    /// Makes local copies of the application's volumes. `UpdateApplication` follows directly, because a return loses all later writes.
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

impl ChangeStep {
    pub fn description(self) -> &'static str {
        match self {
            ChangeStep::Install => "Install Kubernetes and the application",
            ChangeStep::BackUp => "Send a backup off the site",
            ChangeStep::AddArtifacts => "Unpack the packages and images",
            ChangeStep::UpgradeQuorate => "Upgrade quorate",
            ChangeStep::UpdateCluster => "Update Kubernetes and its add-ons",
            ChangeStep::ImportImages => "Import the images",
            ChangeStep::KeepData => "Keep a local copy of the data",
            ChangeStep::UpdateApplication => "Update the application, and wait until it is ready",
            ChangeStep::JoinControlPlanes => "Join the control planes",
            ChangeStep::AddStandbys => "Add standby coordinators",
            ChangeStep::AddVirtualIp => "Bring up the virtual IP",
            ChangeStep::MoveEndpoint => "Move the endpoint",
            ChangeStep::RestoreImages => "Put the last images back",
            ChangeStep::RollBack => "Put the last version and its settings back",
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Update {
    /// Whether a version is installed. If none is, the update repeats an installation that has failed.
    pub is_installed: bool,
    pub has_file: bool,
    pub changes_version: bool,
    /// Whether the update returns to the installed version from a version that has failed and was not rolled back.
    pub abandons_version: bool,
    pub upgrades_quorate: bool,
    pub changes_cluster: bool,
    pub is_ready: bool,
    pub has_backups: bool,
}

pub fn update(update: Update) -> Vec<ChangeStep> {
    let may_migrate = update.is_installed && update.changes_version;
    let steps = [
        (may_migrate && update.has_backups).then_some(ChangeStep::BackUp),
        update.has_file.then_some(ChangeStep::AddArtifacts),
        update.abandons_version.then_some(ChangeStep::RestoreImages),
        update
            .upgrades_quorate
            .then_some(ChangeStep::UpgradeQuorate),
        // That apply would wait for the broken application, which the new version may cure. The last one changes the cluster too.
        (update.changes_cluster && update.is_ready).then_some(ChangeStep::UpdateCluster),
        may_migrate.then_some(ChangeStep::ImportImages),
        may_migrate.then_some(ChangeStep::KeepData),
        Some(if update.is_installed {
            ChangeStep::UpdateApplication
        } else {
            ChangeStep::Install
        }),
    ];
    steps.into_iter().flatten().collect()
}

/// The application goes last, so that its new pods find every machine.
pub fn high_availability(has_virtual_ip: bool) -> Vec<ChangeStep> {
    let mut steps = vec![ChangeStep::JoinControlPlanes, ChangeStep::AddStandbys];
    steps.extend(has_virtual_ip.then_some(ChangeStep::AddVirtualIp));
    steps.extend([ChangeStep::MoveEndpoint, ChangeStep::UpdateApplication]);
    steps
}

#[cfg(test)]
mod tests {
    use super::ChangeStep::*;
    use super::*;

    const OF_EVERYTHING: Update = Update {
        is_installed: true,
        has_file: true,
        changes_version: true,
        abandons_version: false,
        upgrades_quorate: true,
        changes_cluster: true,
        is_ready: true,
        has_backups: true,
    };

    #[test]
    fn the_backup_comes_first_and_the_copy_last() {
        let expected = [
            BackUp,
            AddArtifacts,
            UpgradeQuorate,
            UpdateCluster,
            ImportImages,
            KeepData,
            UpdateApplication,
        ];
        assert_eq!(update(OF_EVERYTHING), expected);
        let without_backups = Update {
            has_backups: false,
            ..OF_EVERYTHING
        };
        assert_eq!(update(without_backups), expected[1..]);
    }

    #[test]
    fn a_change_of_settings_needs_neither() {
        let of_settings = Update {
            is_installed: true,
            has_backups: true,
            ..Update::default()
        };
        assert_eq!(update(of_settings), [UpdateApplication]);
    }
}
