//! The kinds of steps, and the one table of their properties.

use super::phase::Phase;
use super::properties::{AtRest, LostWhen, Properties, row};
use serde::{Deserialize, Serialize};

/// About five minutes of retries. A probe changes nothing, and AWS's default health check admits a control plane after 150 s.
pub const MAX_PROBES: u32 = 30;
/// How long add-ons may take to become ready.
pub const MANIFEST_WAIT_SECONDS: u32 = 300;
/// How much longer the hooks and Jobs of charts are awaited while they run, because they may be migrating data.
pub const JOB_OVERTIME_SECONDS: u32 = 2 * 3_600;
/// The timeout of `kubectl drain`.
pub const DRAIN_SECONDS: u32 = 300;
/// How long a rollout waits for the pods that it has evicted. With more, a drain whose control plane dies would outlast the progress deadline.
pub const EVICTED_READY_SECONDS: u32 = 240;

/// How long a volume may take to be copied or sent: a terabyte at 25 MiB/s. An order that stalls ends much sooner.
pub const VOLUME_SECONDS: u32 = 12 * 3_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StepKind {
    Preflight,
    Install,
    ConfigureBalancer,
    #[serde(rename = "CreateAuthority")]
    CreateCa,
    Prepare,
    Finish,
    JoinWorker,
    ApplyManifests,
    ConfigureNode,
    DeleteNode,
    Reset,
    #[serde(rename = "Found")]
    Bootstrap,
    AddMember,
    StartMember,
    PromoteMember,
    RemoveMember,
    #[serde(rename = "SetNames")]
    SetSans,
    Probe,
    #[serde(rename = "SetObjects")]
    UpdateEndpointObjects,
    #[serde(rename = "SetCarriers")]
    UpdateKubeconfigs,
    RestartProxies,
    Renew,
    ApproveServing,
    Drain,
    Uncordon,
    Reboot,
    #[serde(rename = "HandOver")]
    TransferLeadership,
    StopServing,
    TaintNode,
    UntaintNode,
    Recover,
    StopNode,
    StartNode,
    CheckStorage,
    Measure,
    TakeDown,
    SetEtcdServers,
    UploadConfig,
    AddPackages,
    ConfigureLocalProxy,
    ProbeVirtualIp,
    WriteFiles,
    PrepareUpdate,
    TakeSnapshot,
    UpdateEtcd,
    UpdateControlPlane,
    UpdateCluster,
    UpdateNode,
    PlaceDns,
    SpreadDns,
    UpgradeAgent,
    Adopt,
    DownloadPatches,
    InstallPatches,
    Repair,
    DiscardMember,
    CreateKeys,
    InstallKeys,
    PublishKeys,
    InstallKubeletCa,
    RestartPods,
    TidyCeph,
    TendDirectories,
    TendClaims,
    PublishServices,
    UpdateServices,
    WriteCertificate,
    FitTraefik,
    HoldVolumes,
    ReleaseVolumes,
    CarryVolume,
    CopyVolumes,
}

