//! Basic types that describe a node: its name, its distribution, completion digests and agent capabilities.

use serde::{Deserialize, Serialize};
use std::fmt;
use strum::IntoEnumIterator;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeName(pub String);

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The content of a completion marker. A step is skipped if its node already has the desired digest.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Digest(pub String);

/// A capability that older agents lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum_macros::EnumIter)]
pub enum Capability {
    /// Transfers etcd's leadership while holding clients' requests.
    TransferLeadership,
    /// Gives the kubelet an address of each IP family.
    DualStack,
    /// Starts trial pods and tests their network, for `quorate check`.
    ProbeNetwork,
    /// Removes a member, or a Node object, only if it never started.
    RemoveUnstarted,
    Drill,
    NetworkDrill,
    UploadConfig,
    /// Takes the add-ons, the drop-ins and the apt source's login from the sealed part of an order.
    WithheldParts,
    /// Imports images without repeating the installation.
    Images,
    /// Runs keepalived and the node-local proxy, and adds their packages to a running node.
    HighAvailability,
    /// Updates and reboots a running node.
    Update,
    /// Running a control plane whose etcd is on other nodes.
    ExternalEtcd,
    /// Configures a proxy and registries.
    NetworkAccess,
    /// Installs charts, and waits between add-ons.
    StagedAddons,
    /// Label the namespaces of an add-on with its Pod Security level.
    AddonSecurity,
    ProviderId,
    ShutdownDelay,
    Adoption,
    /// Changes only the image of a control plane's etcd.
    UpdateEtcd,
    /// Runs cures, and patches the operating system.
    Repair,
    /// Writes the files of the `security` section, and rotates keys.
    Security,
    /// Clears `noout` in Ceph without touching the OSDs that are leaving.
    ClearNoout,
    /// Reports Ceph and fragile workloads, and measures a volume drill.
    Storage,
    /// Drains a node for a key rotation, and leaves the pods alone that nothing would bring back.
    SelectiveDrain,
    /// Joining recovered data, which may lack the Node object, without a reset.
    Rejoin,
    Cancel,
    Collect,
    /// Reports the files that it has written, and keeps copies of them.
    KeepFiles,
    Backups,
    /// Takes pulses, and the orders for a coordinator.
    Standby,
    /// Renews its certificate when the welcome asks for it.
    RenewForCa,
    RenewContext,
    /// Sends and writes the files that a control plane's flags name.
    FlagFiles,
    VerifyForRecovery,
    /// Lists and publishes LoadBalancer Services, writes the certificate's Secret, and visits the entrances.
    Entrances,
    /// Recovers a control plane whose machine has another address.
    Readdress,
    /// Declines the pinned containerd while its own suffices.
    KeepContainerd,
}

impl Capability {
    pub fn all() -> impl Iterator<Item = Self> {
        Self::iter()
    }

    /// The protocol from which agents have it.
    pub fn protocol(self) -> u32 {
        self.row().0
    }

    /// Completes the sentence "the agent cannot ...".
    pub fn ability(self) -> &'static str {
        self.row().1
    }

    fn row(self) -> (u32, &'static str) {
        match self {
            Self::TransferLeadership => (1, "transfer etcd's leadership"),
            Self::RemoveUnstarted => (1, "remove orphans safely"),
            Self::Drill => (2, "take part in a drill"),
            Self::UploadConfig => (3, "update kubeadm's ConfigMaps"),
            Self::Images => (3, "update images"),
            Self::Cancel => (3, "interrupt an order"),
            Self::HighAvailability => {
                (4, "run a virtual IP or a node-local proxy, or add packages")
            }
            Self::NetworkDrill => (4, "take part in a network drill"),
            Self::ExternalEtcd => (4, "use an external etcd"),
            Self::Update => (5, "update or reboot a running node"),
            Self::NetworkAccess => (6, "use a proxy or registries"),
            Self::StagedAddons => (6, "install charts or wait between add-ons"),
            Self::Adoption => (7, "adopt a running node"),
            Self::Collect => (7, "send files for a support bundle"),
            Self::DualStack => (8, "give a node an address of each IP family"),
            Self::WithheldParts => (8, "receive add-ons separately from their order"),
            Self::UpdateEtcd => (8, "update etcd ahead of the control plane"),
            Self::KeepFiles => (8, "keep copies of its earlier files"),
            Self::Repair => (9, "repair or patch a node"),
            Self::Backups => (9, "verify or restore a backup"),
            Self::Standby => (9, "run a standby coordinator"),
            Self::Security => (10, "apply the security section or rotate keys"),
            Self::RenewForCa => (10, "follow a rotation of the CA"),
            Self::Storage => (11, "measure a volume drill"),
            Self::AddonSecurity => (12, "give an add-on its Pod Security level"),
            Self::ProviderId => (12, "give a Node its provider ID"),
            Self::ShutdownDelay => (12, "wait for an API server's shutdown delay"),
            Self::ProbeNetwork => (12, "test the pod network"),
            Self::ClearNoout => (12, "clear noout during an operation"),
            Self::SelectiveDrain => (12, "drain a node for a key rotation"),
            Self::Rejoin => (12, "keep its pods through a recovery"),
            Self::RenewContext => (12, "renew root's context"),
            Self::FlagFiles => (12, "copy the files that flags name"),
            Self::VerifyForRecovery => (12, "verify a snapshot for a recovery"),
            Self::Entrances => (13, "publish Services or the HTTPS certificate"),
            Self::Readdress => (13, "follow a changed address"),
            Self::KeepContainerd => (
                13,
                "keep its containerd, or change its major version safely",
            ),
        }
    }
}

/// What a cluster runs. Decisions do not compare it, but ask what they mean, such as [`has_kubelet`](super::DesiredState::has_kubelet).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Distribution {
    Kubeadm,
    Etcd,
}

impl Distribution {
    /// Whether the cluster has the Kubernetes API, with its objects, pods and images.
    pub fn has_kubernetes(self) -> bool {
        self == Distribution::Kubeadm
    }

    /// The port on which a control plane serves clients.
    pub fn server_port(self) -> u16 {
        match self {
            Distribution::Kubeadm => 6443,
            Distribution::Etcd => 2379,
        }
    }
}
