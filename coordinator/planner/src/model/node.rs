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

/// What a finished step leaves on its node as a mark: the same digest means that there is nothing to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Digest(pub String);

/// What agents have not always known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Skill {
    /// Hands etcd's leadership over, with its clients held.
    HandOver,
    /// Removes a member, or a Node object, only if it never started.
    Unstarted,
    Drill,
    UploadConfig,
    /// Imports images without repeating the installation.
    Images,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Distribution {
    Kubeadm,
    Etcd,
}
