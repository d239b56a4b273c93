//! What the operator wants, resolved from the cluster file.

use crate::dead::DeadNodes;
use crate::drill::Drill;
use crate::endpoint::EndpointIntent;
use crate::leaving::Leaving;
use crate::named::{Has, Named};
use crate::orphans::Stray;
use crate::recovery::Recovery;
use crate::shutdown::Shutdown;
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeName(pub String);

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// What a finished step leaves on its node as a mark: the same digest means that there is nothing to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Digest(pub String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Distribution {
    Kubeadm,
    Etcd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Balancing {
    /// The endpoint is the first control plane.
    None,
    /// Somebody else's; verified, never touched.
    External,
    /// HAProxy on the nodes of that role.
    Managed,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Intent {
    pub distribution: Distribution,
    pub balancing: Balancing,
    pub nodes: Named<NodeIntent>,
    /// Add-on manifests, if there are any that are not on record as applied.
    pub manifests: Option<Digest>,
    pub endpoint: EndpointIntent,
    /// The node that is to go, if one is.
    pub leaving: Option<Leaving>,
    #[serde(default)]
    pub dead_nodes: DeadNodes,
    /// The quorum is lost for good, and what becomes of it.
    pub recovery: Option<Recovery>,
    /// The cluster is to stand still, or to run again after that.
    #[serde(default)]
    pub shutdown: Option<Shutdown>,
    /// A part of it is taken down for a while, to see what comes of it.
    #[serde(default)]
    pub drill: Option<Drill>,
    /// Storage with a quorum of its own is asked before a node is taken down.
    #[serde(default)]
    pub storage: bool,
    /// A member of no node of the file that is to go, on the operator's word.
    #[serde(default)]
    pub stray: Option<Stray>,
    /// How long something has to be nobody's before it is cleaned.
    #[serde(default)]
    pub orphans_after_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeIntent {
    pub name: NodeName,
    pub address: String,
    pub member: bool,
    pub worker: bool,
    pub balancer: bool,
    pub peer_url: String,
    pub zone: Option<String>,
    pub wants: Wants,
}

/// The marks that the node shows when each step is done as asked now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Wants {
    pub preflight: Digest,
    pub install: Digest,
    /// The image archives; empty if there are none.
    #[serde(default)]
    pub images: Digest,
    /// Labels, taints and zone; none for an etcd cluster.
    pub configure: Option<Digest>,
}

impl Has for NodeIntent {
    fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.name.0.as_str())
    }

    fn is_central(&self) -> bool {
        self.member || self.balancer
    }
}

impl Intent {
    pub fn node(&self, name: &NodeName) -> Option<&NodeIntent> {
        self.nodes.first(&name.0)
    }

    pub fn members(&self) -> impl Iterator<Item = &NodeIntent> {
        self.nodes.central().filter(|node| node.member)
    }

    pub fn is_leaving(&self, name: &NodeName) -> bool {
        self.leaving.as_ref().is_some_and(|it| &it.node == name)
    }

    /// Whose own address it is: clients that call it come to this member alone, unless a load balancer listens there too.
    pub fn member_at(&self, host: &str) -> Option<&NodeIntent> {
        self.members()
            .find(|node| node.address == host && !node.balancer)
    }

    pub fn by_peer_url(&self, peer_url: &str) -> Option<&NodeIntent> {
        self.members().find(|node| node.peer_url == peer_url)
    }
}
