//! The names of checks, and their findings. `docs/json.md` says what each check verifies.
//!
//! A finding holds its name as text, so that a check of another release survives. Such a name equals no [`CheckName`].

use crate::v1::{Code, Finding, Problem, Severity};
use std::fmt;
use strum_macros::{AsRefStr, Display, VariantNames};

/// The name of a finding: that of its check, followed by the subject if the check has several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FindingName(String);

impl CheckName {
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

impl Finding {
    pub fn new(name: impl Into<FindingName>, severity: Severity, problem: Option<Problem>) -> Self {
        Finding {
            name: name.into().0,
            severity: severity.into(),
            problem,
        }
    }

    /// The subject, if this is a finding of `check` about one.
    pub fn subject(&self, check: CheckName) -> Option<&str> {
        self.name.strip_prefix(check.as_ref())?.strip_prefix('-')
    }
}

/// A passed check. It includes what was observed, so that the user can verify it.
pub fn ok(name: impl Into<FindingName>, seen: impl Into<String>) -> Finding {
    Finding::new(name, Severity::Ok, Some(Problem::new(Code::Ok, seen)))
}

pub fn warning(name: impl Into<FindingName>, problem: Problem) -> Finding {
    Finding::new(name, Severity::Warning, Some(problem))
}

pub fn fatal(name: impl Into<FindingName>, problem: Problem) -> Finding {
    Finding::new(name, Severity::Fatal, Some(problem))
}

/// Whether `ignorePreflightErrors` covers the finding with this name.
pub fn is_ignored(ignored: &[String], name: impl AsRef<str>) -> bool {
    ignored
        .iter()
        .any(|it| it.eq_ignore_ascii_case("all") || it.eq_ignore_ascii_case(name.as_ref()))
}

/// Spelled as users write it in `ignorePreflightErrors`. A check that kubeadm also has uses kubeadm's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, Display, VariantNames)]
pub enum CheckName {
    Addons,
    Agent,
    ApiServer,
    AptKey,
    Backends,
    Certificate,
    Certificates,
    Check,
    ClockOffset,
    ClockSync,
    CNIConfig,
    Components,
    ContainerdConfig,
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
    Endpoint,
    EtcdAlarms,
    EtcdContainer,
    EtcdData,
    EtcdDatabase,
    EtcdDiskLatency,
    EtcdMember,
    EtcdQuorum,
    EtcdVersion,
    ExternalEtcdVersion,
    FileAvailable,
    FileContent,
    FileExisting,
    Firewalld,
    Flannel,
    HAProxyConfig,
    Hostname,
    HTTPProxy,
    ImagePull,
    Images,
    IsPrivilegedUser,
    Join,
    KernelModule,
    KernelSettings,
    Kubelet,
    KubeletFlags,
    KubeletServing,
    KubeletVersion,
    KubeProxy,
    Leftovers,
    LoadBalancer,
    LocalEdits,
    LocalProxy,
    Mem,
    NodeAddress,
    NodeReady,
    NumCPU,
    OperatingSystem,
    Orphans,
    OtherCluster,
    Package,
    Packages,
    PacketFilter,
    PodNetwork,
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_named_as_kubeadm_does() {
        let file = ok(
            CheckName::FileAvailable.of("/etc/kubernetes/kubelet.conf"),
            "",
        );
        assert_eq!(file.name, "FileAvailable--etc-kubernetes-kubelet.conf");

        let reached = ok(CheckName::ReachedFrom.of("cp1-2380"), "");
        assert_eq!(reached.subject(CheckName::ReachedFrom), Some("cp1-2380"));
        assert_eq!(reached.subject(CheckName::Reach), None);
    }
}
