//! The table of properties of each kind of order. The coordinator and the agent both read it.

use crate::v1::BalancerScope;
use crate::v1::order::Action;

/// The kind of the order that applies the add-ons or puts them back.
pub const APPLY_MANIFESTS: &str = "apply-manifests";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Properties {
    /// The name in logs, progress and the audit trail.
    pub kind: &'static str,
    /// It runs as a transient systemd unit, which survives a restart of the agent. Other orders are short calls inside the agent.
    pub in_unit: bool,
    /// It waits until the queued orders before it have finished.
    pub queued: bool,
    /// It waits until no other exclusive order runs, but not for queued ones.
    pub exclusive: bool,
    /// It waits for other orders, which may be on the same node, so no limit of the node may hold it back. The coordinator limits these.
    pub has_peers: bool,
    /// It is refused in a standalone etcd cluster.
    pub needs_kubernetes: bool,
    /// It changes nothing on the node or in the cluster, apart from completion markers.
    pub read_only: bool,
    /// It spends its time waiting, and the next order continues from wherever it stopped. Membership changes and package
    /// installations always run to their end.
    pub cancellable: bool,
    /// It writes Kubernetes objects that the coordinator reads before it continues.
    pub writes_objects: bool,
    /// Its result carries a secret, so it is computed again for each delivery and never stored.
    pub sealed_result: bool,
}

const CALL: Properties = Properties {
    kind: "",
    in_unit: false,
    queued: false,
    exclusive: false,
    has_peers: false,
    needs_kubernetes: false,
    read_only: false,
    cancellable: false,
    writes_objects: false,
    sealed_result: false,
};

const UNIT: Properties = Properties {
    in_unit: true,
    queued: true,
    ..CALL
};

