//! Basic types that describe a node: its name, its distribution, completion digests and agent capabilities.

use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
