//! The kinds of findings and of repairs, each with its table of properties. `docs/json.md` says what each check verifies.
//!
//! A finding holds its name as text, so that a check of another release survives. Such a name equals no [`CheckName`].

use crate::part::Part;
use serde::{Deserialize, Serialize};
use std::fmt;
use strum_macros::{AsRefStr, Display, EnumString, IntoStaticStr, VariantNames};

/// The name of a finding: that of its check, followed by the subject if the check has several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FindingName(pub(crate) String);

impl CheckName {
    /// Whether a finding can have this name, in any case.
    pub fn exists(name: &str) -> bool {
        let check = name.split('-').next().unwrap_or_default();
        <Self as strum::VariantNames>::VARIANTS
            .iter()
            .any(|it| it.eq_ignore_ascii_case(check))
    }

    /// Names the check of one subject as kubeadm does: `Port-6443`, `FileAvailable--etc-kubernetes-kubelet.conf`.
    pub fn of(self, subject: impl fmt::Display) -> FindingName {
        FindingName(format!("{self}-{subject}").replace('/', "-"))
    }
}

impl From<CheckName> for FindingName {
    fn from(check: CheckName) -> Self {
        FindingName(check.to_string())
    }
}

impl AsRef<str> for FindingName {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<CheckName> for String {
    fn eq(&self, check: &CheckName) -> bool {
        self == check.as_ref()
    }
}

/// Spelled as users write it in `ignorePreflightErrors`. A check that kubeadm also has uses kubeadm's name.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, AsRefStr, Display, EnumString, VariantNames,
)]
pub enum CheckName {
    AddonHealth,
    Addons,
    Agent,
    ApiServer,
    AptKey,
    Backends,
    Backups,
    Certificate,
    Certificates,
    Check,
    ClockOffset,
    ClockSync,
    CloudProvider,
    ClusterObjects,
    CNIConfig,
    CNIInterfaces,
    Components,
    ContainerdConfig,
    ContainerdData,
    ContainerRuntimeVersion,
    ControllerManager,
    ControlPlaneEndpoint,
    ControlPlaneFlags,
    CRISocket,
    DeadNodes,
    DirAvailable,
    DiskSpace,
    DisruptionBudgets,
    DNS,
    DNSUpstream,
    Endpoint,
    Entrance,
    EtcdAlarms,
    EtcdContainer,
    EtcdData,
    EtcdDatabase,
    EtcdDiskLatency,
    EtcdHashCheck,
    EtcdMember,
    EtcdQuorum,
    EtcdVersion,
    ExternalEtcdVersion,
    Fenced,
    Fencing,
    FileAvailable,
    FileContent,
    FileExisting,
    Firewalld,
    Flannel,
    FragileWorkloads,
    HAProxyConfig,
    Hardening,
    Hostname,
    HTTPProxy,
    HTTPS,
    ImagePull,
    Images,
    IsPrivilegedUser,
    Join,
    JoinRequest,
    KernelModule,
    KernelSettings,
    KeyRotation,
    Kubelet,
    KubeletFlags,
    KubeletServing,
    KubeletVersion,
    KubeProxy,
    Leftovers,
    LoadBalancer,
    LoadBalancerService,
    LocalEdits,
    LocalProxy,
    Mem,
    NodeAddress,
    NodePorts,
    NodePressure,
    NodeReady,
    NoExec,
    NumCPU,
    OperatingSystem,
    Orphans,
    OtherCluster,
    OwnedFile,
    OwnedFiles,
    Package,
    Packages,
    PacketFilter,
    PodAdmission,
    PodDNS,
    PodLogs,
    PodNetwork,
    PodSecurity,
    PodServices,
    PodStart,
    PodSubnet,
    Port,
    Reach,
    ReachedFrom,
    ReleaseSupport,
    RemovedAPIs,
    Resolver,
    Role,
    RunningKubelet,
    Scheduler,
    Service,
    ServiceRoute,
    ServiceSubnet,
    Snapshots,
    StaticPods,
    Stopped,
    Store,
    Subnets,
    Swap,
    SystemVerification,
    Ufw,
    UniqueHostname,
    UniqueMac,
    UniqueMachineId,
    UniqueProductUuid,
    UnmanagedPods,
    UnreadSettings,
    VirtualIP,
    Volumes,
    Writes,
}