impl Action {
    #[rustfmt::skip]
    pub const fn properties(&self) -> Properties {
        match self {
            Action::Preflight(_) => Properties { kind: "preflight", read_only: true, ..UNIT },
            Action::Install(_) => Properties { kind: "install", ..UNIT },
            Action::CreateCa(_) => Properties { kind: "create-authority", ..UNIT },
            Action::Init(_) => Properties { kind: "init", cancellable: true, ..UNIT },
            Action::ExportJoinMaterial(_) => Properties { kind: "export-join-material", sealed_result: true, ..CALL },
            Action::PrepareMember(_) => Properties { kind: "prepare-member", cancellable: true, ..UNIT },
            // The order of an abandoned join may arrive together with the next one. Each must see the learner that the other has added.
            Action::AddMember(_) => Properties { kind: "add-member", exclusive: true, ..CALL },
            Action::StartMember(_) => Properties { kind: "start-member", ..UNIT },
            Action::PromoteMember(_) => Properties { kind: "promote-member", ..CALL },
            Action::RemoveMember(_) => Properties { kind: "remove-member", ..CALL },
            Action::FinishMember(_) => Properties { kind: "finish-member", cancellable: true, ..UNIT },
            Action::JoinWorker(_) => Properties { kind: "join-worker", needs_kubernetes: true, cancellable: true, ..UNIT },
            // An add-on holds the queue while it waits for its pods, whose Services may have new ports.
            Action::ConfigureLoadBalancer(order) => Properties { kind: "configure-load-balancer", queued: order.scope != BalancerScope::ServicesBesideAddons as i32, ..UNIT },
            Action::ApplyManifests(_) => Properties { kind: APPLY_MANIFESTS, needs_kubernetes: true, cancellable: true, ..UNIT },
            // Not a unit, because the queue is held by the order that waits for these Jobs.
            Action::InterruptJobs(_) => Properties { kind: "interrupt-jobs", needs_kubernetes: true, ..CALL },
            Action::PreviewCharts(_) => Properties { kind: "preview-charts", needs_kubernetes: true, read_only: true, queued: false, ..UNIT },
            Action::UploadConfig(_) => Properties { kind: "upload-config", needs_kubernetes: true, ..UNIT },
            Action::ConfigureLocalProxy(_) => Properties { kind: "configure-local-proxy", needs_kubernetes: true, ..UNIT },
            Action::SpreadDns(_) => Properties { kind: "spread-dns", needs_kubernetes: true, writes_objects: true, ..CALL },
            Action::ProbeVirtualIp(_) => Properties { kind: "probe-virtual-ip", read_only: true, ..CALL },
            Action::PrepareUpdate(_) => Properties { kind: "prepare-update", ..UNIT },
            Action::UpdateControlPlane(_) => Properties { kind: "update-control-plane", ..UNIT },
            Action::UpdateCluster(_) => Properties { kind: "update-cluster", needs_kubernetes: true, cancellable: true, writes_objects: true, ..UNIT },
            Action::UpdateNode(_) => Properties { kind: "update-node", needs_kubernetes: true, ..UNIT },
            Action::WriteFiles(_) => Properties { kind: "write-files", ..UNIT },
            Action::Discover(_) => Properties { kind: "discover", read_only: true, ..UNIT },
            Action::Adopt(_) => Properties { kind: "adopt", needs_kubernetes: true, ..UNIT },
            Action::UncordonNode(_) => Properties { kind: "uncordon-node", needs_kubernetes: true, ..CALL },
            Action::Reboot(_) => Properties { kind: "reboot", ..UNIT },
            Action::ListMissing(_) => Properties { kind: "list-missing", needs_kubernetes: true, read_only: true, ..CALL },
            Action::Repair(_) => Properties { kind: "repair", ..UNIT },
            Action::RequestKubeletCertificate(_) => Properties { kind: "request-kubelet-certificate", needs_kubernetes: true, ..CALL },
            Action::DiscardMember(_) => Properties { kind: "discard-member", ..UNIT },
            Action::PatchNode(_) => Properties { kind: "patch-node", ..UNIT },
            Action::SetEtcdServers(_) => Properties { kind: "set-etcd-servers", needs_kubernetes: true, ..UNIT },
            Action::ConfigureNode(_) => Properties { kind: "configure-node", needs_kubernetes: true, ..CALL },
            Action::DeleteNode(_) => Properties { kind: "delete-node", needs_kubernetes: true, ..CALL },
            Action::Reset(_) => Properties { kind: "reset", ..UNIT },
            Action::SignClient(_) => Properties { kind: "sign-client", ..CALL },
            // A check is needed most while another order is stuck.
            Action::Check(_) => Properties { kind: "check", read_only: true, queued: false, ..UNIT },
            Action::Collect(_) => Properties { kind: "collect", read_only: true, queued: false, ..UNIT },
            // The runner never starts an order of the daemon's own process a second time.
            Action::RunCommand(_) => Properties { kind: "run-command", ..CALL },
            Action::SurveyNetwork(_) => Properties { kind: "survey-network", read_only: true, queued: false, ..UNIT },
            // A list of all pods would stay in the daemon's heap.
            Action::StartTrial(_) => Properties { kind: "start-trial", needs_kubernetes: true, queued: false, ..UNIT },
            Action::EndTrial(_) => Properties { kind: "end-trial", needs_kubernetes: true, ..CALL },
            // The daemon may not enter a pod's network namespace.
            Action::ProbeNetwork(_) => Properties { kind: "probe-network", read_only: true, queued: false, ..UNIT },
            Action::SetServingNames(_) => Properties { kind: "set-serving-names", ..UNIT },
            Action::ProbeEndpoint(_) => Properties { kind: "probe-endpoint", read_only: true, ..CALL },
            Action::SetClusterEndpoint(_) => Properties { kind: "set-cluster-endpoint", needs_kubernetes: true, writes_objects: true, ..CALL },
            Action::SetNodeEndpoint(_) => Properties { kind: "set-node-endpoint", needs_kubernetes: true, ..UNIT },
            // Not a unit, so that it does not wait for SetNodeEndpoint on the same node.
            Action::RestartKubeProxy(_) => Properties { kind: "restart-kube-proxy", needs_kubernetes: true, writes_objects: true, ..CALL },
            Action::RenewCertificates(_) => Properties { kind: "renew-certificates", ..UNIT },
            Action::SurveyKeys(_) => Properties { kind: "survey-keys", needs_kubernetes: true, read_only: true, queued: false, ..UNIT },
            Action::CreateKeys(_) => Properties { kind: "create-keys", ..UNIT },
            Action::ExportKeys(_) => Properties { kind: "export-keys", read_only: true, sealed_result: true, ..CALL },
            Action::InstallKeys(_) => Properties { kind: "install-keys", ..UNIT },
            Action::PublishKeys(_) => Properties { kind: "publish-keys", needs_kubernetes: true, cancellable: true, writes_objects: true, ..UNIT },
            Action::InstallKubeletCa(_) => Properties { kind: "install-kubelet-ca", needs_kubernetes: true, ..UNIT },
            Action::RestartPods(_) => Properties { kind: "restart-pods", needs_kubernetes: true, cancellable: true, ..UNIT },
            Action::ApproveServing(_) => Properties { kind: "approve-serving", needs_kubernetes: true, writes_objects: true, ..CALL },
            Action::DrainNode(_) => Properties { kind: "drain-node", needs_kubernetes: true, cancellable: true, ..UNIT },
            Action::StopServing(_) => Properties { kind: "stop-serving", ..UNIT },
            Action::TakeSnapshot(_) => Properties { kind: "take-snapshot", ..UNIT },
            Action::SendSnapshot(_) => Properties { kind: "send-snapshot", read_only: true, ..CALL },
            Action::ReceiveSnapshot(_) => Properties { kind: "receive-snapshot", ..CALL },
            // Before a recovery, the queue may be held by an order that waits for the lost quorum.
            Action::VerifySnapshot(order) => Properties { kind: "verify-snapshot", read_only: true, queued: !order.for_recovery, ..UNIT },
            Action::PrepareCoordinator(_) => Properties { kind: "prepare-coordinator", ..UNIT },
            Action::StartCoordinator(_) => Properties { kind: "start-coordinator", ..UNIT },
            Action::RenewContext(_) => Properties { kind: "renew-context", ..UNIT },
            Action::RemoveCoordinator(_) => Properties { kind: "remove-coordinator", ..UNIT },
            Action::Uninstall(_) => Properties { kind: "uninstall", ..UNIT },
            Action::PurgeAgent(_) => Properties { kind: "purge-agent", ..UNIT },
            Action::TaintNode(_) => Properties { kind: "taint-node", needs_kubernetes: true, ..CALL },
            Action::UntaintNode(_) => Properties { kind: "untaint-node", needs_kubernetes: true, ..CALL },
            Action::StopNode(_) => Properties { kind: "stop-node", ..UNIT },
            Action::StartNode(_) => Properties { kind: "start-node", ..UNIT },
            Action::CheckStorage(_) => Properties { kind: "check-storage", cancellable: true, ..UNIT },
            Action::TidyCeph(_) => Properties { kind: "tidy-ceph", needs_kubernetes: true, writes_objects: true, queued: false, ..UNIT },
            // An add-on holds the queue while it waits for its volumes, and a copy must not hold up a reboot or a repair.
            Action::ChangeDirectories(_) => Properties { kind: "change-directories", queued: false, ..UNIT },
            Action::ChangeClaims(_) => Properties { kind: "change-claims", needs_kubernetes: true, writes_objects: true, cancellable: true, queued: false, ..UNIT },
            Action::CopyVolumes(_) => Properties { kind: "copy-volumes", needs_kubernetes: true, cancellable: true, queued: false, ..UNIT },
            Action::SendBackup(_) => Properties { kind: "send-backup", has_peers: true, needs_kubernetes: true, cancellable: true, queued: false, ..UNIT },
            Action::SendVolume(_) => Properties { kind: "send-volume", read_only: true, cancellable: true, queued: false, ..UNIT },
            Action::ReceiveVolume(_) => Properties { kind: "receive-volume", cancellable: true, queued: false, ..UNIT },
            Action::RecoverMember(_) => Properties { kind: "recover-member", ..UNIT },
            // The daemon lacks the privileges to change the packet filter. The leader waits only seconds for all voters to begin.
            Action::TransferLeadership(_) => Properties { kind: "hand-over", queued: false, ..UNIT },
            Action::TakeDown(_) => Properties { kind: "take-down", ..UNIT },
            // An agent that restarts has missed part of the measurement, so the drill is repeated.
            Action::Measure(_) => Properties { kind: "measure", ..CALL },
            Action::ReplacePod(_) => Properties { kind: "replace-pod", needs_kubernetes: true, ..CALL },
            Action::TryPorts(_) => Properties { kind: "try-ports", read_only: true, ..CALL },
            Action::UpdateServices(_) => Properties { kind: "update-services", needs_kubernetes: true, writes_objects: true, ..CALL },
            Action::WriteCertificate(_) => Properties { kind: "write-certificate", needs_kubernetes: true, writes_objects: true, ..CALL },
            Action::FitTraefik(_) => Properties { kind: "fit-traefik", needs_kubernetes: true, writes_objects: true, ..CALL },
            Action::SurveyEntrances(_) => Properties { kind: "survey-entrances", needs_kubernetes: true, read_only: true, ..CALL },
            Action::TryEntrances(_) => Properties { kind: "try-entrances", read_only: true, ..CALL },
        }
    }

