//! The names of checks and cures. `docs/json.md` says what each check verifies.
//!
//! A finding holds its name as text, so that a check of another release survives. Such a name equals no [`CheckName`].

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, Display, EnumString, VariantNames)]
pub enum CheckName {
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
    Fencing,
    FileAvailable,
    FileContent,
    FileExisting,
    Firewalld,
    Flannel,
    HAProxyConfig,
    Hardening,
    Hostname,
    HTTPProxy,
    HTTPS,
    ImagePull,
    Images,
    IsPrivilegedUser,
    Join,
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