impl CheckName {
    /// Whether the cluster can have several findings of this name, which differ in their `where`.
    #[rustfmt::skip]
    pub const fn is_told_apart_by_place(self) -> bool {
        matches!(self, Self::Certificates | Self::DeadNodes | Self::Endpoint | Self::LoadBalancer | Self::Orphans | Self::VirtualIP)
    }

    /// What a finding of this kind is about, unless its code or its subject says more.
    #[rustfmt::skip]
    pub const fn part(self) -> Part {
        use CheckName::*;
        match self {
            NodeAddress => Part::Address,
            Agent => Part::Agent,
            Swap | Certificate => Part::Host,
            Kubelet => Part::Kubelet,
            StaticPods => Part::Manifests,
            EtcdAlarms => Part::EtcdData,
            EtcdContainer => Part::EtcdProcess,
            EtcdMember => Part::EtcdMember,
            EtcdQuorum => Part::Quorum,
            ApiServer => Part::ApiServer,
            Service => Part::BalancerService,
            LoadBalancer | VirtualIP => Part::Balancer,
            Backends | LocalProxy => Part::Backends,
            NodeReady | DeadNodes => Part::Node,
            NodePressure => Part::Pressure,
            DiskSpace | Images => Part::DiskSpace,
            ControllerManager | Scheduler | Writes => Part::Controller,
            ClusterObjects | PodAdmission => Part::Settings,
            KernelModule | FileContent => Part::Kernel,
            CNIInterfaces => Part::NetworkPlugin,
            CloudProvider => Part::Scheduling,
            PodStart => Part::PodStart,
            PodLogs => Part::Logs,
            Addons => Part::Workload,
            PodNetwork => Part::PodNetwork,
            KubeProxy => Part::ServiceProxy,
            DNS => Part::Dns,
            PodServices | PodDNS => Part::PodCalls,
            Join => Part::Settled,
            AptKey | Backups | Certificates | Check | ClockOffset | ClockSync | CNIConfig | Components | ContainerdConfig
            | ContainerdData | ContainerRuntimeVersion | ControlPlaneEndpoint | ControlPlaneFlags | CRISocket | DirAvailable
            | DisruptionBudgets | DNSUpstream | Endpoint | Entrance | EtcdData | EtcdDatabase | EtcdDiskLatency | EtcdHashCheck
            | EtcdVersion | ExternalEtcdVersion | Fencing | FileAvailable | FileExisting | Firewalld | Flannel | HAProxyConfig
            | Hardening | Hostname | HTTPProxy | HTTPS | ImagePull | IsPrivilegedUser | KernelSettings | KeyRotation | KubeletFlags
            | KubeletServing | KubeletVersion | Leftovers | LoadBalancerService | LocalEdits | Mem | NodePorts | NoExec | NumCPU
            | OperatingSystem | Orphans | OtherCluster | OwnedFile | OwnedFiles | Package | Packages | PacketFilter | PodSecurity
            | PodSubnet | Port | Reach | ReachedFrom | ReleaseSupport | RemovedAPIs | Resolver | Role | RunningKubelet | ServiceRoute
            | ServiceSubnet | Snapshots | Stopped | Store | Subnets | SystemVerification | Ufw | UniqueHostname | UniqueMac
            | UniqueMachineId | UniqueProductUuid | UnmanagedPods | UnreadSettings | Volumes => Part::Independent,
            AddonHealth | Fenced | FragileWorkloads | JoinRequest => Part::Notice,
        }
    }
}