    pub fn kind(&self) -> &'static str {
        self.properties().kind
    }

    pub fn runs_in_unit(&self) -> bool {
        self.properties().in_unit
    }

    pub fn is_cancellable(&self) -> bool {
        self.properties().cancellable
    }

    pub fn result_is_sealed(&self) -> bool {
        self.properties().sealed_result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{Check, Install, Preflight, RestartKubeProxy, SetNodeEndpoint, TakeSnapshot};

    /// The daemon may write only to its own directory, and a check measures etcd's disk by writing to it.
    #[test]
    fn orders_that_write_outside_the_state_directory_run_in_a_unit() {
        for action in [
            Action::Check(Check::default()),
            Action::Preflight(Preflight::default()),
            Action::Install(Install::default()),
            Action::TakeSnapshot(TakeSnapshot::default()),
        ] {
            assert!(action.runs_in_unit(), "{}", action.kind());
        }
    }

    /// The coordinator sends both orders to one node at the same time.
    #[test]
    fn kube_proxy_restarts_concurrently_with_the_node_endpoint_change() {
        let files = Action::SetNodeEndpoint(SetNodeEndpoint::default());
        let pods = Action::RestartKubeProxy(RestartKubeProxy::default());
        assert!(files.runs_in_unit() && !pods.runs_in_unit());
    }
}
