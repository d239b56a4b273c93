//! How long an order takes on a simulated machine.

use quorate_proto::v1::order::Action;
use std::time::Duration;

/// The time to make a report. A real agent queries its kubelet and reads the socket table; on a control plane it also queries etcd and the
/// API server.
pub(super) const OBSERVING: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durations {
    /// Estimates for real machines.
    Real,
    /// Every order takes this long.
    Every(Duration),
}

impl Durations {
    /// Leaves only the coordinator's own time.
    pub const AT_ONCE: Durations = Durations::Every(Duration::ZERO);

    pub fn of(self, action: &Action) -> Duration {
        match self {
            Durations::Real => Duration::from_millis(real_ms(action)),
            Durations::Every(time) => time,
        }
    }
}

/// Estimates, not measurements, for a node that has everything installed. They show how waits add up over many nodes, not how long a real
/// cluster takes.
const fn real_ms(action: &Action) -> u64 {
    match action {
        Action::SurveyNetwork(_) | Action::ProbeNetwork(_) => 200,
        Action::Preflight(_) | Action::Collect(_) | Action::Discover(_) | Action::Adopt(_) => 1_000,
        Action::Install(_) => 500,
        Action::CreateCa(_) => 200,
        Action::Init(_) => 12_000,
        Action::ExportJoinMaterial(_) => 50,
        Action::PrepareMember(_) => 2_000,
        Action::AddMember(_) => 20,
        Action::StartMember(_) => 2_000,
        Action::PromoteMember(_) => 100,
        Action::RemoveMember(_) => 20,
        Action::FinishMember(_) => 8_000,
        Action::JoinWorker(_) => 4_000,
        Action::ConfigureLoadBalancer(_) | Action::ConfigureLocalProxy(_) => 300,
        Action::ApplyManifests(_) => 2_000,
        Action::ConfigureNode(_) => 50,
        Action::DeleteNode(_) => 50,
        Action::Reset(_) => 5_000,
        Action::SignClient(_) => 20,
        Action::Check(_) => 500,
        // The API server reloads the key pair by itself, and a handshake verifies it.
        Action::WriteFiles(_) | Action::UncordonNode(_) | Action::Reboot(_) => 100,
        Action::PrepareUpdate(_) | Action::UpdateNode(_) => 10_000,
        Action::UpdateControlPlane(_) | Action::UpdateCluster(_) => 30_000,
        Action::SetServingNames(_) => 500,
        Action::ProbeEndpoint(_) | Action::ProbeVirtualIp(_) | Action::TryPorts(_) => 100,
        // Three objects are updated, and the controller manager signs one of them.
        Action::SetClusterEndpoint(_) | Action::UploadConfig(_) | Action::SpreadDns(_) => 500,
        // The kubelet restarts and renews its Lease.
        Action::SetNodeEndpoint(_) => 1_500,
        // Ten pods are replaced and become ready.
        Action::RestartKubeProxy(_) => 4_000,
        Action::RenewCertificates(_) | Action::SetEtcdServers(_) => 20_000,
        Action::ApproveServing(_) | Action::TaintNode(_) | Action::UntaintNode(_) => 50,
        Action::DrainNode(_) => 5_000,
        Action::TransferLeadership(_) => 200,
        Action::StopServing(_)
        | Action::RecoverMember(_)
        | Action::StopNode(_)
        | Action::StartNode(_)
        | Action::CheckStorage(_) => 2_000,
        Action::TakeDown(_) | Action::Measure(_) | Action::ReplacePod(_) => 30_000,
        // A few hundred MiB.
        Action::TakeSnapshot(_) | Action::SendSnapshot(_) => 2_000,
    }
}
