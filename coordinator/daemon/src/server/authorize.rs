//! The table of which roles may call which methods. `gate` applies it, and denies unlisted methods.

use quorate_pki::Role;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// No certificate is required.
    Anybody,
    Agents,
    Coordinators,
    /// Viewers and above.
    Readers,
    /// Operators and above.
    Operators,
    Admins,
}

/// The methods that a superseded coordinator still serves besides the read-only ones, so that its state and artifacts stay available.
const ALLOWED_WHEN_SUPERSEDED: [&str; 4] = [
    "/quorate.v1.Agent/Session",
    "/quorate.v1.Agent/FetchArtifact",
    "/quorate.v1.Operator/ListAudit",
    "/quorate.v1.Operator/Backup",
];

/// The only method that an expired certificate may call.
pub(super) const RENEW: &str = "/quorate.v1.Agent/Renew";
pub(super) const OPERATOR: &str = "/quorate.v1.Operator/";

pub const METHODS: &[(&str, Allowed)] = &[
    ("/quorate.v1.Enrollment/Enroll", Allowed::Anybody),
    ("/quorate.v1.Agent/Session", Allowed::Agents),
    ("/quorate.v1.Agent/FetchArtifact", Allowed::Agents),
    (RENEW, Allowed::Agents),
    ("/quorate.v1.Agent/SendSnapshot", Allowed::Agents),
    ("/quorate.v1.Agent/ReceiveSnapshot", Allowed::Agents),
    ("/quorate.v1.Agent/ReceiveVolume", Allowed::Agents),
    ("/quorate.v1.Agent/SendBackup", Allowed::Agents),
    ("/quorate.v1.Standby/Report", Allowed::Coordinators),
    ("/quorate.v1.Standby/FetchArtifact", Allowed::Coordinators),
    ("/quorate.v1.Operator/ListCoordinators", Allowed::Readers),
    ("/quorate.v1.Operator/ListNodes", Allowed::Readers),
    ("/quorate.v1.Operator/Status", Allowed::Readers),
    ("/quorate.v1.Operator/WatchStatus", Allowed::Readers),
    ("/quorate.v1.Operator/Plan", Allowed::Readers),
    ("/quorate.v1.Operator/ListOperations", Allowed::Readers),
    ("/quorate.v1.Operator/WatchOperation", Allowed::Readers),
    ("/quorate.v1.Operator/ShowOperation", Allowed::Readers),
    ("/quorate.v1.Operator/ListArtifacts", Allowed::Readers),
    ("/quorate.v1.Operator/ListCertificates", Allowed::Readers),
    ("/quorate.v1.Operator/Check", Allowed::Readers),
    ("/quorate.v1.Operator/ListTokens", Allowed::Readers),
    ("/quorate.v1.Operator/ShowEndpoint", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRotation", Allowed::Readers),
    ("/quorate.v1.Operator/ShowCertificates", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRemoval", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRecovery", Allowed::Readers),
    ("/quorate.v1.Operator/PlanPower", Allowed::Readers),
    ("/quorate.v1.Operator/PlanDrill", Allowed::Readers),
    ("/quorate.v1.Operator/PlanMaintenance", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRepair", Allowed::Readers),
    ("/quorate.v1.Operator/ListSnapshots", Allowed::Readers),
    ("/quorate.v1.Operator/ListVolumes", Allowed::Readers),
    ("/quorate.v1.Operator/ListRestorePoints", Allowed::Readers),
    ("/quorate.v1.Operator/PlanSwitch", Allowed::Readers),
    ("/quorate.v1.Operator/OpenConsole", Allowed::Readers),
    ("/quorate.v1.Operator/CloseConsole", Allowed::Operators),
    ("/quorate.v1.Operator/Apply", Allowed::Operators),
    ("/quorate.v1.Operator/ExportCluster", Allowed::Operators),
    ("/quorate.v1.Operator/CancelOperation", Allowed::Operators),
    ("/quorate.v1.Operator/RemoveNode", Allowed::Operators),
    ("/quorate.v1.Operator/SetPower", Allowed::Operators),
    ("/quorate.v1.Operator/RunDrill", Allowed::Operators),
    ("/quorate.v1.Operator/MaintainNodes", Allowed::Operators),
    ("/quorate.v1.Operator/Repair", Allowed::Operators),
    ("/quorate.v1.Operator/CreateSnapshot", Allowed::Operators),
    ("/quorate.v1.Operator/VerifySnapshot", Allowed::Operators),
    ("/quorate.v1.Operator/BackUpVolumes", Allowed::Operators),
    ("/quorate.v1.Operator/RotateEndpoint", Allowed::Operators),
    ("/quorate.v1.Operator/RollBackEndpoint", Allowed::Operators),
    ("/quorate.v1.Operator/DropEndpoint", Allowed::Operators),
    ("/quorate.v1.Operator/RepairEndpoint", Allowed::Operators),
    (
        "/quorate.v1.Operator/RenewClusterCertificates",
        Allowed::Operators,
    ),
    ("/quorate.v1.Operator/SetNames", Allowed::Operators),
    ("/quorate.v1.Operator/CreateToken", Allowed::Operators),
    ("/quorate.v1.Operator/RevokeToken", Allowed::Operators),
    ("/quorate.v1.Operator/AddArtifact", Allowed::Operators),
    ("/quorate.v1.Operator/RemoveArtifact", Allowed::Operators),
    ("/quorate.v1.Operator/SignUser", Allowed::Operators),
    // Redaction cannot recognize every secret that a program prints.
    ("/quorate.v1.Operator/ReadLogs", Allowed::Operators),
    ("/quorate.v1.Operator/SupportBundle", Allowed::Operators),
    ("/quorate.v1.Operator/RevokeNode", Allowed::Admins),
    ("/quorate.v1.Operator/CreateUser", Allowed::Admins),
    ("/quorate.v1.Operator/RevokeUser", Allowed::Admins),
    ("/quorate.v1.Operator/ListAudit", Allowed::Admins),
    // The coordinator connects to the servers that these name.
    ("/quorate.v1.Operator/ShowNotifications", Allowed::Admins),
    ("/quorate.v1.Operator/SetNotifications", Allowed::Admins),
    ("/quorate.v1.Operator/TestNotifications", Allowed::Admins),
    // An adoption gives quorate's operators the cluster's CA, and its plan shows the cluster's whole configuration.
    ("/quorate.v1.Operator/PlanAdoption", Allowed::Admins),
    ("/quorate.v1.Operator/Adopt", Allowed::Admins),
    // A snapshot contains every secret of the cluster.
    ("/quorate.v1.Operator/ExportSnapshot", Allowed::Admins),
    ("/quorate.v1.Operator/ImportSnapshot", Allowed::Admins),
    // They replace or delete the data of an application.
    ("/quorate.v1.Operator/RecreateClaim", Allowed::Admins),
    ("/quorate.v1.Operator/ImportVolume", Allowed::Admins),
    ("/quorate.v1.Operator/SwitchVolumes", Allowed::Admins),
    ("/quorate.v1.Operator/GrowVolume", Allowed::Admins),
    ("/quorate.v1.Operator/PruneVolumes", Allowed::Admins),
    // A backup contains the CA's private key.
    ("/quorate.v1.Operator/Backup", Allowed::Admins),
    // So does a standby.
    ("/quorate.v1.Operator/ChangeCoordinators", Allowed::Admins),
    ("/quorate.v1.Operator/UpgradeQuorate", Allowed::Admins),
    ("/quorate.v1.Operator/RotateCa", Allowed::Admins),
    ("/quorate.v1.Operator/PlanUninstall", Allowed::Admins),
    ("/quorate.v1.Operator/BeginUninstall", Allowed::Admins),
    ("/quorate.v1.Operator/UninstallMachine", Allowed::Admins),
    // A rotation locks out every holder of the old keys, and its plan names Secrets and pods.
    ("/quorate.v1.Operator/PlanKeyRotation", Allowed::Admins),
    ("/quorate.v1.Operator/RotateClusterKeys", Allowed::Admins),
    ("/quorate.v1.Operator/ShowApplication", Allowed::Readers),
    ("/quorate.v1.Operator/ListWorkloads", Allowed::Readers),
    // An application may log anything that it was given.
    ("/quorate.v1.Operator/ReadApplicationLogs", Allowed::Admins),
    // An installer upgrades the coordinators, and high availability adds standbys.
    ("/quorate.v1.Operator/StageApplication", Allowed::Admins),
    ("/quorate.v1.Operator/ConfigureApplication", Allowed::Admins),
    ("/quorate.v1.Operator/DeployApplication", Allowed::Admins),
    (
        "/quorate.v1.Operator/ShowApplicationPasswords",
        Allowed::Admins,
    ),
    (
        "/quorate.v1.Operator/StopApplicationChange",
        Allowed::Admins,
    ),
    ("/quorate.v1.Operator/InterruptMigrations", Allowed::Admins),
    (
        "/quorate.v1.Operator/SetApplicationBackups",
        Allowed::Admins,
    ),
    // A command can do whatever the application can.
    (
        "/quorate.v1.Operator/RunApplicationCommand",
        Allowed::Admins,
    ),
    // Recovery discards data that other members may hold.
    ("/quorate.v1.Operator/Recover", Allowed::Admins),
];

impl Allowed {
    /// `role` is `None` for a caller without a certificate.
    pub fn admits(self, role: Option<Role>) -> bool {
        match self {
            Allowed::Anybody => true,
            Allowed::Agents => role == Some(Role::Agent),
            Allowed::Coordinators => role == Some(Role::Coordinator),
            Allowed::Readers => matches!(role, Some(Role::Viewer | Role::Operator | Role::Admin)),
            Allowed::Operators => matches!(role, Some(Role::Operator | Role::Admin)),
            Allowed::Admins => role == Some(Role::Admin),
        }
    }

    /// The names of the roles that it admits, such as "admin or operator".
    pub fn role_names(self) -> String {
        let admitted = Role::ALL.into_iter().filter(|it| self.admits(Some(*it)));
        Vec::from_iter(admitted.map(Role::as_str)).join(" or ")
    }
}

/// Whether a superseded coordinator rejects the method.
pub fn needs_current_epoch(path: &str, allowed: Allowed) -> bool {
    allowed != Allowed::Readers && !ALLOWED_WHEN_SUPERSEDED.contains(&path)
}

pub fn rule(path: &str) -> Option<Allowed> {
    METHODS
        .iter()
        .find(|(method, _)| *method == path)
        .map(|(_, allowed)| *allowed)
}

/// Whether the role may call this method of the operator service, such as `Apply`.
pub fn may_call(role: Role, method: &str) -> bool {
    rule(&format!("{OPERATOR}{method}")).is_some_and(|it| it.admits(Some(role)))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use prost::Message;
    use prost_types::FileDescriptorSet;
    use std::collections::BTreeSet;

    /// The paths of all methods in the protobuf descriptor.
    pub(crate) fn described() -> BTreeSet<String> {
        let set = FileDescriptorSet::decode(quorate_proto::DESCRIPTOR).unwrap();
        let mut methods = BTreeSet::new();
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    methods.insert(format!(
                        "/{}.{}/{}",
                        file.package(),
                        service.name(),
                        method.name()
                    ));
                }
            }
        }
        assert!(methods.len() > 20, "the descriptor lists the services");
        methods
    }

    #[test]
    fn every_method_is_listed_once_and_no_other() {
        let listed: BTreeSet<String> = METHODS.iter().map(|(path, _)| (*path).to_owned()).collect();
        assert_eq!(listed.len(), METHODS.len());
        assert_eq!(listed, described());
        assert_eq!(rule("/quorate.v1.Operator/NewOne"), None);
    }

    /// Spells out the intended permissions independently of the table.
    #[test]
    fn every_role_on_every_method_and_no_write_once_superseded() {
        let reads = [
            "ListNodes",
            "ListCoordinators",
            "Status",
            "WatchStatus",
            "Plan",
            "ListOperations",
            "WatchOperation",
            "ShowOperation",
            "ListArtifacts",
            "ListCertificates",
            "Check",
            "ListTokens",
            "ShowEndpoint",
            "ShowApplication",
            "ListWorkloads",
            "PlanRotation",
            "ShowCertificates",
            "PlanRemoval",
            "PlanRecovery",
            "PlanPower",
            "PlanDrill",
            "PlanMaintenance",
            "PlanRepair",
            "ListSnapshots",
            "ListVolumes",
            "ListRestorePoints",
            "PlanSwitch",
            "OpenConsole",
        ];
        let operates = [
            "Apply",
            "ExportCluster",
            "CancelOperation",
            "ReadLogs",
            "CreateToken",
            "RevokeToken",
            "AddArtifact",
            "RemoveArtifact",
            "SignUser",
            "RotateEndpoint",
            "RollBackEndpoint",
            "DropEndpoint",
            "RepairEndpoint",
            "RenewClusterCertificates",
            "SetNames",
            "RemoveNode",
            "SetPower",
            "RunDrill",
            "MaintainNodes",
            "Repair",
            "CreateSnapshot",
            "VerifySnapshot",
            "BackUpVolumes",
            "CloseConsole",
            "SupportBundle",
        ];
        for path in described() {
            let allowed = rule(&path).unwrap();
            let (service, method) = path.rsplit_once('/').unwrap();
            // Standbys must not follow a superseded coordinator either.
            let still_served = reads.contains(&method)
                || ["Session", "ListAudit", "Backup"].contains(&method)
                || path.ends_with(".Agent/FetchArtifact");
            assert_eq!(needs_current_epoch(&path, allowed), !still_served, "{path}");
            for role in Role::ALL.into_iter().map(Some).chain([None]) {
                let expected = match (service, role) {
                    ("/quorate.v1.Enrollment", _) => true,
                    ("/quorate.v1.Agent", role) => role == Some(Role::Agent),
                    ("/quorate.v1.Standby", role) => role == Some(Role::Coordinator),
                    (_, Some(Role::Viewer)) => reads.contains(&method),
                    (_, Some(Role::Operator)) => {
                        reads.contains(&method) || operates.contains(&method)
                    }
                    (_, Some(Role::Admin)) => true,
                    (_, Some(Role::Agent | Role::Coordinator) | None) => false,
                };
                assert_eq!(allowed.admits(role), expected, "{path} {role:?}");
            }
        }
    }
}
