//! Reads the states that messages hold as text. One from another release is `None`, which never counts as good.

use crate::v1::{
    CertificateState, ClusterStatus, CoordinatorInfo, CoordinatorState, EndpointRefStatus, Health,
    KeptDirectory, KeptReason, NodeCertificate, OperationInfo, OperationState, ReferenceState,
    VolumeLine, VolumeState,
};

impl ClusterStatus {
    pub fn is_as_desired(&self) -> bool {
        matches!(self.health(), Some(Health::Healthy | Health::Stopped))
    }

    pub fn health(&self) -> Option<Health> {
        self.health.parse().ok()
    }
}

impl OperationInfo {
    pub fn state(&self) -> Option<OperationState> {
        self.state.parse().ok()
    }
}

impl NodeCertificate {
    pub fn state(&self) -> Option<CertificateState> {
        self.state.parse().ok()
    }
}

impl EndpointRefStatus {
    pub fn state(&self) -> Option<ReferenceState> {
        self.state.parse().ok()
    }
}

impl CoordinatorInfo {
    /// Abridges the problem for a list of warnings.
    pub fn problem_warning(&self) -> Option<String> {
        let node = &self.node;
        let detail = &self.detail;
        let what = &self.problem.as_ref()?.what;
        Some(format!(
            "the coordinator on {node} has failed at {detail}: {what}. See: quorate coordinator list"
        ))
    }

    pub fn state(&self) -> Option<CoordinatorState> {
        self.state.parse().ok()
    }
}

impl KeptDirectory {
    pub fn reason(&self) -> Option<KeptReason> {
        self.reason.parse().ok()
    }

    /// Whether its claim still exists, and so has other data.
    pub fn has_claim(&self) -> bool {
        self.reason()
            .is_some_and(|it| it != KeptReason::ClaimDeleted)
    }
}

impl VolumeLine {
    pub fn state(&self) -> Option<VolumeState> {
        self.state.parse().ok()
    }
}