impl StepKind {
    pub const fn properties(self) -> Properties {
        match self {
            StepKind::Preflight => Properties {
                description: "running preflight checks",
                occupies_node: true,
                ..row("preflight", Phase::Preflight, 90)
            },
            StepKind::Install => Properties {
                description: "installing packages, binaries and images",
                at_rest: AtRest::ForImports,
                occupies_node: true,
                ..row("install", Phase::Install, 1_800)
            },
            StepKind::ConfigureBalancer => Properties {
                description: "configuring the load balancer",
                at_rest: AtRest::Always,
                occupies_node: true,
                during_endpoint_rotation: true,
                ..row("load-balancer", Phase::Finish, 60)
            },
            // Any user of the cluster can cause these two, so they neither hold up an operation nor fail a node.
            StepKind::PublishServices => Properties {
                description: "publishing Services",
                max_attempts: u32::MAX,
                lost_when: LostWhen::Silent,
                at_rest: AtRest::Always,
                occupies_node: true,
                during_endpoint_rotation: true,
                background: true,
                ..row("services", Phase::Finish, 60)
            },
            StepKind::UpdateServices => Properties {
                description: "giving Services their addresses",
                max_attempts: u32::MAX,
                lost_when: LostWhen::Silent,
                at_rest: AtRest::Always,
                during_endpoint_rotation: true,
                background: true,
                ..row("services", Phase::Finish, 30)
            },
            // An apply waits for it, but not for its next attempt.
            StepKind::WriteCertificate => Properties {
                description: "writing the HTTPS certificate",
                max_attempts: u32::MAX,
                lost_when: LostWhen::Silent,
                at_rest: AtRest::Always,
                during_endpoint_rotation: true,
                ..row("https", Phase::Finish, 30)
            },
            StepKind::FitTraefik => Properties {
                description: "setting up Traefik for the present nodes",
                max_attempts: u32::MAX,
                lost_when: LostWhen::Silent,
                at_rest: AtRest::Always,
                ..row("traefik", Phase::Finish, 30)
            },
            StepKind::AddPackages => Properties {
                description: "installing packages",
                occupies_node: true,
                ..row("packages", Phase::Install, 900)
            },
            StepKind::ConfigureLocalProxy => Properties {
                description: "configuring the node-local proxy",
                at_rest: AtRest::Always,
                occupies_node: true,
                during_endpoint_rotation: true,
                ..row("local-proxy", Phase::Prepare, 60)
            },
            StepKind::ProbeVirtualIp => Properties {
                description: "verifying that the network carries the virtual IP",
                lost_when: LostWhen::SilentPastTimeout,
                ..row("virtual-ip", Phase::Endpoint, 30)
            },
            StepKind::PlaceDns => Properties {
                description: "spreading cluster DNS over the nodes",
                lost_when: LostWhen::SilentPastTimeout,
                ..row("dns", Phase::Finish, 60)
            },
            // It is never given up, because that would also stop the other steps of its control plane.
            StepKind::SpreadDns => Properties {
                description: "spreading cluster DNS over the nodes",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::Always,
                background: true,
                ..row("dns", Phase::Finish, 60)
            },
            // A node may be enrolled at any time after its cluster was adopted.
            StepKind::Adopt => Properties {
                description: "adopting the node",
                at_rest: AtRest::Always,
                occupies_node: true,
                during_endpoint_rotation: true,
                ..row("adopt", Phase::Join, 90)
            },
            StepKind::WriteFiles => Properties {
                description: "writing files",
                occupies_node: true,
                ..row("files", Phase::Install, 60)
            },
            // It downloads as much as an installation does, and changes nothing that runs.
            StepKind::PrepareUpdate => Properties {
                description: "checking the update and downloading what it needs",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                fails_fast: true,
                ..row("prepare-update", Phase::Update, 1_800)
            },
            // The timeout allows for the largest database, 8 GiB, at 20 MiB/s.
            StepKind::TakeSnapshot => Properties {
                description: "taking a snapshot of etcd",
                lost_when: LostWhen::SilentForLong,
                ..row("snapshot", Phase::Update, 420)
            },
            StepKind::UpdateEtcd => Properties {
                action: "update-etcd",
                description: "updating etcd to the patch release that its next minor release requires",
                ..StepKind::UpdateControlPlane.properties()
            },
            // The timeout allows four static pods to start, and then to be restored.
            StepKind::UpdateControlPlane => Properties {
                description: "updating its control plane or etcd member",
                lost_when: LostWhen::SilentPastTimeout,
                occupies_node: true,
                fails_fast: true,
                disrupts_control_plane: true,
                ..row("update-control-plane", Phase::Update, 1_200)
            },
            // kube-proxy is replaced on one node after the other.
            StepKind::UpdateCluster => Properties {
                description: "updating kubeadm's ConfigMaps, kube-proxy and CoreDNS",
                lost_when: LostWhen::SilentPastTimeout,
                fails_fast: true,
                writes_endpoint_objects: true,
                ..row("update-cluster", Phase::Update, 1_800)
            },
            // The timeout allows the packages to be installed and the node to become Ready, and then the same for the way back.
            StepKind::UpdateNode => Properties {
                description: "updating its kubelet and container runtime",
                lost_when: LostWhen::SilentPastTimeout,
                occupies_node: true,
                fails_fast: true,
                disrupts_control_plane: true,
                ..row("update-node", Phase::Update, 900)
            },
            StepKind::CreateCa => Properties {
                description: "setting up the cluster's CAs",
                occupies_node: true,
                ..row("authority", Phase::Prepare, 60)
            },
            // The timeout allows for pulling 200 MB of control plane images at a few Mbit/s.
            StepKind::Prepare => Properties {
                description: "preparing certificates and services for the join",
                occupies_node: true,
                fails_fast: true,
                uses_kubeadm_config: true,
                ..row("prepare", Phase::Prepare, 900)
            },
            // Runs at rest because a new voter has no API server without it, and a learner may be waiting for the bootstrap node.
            StepKind::Finish => Properties {
                description: "waiting until the control plane is ready",
                at_rest: AtRest::WithKubernetes,
                occupies_node: true,
                fails_fast: true,
                during_endpoint_rotation: true,
                starts_control_plane: true,
                uses_kubeadm_config: true,
                completes_join: true,
                ..row("finish", Phase::Finish, 480)
            },
            StepKind::JoinWorker => Properties {
                description: "joining as a worker",
                occupies_node: true,
                fails_fast: true,
                uses_kubeadm_config: true,
                completes_join: true,
                ..row("join", Phase::Join, 480)
            },
            StepKind::ApplyManifests => Properties {
                description: "applying add-on manifests",
                fails_fast: true,
                ..row("add-ons", Phase::Finish, MANIFEST_WAIT_SECONDS + 60)
            },
            StepKind::ConfigureNode => Properties {
                description: "setting labels and taints",
                ..row("labels", Phase::Finish, 60)
            },
            StepKind::DeleteNode => Properties {
                description: "deleting the Node object",
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::ForOrphans,
                during_endpoint_rotation: true,
                background: true,
                ..row("delete-node", Phase::Removal, 60)
            },
            StepKind::Reset => Properties {
                description: "resetting the machine",
                at_rest: AtRest::Always,
                occupies_node: true,
                during_endpoint_rotation: true,
                ..row("reset", Phase::Reset, 300)
            },
            StepKind::Bootstrap => Properties {
                description: "bootstrapping the cluster",
                occupies_node: true,
                changes_membership: true,
                fails_fast: true,
                starts_control_plane: true,
                uses_kubeadm_config: true,
                ..row("init", Phase::Join, 480)
            },
            StepKind::AddMember => Properties {
                description: "adding it to etcd as a learner",
                lost_when: LostWhen::SilentPastTimeout,
                changes_membership: true,
                fails_fast: true,
                ..row("add-learner", Phase::Join, 20)
            },
            // A late start is harmless, because etcd never readmits a removed member.
            StepKind::StartMember => Properties {
                description: "starting its etcd",
                lost_when: LostWhen::Silent,
                occupies_node: true,
                changes_membership: true,
                fails_fast: true,
                ..row("start", Phase::Join, 60)
            },
            // The timeout is short so that a dead joiner is noticed. The step is repeated for as long as the joiner lives.
            StepKind::PromoteMember => Properties {
                description: "catching up, then promoting it to voter",
                lost_when: LostWhen::SilentPastTimeout,
                changes_membership: true,
                ..row("promote", Phase::Join, 5)
            },
            StepKind::RemoveMember => Properties {
                description: "removing it from etcd",
                lost_when: LostWhen::SilentPastTimeout,
                changes_membership: true,
                ..row("remove", Phase::Removal, 20)
            },
            // kube-apiserver reloads its certificate within a minute.
            StepKind::SetSans => Properties {
                description: "updating the SANs of its serving certificate",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                moves_endpoint: true,
                disrupts_control_plane: true,
                during_endpoint_rotation: true,
                ..row("certificate", Phase::Endpoint, 150)
            },
            StepKind::Probe => Properties {
                description: "verifying that the endpoint leads to this cluster",
                max_attempts: MAX_PROBES,
                lost_when: LostWhen::SilentPastTimeout,
                moves_endpoint: true,
                during_endpoint_rotation: true,
                ..row("prove", Phase::Endpoint, 60)
            },
            // The timeout allows kube-controller-manager to sign the bootstrap tokens again.
            StepKind::UpdateEndpointObjects => Properties {
                description: "updating the endpoint in the cluster's API objects",
                lost_when: LostWhen::SilentPastTimeout,
                moves_endpoint: true,
                during_endpoint_rotation: true,
                writes_endpoint_objects: true,
                ..row("objects", Phase::Endpoint, 120)
            },
            StepKind::UpdateKubeconfigs => Properties {
                description: "updating the endpoint in its kubeconfigs",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                moves_endpoint: true,
                disrupts_control_plane: true,
                during_endpoint_rotation: true,
                ..row("kubeconfigs", Phase::Endpoint, 180)
            },
            StepKind::RestartProxies => Properties {
                description: "restarting kube-proxy with the endpoint",
                lost_when: LostWhen::SilentPastTimeout,
                moves_endpoint: true,
                during_endpoint_rotation: true,
                writes_endpoint_objects: true,
                ..row("kube-proxy", Phase::Endpoint, 180)
            },
            StepKind::Renew => Properties {
                description: "renewing its certificates",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                disrupts_control_plane: true,
                during_endpoint_rotation: true,
                ..row("renew", Phase::Renew, 300)
            },
            StepKind::ApproveServing => Properties {
                description: "approving kubelets' serving certificates",
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::Always,
                during_endpoint_rotation: true,
                background: true,
                // Kubelets rotate their certificates long after the last operation, which is what would reset the count.
                max_attempts: u32::MAX,
                ..row("approve", Phase::Finish, 30)
            },
            StepKind::SetEtcdServers => Properties {
                description: "pointing its API server to the etcd members",
                lost_when: LostWhen::SilentForLong,
                at_rest: AtRest::Always,
                occupies_node: true,
                disrupts_control_plane: true,
                ..row("etcd-servers", Phase::Finish, 420)
            },
            // kubectl's own timeout expires first, and the drain is then undone.
            StepKind::Drain => Properties {
                description: "draining the node",
                lost_when: LostWhen::SilentPastTimeout,
                during_endpoint_rotation: true,
                ..row("drain", Phase::Removal, DRAIN_SECONDS + 30)
            },
            // The timeout covers the hand-over of the virtual IP and the grace periods of the containers.
            StepKind::Reboot => Properties {
                description: "rebooting",
                occupies_node: true,
                disrupts_control_plane: true,
                ..row("reboot", Phase::Stop, 300)
            },
            // Only releases up to 0.5.0 have stored orders of this kind. A plan still shows the row.
            StepKind::UpgradeAgent => Properties {
                description: "upgrading its agent",
                max_attempts: 1,
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                ..row("upgrade-agent", Phase::Install, 600)
            },
            StepKind::DownloadPatches => Properties {
                description: "downloading the updates of its operating system",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                ..row("download-patches", Phase::Update, 1_800)
            },
            // A package may restart the network, and the agent with it.
            StepKind::InstallPatches => Properties {
                description: "installing the updates of its operating system",
                lost_when: LostWhen::SilentPastTimeout,
                occupies_node: true,
                disrupts_control_plane: true,
                ..row("install-patches", Phase::Update, 1_800)
            },
            // The timeout allows for defragmenting the largest database, 8 GiB, at 20 MiB/s, or for restarting static pods twice.
            StepKind::Repair => Properties {
                description: "repairing what the checks have found",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                disrupts_control_plane: true,
                ..row("repair", Phase::Update, 900)
            },
            StepKind::CreateKeys => Properties {
                description: "creating the new keys",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                ..row("create-keys", Phase::Update, 60)
            },
            StepKind::InstallKeys => Properties {
                action: "install-keys",
                description: "restarting its control plane or etcd member with the keys",
                fails_fast: false,
                ..StepKind::UpdateControlPlane.properties()
            },
            // The timeout allows for rewriting 50,000 Secrets.
            StepKind::PublishKeys => Properties {
                description: "updating the objects that depend on the keys",
                lost_when: LostWhen::SilentPastTimeout,
                ..row("publish-keys", Phase::Update, 1_800)
            },
            StepKind::InstallKubeletCa => Properties {
                description: "restarting its kubelet with the CAs",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                disrupts_control_plane: true,
                ..row("kubelet-ca", Phase::Update, 300)
            },
            StepKind::RestartPods => Properties {
                description: "restarting its pods that have a service account token",
                lost_when: LostWhen::SilentForLong,
                ..row("restart-pods", Phase::Update, 600)
            },
            StepKind::DiscardMember => Properties {
                description: "setting its etcd data aside",
                occupies_node: true,
                ..row("discard-member", Phase::Reset, 300)
            },
            StepKind::Uncordon => Properties {
                description: "making the node schedulable again",
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::Always,
                ..row("uncordon", Phase::Finish, 20)
            },
            // Holds clients a few times, for a second each.
            StepKind::TransferLeadership => Properties {
                description: "taking part in the transfer of etcd's leadership",
                lost_when: LostWhen::SilentForLong,
                during_endpoint_rotation: true,
                ..row("hand-over", Phase::Removal, 20)
            },
            // The timeout covers the shutdown delay, a pod's grace period and the time that the kubelet takes to notice.
            StepKind::StopServing => Properties {
                description: "gracefully stopping its server",
                lost_when: LostWhen::SilentForLong,
                occupies_node: true,
                disrupts_control_plane: true,
                during_endpoint_rotation: true,
                ..row("stop", Phase::Removal, 240)
            },
            // Takes two writes for each pod. Retried for as long as the node is dead, since no operation depends on it.
            StepKind::TaintNode => Properties {
                description: "tainting the dead node as out of service",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::Always,
                during_endpoint_rotation: true,
                background: true,
                ..row("out-of-service", Phase::Removal, 60)
            },
            StepKind::UntaintNode => Properties {
                description: "putting the node back into service",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::Always,
                during_endpoint_rotation: true,
                background: true,
                ..row("in-service", Phase::Removal, 20)
            },
            // The timeout allows for copying the largest database at 20 MiB/s, and for etcd to read it.
            StepKind::Recover => Properties {
                description: "starting a single-member cluster from the chosen data",
                lost_when: LostWhen::NodeGivenUp,
                occupies_node: true,
                changes_membership: true,
                ..row("recover", Phase::Join, 900)
            },
            // The timeout covers three grace periods and a systemd service. Never given up: a half-stopped cluster is useless.
            StepKind::StopNode => Properties {
                description: "stopping the cluster's services",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentForLong,
                at_rest: AtRest::Always,
                occupies_node: true,
                during_endpoint_rotation: true,
                ..row("stop", Phase::Stop, 300)
            },
            // A kubelet starts within kubeadm's own timeout, if at all.
            StepKind::StartNode => Properties {
                description: "starting the cluster's services",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentForLong,
                at_rest: AtRest::Always,
                occupies_node: true,
                during_endpoint_rotation: true,
                ..row("start", Phase::Start, 300)
            },
            // The check's own timeout, five minutes at most, expires first. No answer counts as a refusal, and is retried.
            StepKind::CheckStorage => Properties {
                description: "running the storage check",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentPastTimeout,
                during_endpoint_rotation: true,
                ..row("storage", Phase::Removal, 330)
            },
            StepKind::TidyCeph => Properties {
                description: "finishing quorate's changes in Ceph",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::Always,
                background: true,
                ..row("ceph", Phase::Finish, 300)
            },
            StepKind::TendDirectories => Properties {
                description: "tending the directories of volumes",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentForLong,
                at_rest: AtRest::Always,
                background: true,
                ..row("volumes", Phase::Finish, 900)
            },
            StepKind::TendClaims => Properties {
                description: "providing storage",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentForLong,
                at_rest: AtRest::Always,
                background: true,
                ..row("storage", Phase::Finish, 60)
            },
            // The timeout covers the grace periods of the pods.
            StepKind::HoldVolumes => Properties {
                description: "stopping the pods of the volumes",
                lost_when: LostWhen::SilentPastTimeout,
                ..row("hold-volumes", Phase::Update, DRAIN_SECONDS)
            },
            // Pods wait for it, so it is never given up.
            StepKind::ReleaseVolumes => Properties {
                description: "giving the volumes back to their pods",
                max_attempts: u32::MAX,
                lost_when: LostWhen::SilentPastTimeout,
                at_rest: AtRest::Always,
                ..row("release-volumes", Phase::Update, 120)
            },
            StepKind::CarryVolume => Properties {
                description: "receiving a volume",
                lost_when: LostWhen::SilentForLong,
                ..row("carry-volume", Phase::Update, VOLUME_SECONDS)
            },
            // Each attempt pauses pods.
            StepKind::CopyVolumes => Properties {
                description: "copying the volumes",
                max_attempts: 2,
                lost_when: LostWhen::SilentForLong,
                ..row("copy-volumes", Phase::Update, VOLUME_SECONDS)
            },
            // Lasts a few seconds longer than `TakeDown` at each end.
            StepKind::Measure => Properties {
                description: "measuring the effect on clients",
                max_attempts: 1,
                lost_when: LostWhen::SilentPastTimeout,
                during_endpoint_rotation: true,
                ..row("measure", Phase::Drill, 480)
            },
            // Two minutes of downtime at most, plus the time to recover. A missed drill is not repeated.
            StepKind::TakeDown => Properties {
                description: "taking it down temporarily",
                max_attempts: 1,
                lost_when: LostWhen::SilentPastTimeout,
                occupies_node: true,
                during_endpoint_rotation: true,
                ..row("kill", Phase::Drill, 420)
            },
            StepKind::UploadConfig => Properties {
                description: "updating kubeadm's ConfigMaps",
                ..row("upload-config", Phase::Finish, 120)
            },
        }
    }
}