/// What `quorate repair` does about a finding. It runs the repairs in this order, because the later ones need an etcd that takes writes.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Display,
    EnumString,
    IntoStaticStr,
    VariantNames,
    Serialize,
    Deserialize,
)]
#[strum(serialize_all = "kebab-case")]
pub enum RepairKind {
    RestoreFiles,
    PrepareHost,
    RenewCertificates,
    RenewKubeletCertificates,
    ResetContainerd,
    StartServices,
    RepairResolver,
    DisarmAlarms,
    Defragment,
    RebuildMember,
    RestoreStaticPods,
    RestoreObjects,
    RestartKubelet,
    RestartDns,
    GuardEtcd,
    RepairEndpoint,
    Reboot,
}

#[derive(Clone, Copy, Debug)]
pub struct RepairProperties {
    pub target: RepairTarget,
    pub means: RepairMeans,
    /// The step in a plan.
    pub description: &'static str,
}

/// What may get a repair. A node names its own repairs, so its roles in the cluster file have to allow them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairTarget {
    AnyNode,
    Kubelet,
    EtcdMember,
    ControlPlane,
    ServerOrCluster,
    Cluster,
}

/// How a repair is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairMeans {
    /// One `Repair` order on each node.
    Order,
    /// Such an order, which interrupts the node's API server.
    ServerOrder,
    /// Such an order, which also interrupts the node's etcd member.
    EtcdOrder,
    /// One control plane creates the deleted objects again.
    PutBack,
    /// An operation that also exists by itself.
    Operation,
}

impl RepairKind {
    #[rustfmt::skip]
    pub const fn properties(self) -> RepairProperties {
        use {RepairMeans::*, RepairTarget::*};
        let (target, means, description) = match self {
            Self::RestoreFiles => (AnyNode, Order, "restoring quorate's files, and keeping a copy of the changed ones"),
            Self::PrepareHost => (Kubelet, Order, "setting kernel modules, sysctls and swap, also for later boots"),
            Self::RenewCertificates => (ServerOrCluster, Operation, "renewing certificates"),
            Self::RenewKubeletCertificates => (Kubelet, Order, "renewing the kubelet's certificates, and restarting it"),
            Self::ResetContainerd => (Kubelet, Order, "setting containerd's data aside, and importing the images of the artifacts again"),
            Self::StartServices => (AnyNode, Order, "starting and enabling services"),
            Self::RepairResolver => (Kubelet, Order, "pointing the kubelet to /etc/resolv.conf, and restarting it"),
            Self::DisarmAlarms => (EtcdMember, Order, "disarming the alarms whose cause has gone"),
            Self::Defragment => (EtcdMember, EtcdOrder, "defragmenting its etcd member"),
            Self::RebuildMember => (EtcdMember, Operation, "removing its etcd member, setting its data aside, and joining it again"),
            Self::RestoreStaticPods => (ControlPlane, ServerOrder, "restoring the control plane's manifests, and setting their copies aside"),
            Self::RestoreObjects => (Cluster, PutBack, "putting back deleted objects"),
            Self::RestartKubelet => (Kubelet, Order, "restarting the kubelet"),
            Self::RestartDns => (Kubelet, Order, "evicting its DNS pods, each while another one is ready"),
            Self::GuardEtcd => (ControlPlane, EtcdOrder, "restarting etcd with its data guard and its hash check"),
            Self::RepairEndpoint => (Cluster, Operation, "correcting the references to the endpoint"),
            Self::Reboot => (Kubelet, Operation, "draining and rebooting it"),
        };
        RepairProperties { target, means, description }
    }

    pub fn is_operation(self) -> bool {
        self.properties().means == RepairMeans::Operation
    }

    /// Whether it takes one `Repair` order on each node.
    pub fn is_order(self) -> bool {
        self.properties().means == RepairMeans::Order || self.interrupts_server()
    }

    pub fn interrupts_server(self) -> bool {
        self.properties().means == RepairMeans::ServerOrder || self.interrupts_etcd()
    }

    pub fn interrupts_etcd(self) -> bool {
        self.properties().means == RepairMeans::EtcdOrder
    }
}
