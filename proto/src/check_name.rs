//! The kinds of findings and of repairs, each with its table of properties.
//! Each one's comment is its row in `docs/checks.md`, which `reference.rs` writes.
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
///
/// A comment says what holds if the check passes. Its line `Subject:` has the form of what [`CheckName::of`] appends.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, AsRefStr, Display, EnumString, VariantNames,
)]
#[cfg_attr(test, derive(strum_macros::EnumIter, strum_macros::EnumMessage))]
pub enum CheckName {
    /// A [notice](health.md) with the state of one add-on.
    /// Subject: ADDON
    AddonHealth,
    /// The workloads of the cluster file's add-ons are available.
    Addons,
    /// The node's agent is connected and answers.
    Agent,
    /// The node's API server is ready.
    ApiServer,
    /// The signing key of the apt source is not about to expire.
    AptKey,
    /// The servers behind a frontend of the load balancer are up.
    /// Subject: FRONTEND
    Backends,
    /// The newest [backup](backups.md) is recent and complete, and the last upload succeeded.
    Backups,
    /// One certificate is readable, and not about to expire.
    /// Subject: FILE
    Certificate,
    /// The certificates of the node or the cluster are valid.
    Certificates,
    /// The agent ran its checks to the end.
    Check,
    /// The node's clock matches the coordinator's.
    ClockOffset,
    /// The node's clock is synchronized.
    ClockSync,
    /// The Node does not wait for a [cloud controller manager](cloud-controller.md).
    CloudProvider,
    /// kubeadm's configuration and RBAC objects [exist](repair.md). Each Node has its role and the cluster file's labels.
    ClusterObjects,
    /// No earlier cluster has left a CNI configuration.
    CNIConfig,
    /// No interface is left from an earlier pod network.
    CNIInterfaces,
    /// The agent could ask for the state of the cluster's components.
    Components,
    /// The host's containerd configuration works with quorate's settings.
    ContainerdConfig,
    /// containerd can open its database.
    ContainerdData,
    /// The version of containerd suits the version of Kubernetes.
    ContainerRuntimeVersion,
    /// The node's controller manager is ready.
    ControllerManager,
    /// The name of the endpoint resolves.
    ControlPlaneEndpoint,
    /// The next version of the control plane accepts its flags.
    ControlPlaneFlags,
    /// The node has at most one container runtime.
    CRISocket,
    /// No node counts as dead.
    DeadNodes,
    /// A directory that the cluster needs is empty.
    /// Subject: PATH
    DirAvailable,
    /// The disk has enough free space.
    DiskSpace,
    /// No PodDisruptionBudget holds up a drain.
    DisruptionBudgets,
    /// The cluster's DNS resolves Services.
    DNS,
    /// The DNS pods on a node forward to the name servers that it has now.
    DNSUpstream,
    /// The endpoint references and the serving certificates match the endpoint.
    Endpoint,
    /// A node [reaches](ingress.md) a port, a host of an Ingress or the `link`, or resolves the host `name`. `redirect` warns if that name is not
    /// sent to HTTPS, `proxy` if Traefik trusts all pods, and `secret-NAMESPACE-NAME` if that Ingress's TLS Secret is missing.
    /// Subject: SUBJECT
    Entrance,
    /// etcd has no alarm.
    EtcdAlarms,
    /// The etcd container is not in a crash loop.
    EtcdContainer,
    /// etcd does not start without its data.
    EtcdData,
    /// etcd's database is well below its quota.
    EtcdDatabase,
    /// The disk writes fast enough for etcd.
    EtcdDiskLatency,
    /// etcd compares its members' data after each compaction.
    EtcdHashCheck,
    /// The node's etcd member is healthy.
    EtcdMember,
    /// etcd has its quorum, and its voters are healthy.
    EtcdQuorum,
    /// etcd can be upgraded from the version that it runs.
    EtcdVersion,
    /// kubeadm accepts the version of the external etcd.
    ExternalEtcdVersion,
    /// A notice that the node has fenced itself within the last day.
    /// Subject: NODE
    Fenced,
    /// The node can freeze pods, and reaches the witnesses.
    Fencing,
    /// A file that kubeadm creates does not exist yet.
    /// Subject: PATH
    FileAvailable,
    /// A kernel setting has the value that Kubernetes needs.
    /// Subject: PATH
    FileContent,
    /// A required program is installed.
    /// Subject: PROGRAM
    FileExisting,
    /// firewalld is not active.
    Firewalld,
    /// Flannel uses the node's own address, not the virtual IP.
    Flannel,
    /// A notice of workloads that would not survive the loss of a node.
    /// Subject: CODE
    FragileWorkloads,
    /// HAProxy serves nothing else on the node.
    HAProxyConfig,
    /// The cluster file [encrypts Secrets and keeps an audit log](hardening.md).
    Hardening,
    /// The node's name is valid, and matches the machine.
    Hostname,
    /// The node has the NAT rules of its pods' [host ports](ingress.md).
    HostPorts,
    /// Traffic inside the cluster does not go through a proxy.
    HTTPProxy,
    /// The [HTTPS certificate](ingress.md) is not about to expire. As `HTTPS-NAMESPACE`, no other Secret has its name in that namespace.
    HTTPS,
    /// The node has the required images, or can pull them.
    ImagePull,
    /// containerd has every image from the artifacts.
    Images,
    /// The agent runs as root.
    IsPrivilegedUser,
    /// The node has finished its join.
    Join,
    /// A notice of a machine that waits to join, or was refused.
    /// Subject: NODE
    JoinRequest,
    /// A required kernel module is available.
    /// Subject: MODULE
    KernelModule,
    /// Kernel modules, sysctls and swap are as the kubelet needs them, also after a reboot.
    KernelSettings,
    /// What a [key rotation](key-rotation.md) cannot do, or leaves to you.
    KeyRotation,
    /// The kubelet is healthy.
    Kubelet,
    /// The next version of the kubelet accepts its flags and configuration.
    KubeletFlags,
    /// A kubelet's request for a serving certificate has only the node's names.
    /// Subject: NODE
    KubeletServing,
    /// The installed kubelet suits the cluster's version.
    KubeletVersion,
    /// The pods of kube-proxy are available.
    KubeProxy,
    /// The node is part of the cluster already, so its files are not leftovers.
    Leftovers,
    /// The application's licence is valid for at least 30 more days.
    Licence,
    /// The load balancers run with the intended configuration.
    LoadBalancer,
    /// A Service gets all its ports, and is not left to a controller that gives it no address.
    /// Subject: NAMESPACE-NAME
    LoadBalancerService,
    /// Lists the edits of kubeadm's files on the node. An update stops at an edit that it cannot merge.
    LocalEdits,
    /// The node-local proxy runs with the intended configuration.
    LocalProxy,
    /// A control plane has enough memory.
    Mem,
    /// The node's address is on this machine.
    NodeAddress,
    /// The node [filters the node ports](ingress.md) that not everyone may use.
    NodePorts,
    /// The node has no disk, memory or PID pressure.
    NodePressure,
    /// The Node object exists, is ready and is not cordoned.
    NodeReady,
    /// A directory from which the node runs programs is not mounted `noexec`.
    /// Subject: PATH
    NoExec,
    /// The last [notification](notifications.md) through the channel was delivered.
    /// Subject: CHANNEL
    Notifications,
    /// A control plane has enough CPUs.
    NumCPU,
    /// The operating system is a tested one.
    OperatingSystem,
    /// Every etcd member and Node object matches a node of the cluster file.
    Orphans,
    /// The node is not part of another cluster.
    OtherCluster,
    /// A file that quorate has written is unchanged.
    /// Subject: PATH
    OwnedFile,
    /// All files that quorate has written are unchanged.
    OwnedFiles,
    /// A package is installed, or has a source.
    /// Subject: PACKAGE
    Package,
    /// The installed packages can be listed.
    Packages,
    /// The packet filter accepts incoming packets by default.
    PacketFilter,
    /// A new pod is admitted.
    PodAdmission,
    /// A new pod resolves a Service's name.
    PodDNS,
    /// A new pod's log can be read through the API.
    PodLogs,
    /// A new pod reaches the pods on other nodes.
    PodNetwork,
    /// The running pods meet a new [Pod Security level](hardening.md).
    PodSecurity,
    /// A new pod reaches a Service.
    PodServices,
    /// A new pod starts on each node.
    PodStart,
    /// The pod subnet overlaps no address or route of the node.
    PodSubnet,
    /// A required port is free.
    /// Subject: PORT
    Port,
    /// The node reaches a port of a peer.
    /// Subject: NODE-PORT
    Reach,
    /// A member reaches a port of the node.
    /// Subject: NODE-PORT
    ReachedFrom,
    /// Kubernetes still supports the cluster's minor release.
    ReleaseSupport,
    /// No API that the next version removes is in use.
    RemovedAPIs,
    /// The resolver configuration works for pods.
    Resolver,
    /// No cluster component runs on the node yet.
    Role,
    /// No kubelet of another cluster is running.
    RunningKubelet,
    /// The node's scheduler is ready.
    Scheduler,
    /// A systemd service runs, and starts at boot.
    /// Subject: UNIT
    Service,
    /// The node has a route for Service addresses.
    ServiceRoute,
    /// The service subnet overlaps no address or route of the node.
    ServiceSubnet,
    /// The scheduled etcd snapshots are taken.
    Snapshots,
    /// The API server's manifest is in place, and no other file defines a control plane pod.
    StaticPods,
    /// The cluster is stopped, so its nodes are not checked.
    Stopped,
    /// The coordinator's store has a notice for the operator.
    Store,
    /// The pod and service subnets do not overlap.
    Subnets,
    /// Swap is off, or the kubelet allows it.
    Swap,
    /// The kernel, its configuration and cgroups suit Kubernetes.
    SystemVerification,
    /// ufw is not active.
    Ufw,
    /// No other node has the same host name.
    UniqueHostname,
    /// No other node has the same MAC address.
    UniqueMac,
    /// No other node has the same machine ID.
    UniqueMachineId,
    /// No other node has the same product UUID.
    UniqueProductUuid,
    /// A drain would lose no pod that lacks a controller.
    UnmanagedPods,
    /// An adoption read all settings. It has no finding, and only appears in `ignorePreflightErrors`.
    UnreadSettings,
    /// The virtual IP is unused before it is configured, and has exactly one holder afterwards.
    VirtualIP,
    /// A [volume](volumes.md) has its data and room, and its backups succeed. Only missing data and a full volume are fatal.
    /// Subject: CLAIM-CODE
    Volumes,
    /// The cluster stores a new object.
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
            | Hardening | Hostname | HostPorts | HTTPProxy | HTTPS | ImagePull | IsPrivilegedUser | KernelSettings | KeyRotation | KubeletFlags
            | KubeletServing | KubeletVersion | Leftovers | LoadBalancerService | LocalEdits | Mem | NodePorts | NoExec | NumCPU
            | OperatingSystem | Orphans | OtherCluster | OwnedFile | OwnedFiles | Package | Packages | PacketFilter | PodSecurity
            | PodSubnet | Port | Reach | ReachedFrom | ReleaseSupport | RemovedAPIs | Resolver | Role | RunningKubelet | ServiceRoute
            | ServiceSubnet | Snapshots | Stopped | Store | Subnets | SystemVerification | Ufw | UniqueHostname | UniqueMac
            | UniqueMachineId | UniqueProductUuid | UnmanagedPods | UnreadSettings | Volumes | Licence | Notifications => Part::Independent,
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
#[cfg_attr(test, derive(strum_macros::EnumIter, strum_macros::EnumMessage))]
#[strum(serialize_all = "kebab-case")]
pub enum RepairKind {
    /// Restores the files that quorate has written.
    RestoreFiles,
    /// Loads the kernel modules, sets the sysctls and turns off swap, now and at every boot.
    PrepareHost,
    /// Renews the certificates of a control plane or an etcd member.
    RenewCertificates,
    /// Renews the kubelet's client certificate and its self-signed serving certificate.
    RenewKubeletCertificates,
    /// Sets containerd's data aside, and imports the images again.
    ResetContainerd,
    /// Starts and enables the node's services.
    StartServices,
    /// Points the kubelet to `/etc/resolv.conf`, and restarts it.
    RepairResolver,
    /// Disarms the alarms of etcd whose cause has gone.
    DisarmAlarms,
    /// Defragments etcd's members, and disarms a NOSPACE alarm.
    Defragment,
    /// Removes an etcd member, sets its data aside, and joins it again.
    RebuildMember,
    /// Sets copies of the control plane's manifests aside, and restores a manifest that is missing.
    RestoreStaticPods,
    /// Puts back deleted objects.
    RestoreObjects,
    /// Puts back the Node if it was deleted, and restarts the kubelet.
    RestartKubelet,
    /// Evicts the node's DNS pods, each while another one is ready.
    RestartDns,
    /// Writes the NAT rules of the pods' host ports again. No pod restarts.
    RestoreHostPorts,
    /// Restarts etcd with the guard against missing data, and with its hash check.
    GuardEtcd,
    /// Corrects the references to the endpoint.
    RepairEndpoint,
    /// Drains and reboots the node.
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
            Self::RestoreHostPorts => (Kubelet, Order, "writing the NAT rules of its pods' host ports again, without restarting a pod"),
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
