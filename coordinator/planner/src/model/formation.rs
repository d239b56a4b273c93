//! How far a cluster has formed, which decides what may never be created again.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub enum Formation {
    #[default]
    New,
    /// The bootstrap node has bootstrapped etcd. If it loses its data before another member joins, it may do so again.
    Bootstrapped,
    /// The cluster is never bootstrapped again and gets no new CAs: a second member has joined, a node was removed or replaced, or the
    /// cluster was recovered or adopted. The name of the bootstrap node may belong to another machine by now.
    Formed,
    /// Only with external etcd: a control plane has finished joining too, so the Kubernetes CAs are never created again either.
    ApiFormed,
}

impl Formation {
    pub fn is_formed(self) -> bool {
        self >= Formation::Formed
    }

    /// Advances to `stage`, unless the cluster is already past it.
    pub fn reach(&mut self, stage: Formation) {
        *self = stage.max(*self);
    }
}

/// The stored form has a flag for each stage.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    founded: bool,
    formed: bool,
    api_formed: bool,
}

impl From<Stored> for Formation {
    fn from(stored: Stored) -> Self {
        match (stored.founded, stored.formed, stored.api_formed) {
            (_, _, true) => Formation::ApiFormed,
            (_, true, false) => Formation::Formed,
            (true, false, false) => Formation::Bootstrapped,
            (false, false, false) => Formation::New,
        }
    }
}

impl From<Formation> for Stored {
    fn from(stage: Formation) -> Self {
        Stored {
            founded: stage >= Formation::Bootstrapped,
            formed: stage >= Formation::Formed,
            api_formed: stage >= Formation::ApiFormed,
        }
    }
}
