//! The kinds of operations. Their names are stored, printed and written to the audit log.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The command that started an operation. Several kinds can share one `ActiveOperation` variant, and `apply` needs none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationKind {
    Adopt,
    Apply,
    CertificatesRenew,
    CertificatesRotate,
    CertificatesSetNames,
    ClusterForget,
    ClusterStart,
    ClusterStop,
    CoordinatorChange,
    CoordinatorRotateCa,
    CoordinatorUpgrade,
    Drill,
    EndpointDrop,
    EndpointRepair,
    EndpointRollback,
    EndpointRotate,
    MemberRemove,
    NodeDrain,
    /// Machines that have enrolled with a token for the cluster join it.
    NodeJoin,
    NodePatch,
    NodeReboot,
    NodeRemove,
    NodeReplace,
    NodeUncordon,
    /// The coordinator updates workers that were unreachable during an apply.
    NodeUpdate,
    NodeUpgradeAgent,
    Recover,
    Repair,
    VolumeCopy,
    VolumeSwitch,
    /// A kind that another release has stored. Such operations can still be listed.
    #[serde(untagged)]
    Unknown(String),
}

impl fmt::Display for OperationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_released_kind_keeps_its_name() {
        let released = "apply certificates-renew certificates-set-names cluster-forget cluster-start cluster-stop drill \
            endpoint-drop endpoint-repair endpoint-rollback endpoint-rotate member-remove node-remove node-replace recover";
        for name in released.split_whitespace().chain(["of-a-newer-release"]) {
            let kind: OperationKind = serde_json::from_value(name.into()).expect("read");
            assert_eq!(
                matches!(kind, OperationKind::Unknown(_)),
                !released.contains(name)
            );
            assert_eq!(kind.to_string(), name);
            assert_eq!(serde_json::to_value(&kind).expect("written"), name);
        }
    }
}
