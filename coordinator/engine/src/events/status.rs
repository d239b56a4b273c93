//! Counts the changes to each cluster, shares one status snapshot among all watchers, and computes the events between
//! two snapshots.

use crate::pagination;
use quorate_proto::sync::lock;
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus, Code, Problem, StatusEvent};
use quorate_store::Revision;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// The limit on watchers. Each one compares all of its nodes whenever one changes.
pub const MAX_WATCHERS: usize = 64;

/// A cluster's status, split into its nodes and the rest.
#[derive(Default)]
pub struct StatusSnapshot {
    pub rest: ClusterStatus,
    pub nodes: Vec<ClusterNodeStatus>,
}

/// The version of a cluster's status: the record's revision and the number of rounds.
pub type StatusVersion = (Revision, u64);

pub struct StatusEvents {
    counts: Mutex<BTreeMap<String, u64>>,
    any: watch::Sender<()>,
    /// The latest snapshot of each cluster, which all watchers share. It lives for as long as one of them holds it.
    snapshots: tokio::sync::Mutex<BTreeMap<String, (StatusVersion, Weak<StatusSnapshot>)>>,
    permits: Arc<Semaphore>,
}

impl Default for StatusEvents {
    fn default() -> Self {
        StatusEvents {
            counts: Mutex::default(),
            any: watch::Sender::default(),
            snapshots: tokio::sync::Mutex::default(),
            permits: Arc::new(Semaphore::new(MAX_WATCHERS)),
        }
    }
}

impl StatusEvents {
    /// Notifies the watchers. Called after each round of a cluster.
    pub fn notify_changed(&self, cluster: &str) {
        *lock(&self.counts).entry(cluster.to_owned()).or_default() += 1;
        self.any.send_replace(());
    }

    pub fn forget(&self, cluster: &str) {
        lock(&self.counts).remove(cluster);
    }

    pub fn count(&self, cluster: &str) -> u64 {
        lock(&self.counts).get(cluster).copied().unwrap_or_default()
    }

    /// Signals a change to any cluster.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.any.subscribe()
    }

    /// A watcher holds its permit for as long as it watches.
    pub fn admit_watcher(&self) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let what = format!("the limit of {MAX_WATCHERS} status watchers is reached");
            Problem::new(Code::ExhaustedWatchers, what).next("run quorate status without --watch")
        })
    }

    pub fn watchers(&self) -> usize {
        MAX_WATCHERS - self.permits.available_permits()
    }

    /// Returns a snapshot that is at least as new as `count`, or `None` if the cluster was just forgotten.
    pub async fn shared_snapshot(
        &self,
        cluster: &str,
        count: StatusVersion,
        status: impl FnOnce() -> Result<Option<ClusterStatus>, Problem>,
    ) -> Result<Option<Arc<StatusSnapshot>>, Problem> {
        let mut snapshots = self.snapshots.lock().await;
        let held = snapshots.get(cluster).filter(|(of, _)| *of >= count);
        if let Some(look) = held.and_then(|(_, look)| look.upgrade()) {
            return Ok(Some(look));
        }
        let Some(mut rest) = status()? else {
            snapshots.remove(cluster);
            return Ok(None);
        };

        let nodes = std::mem::take(&mut rest.nodes);
        let look = Arc::new(StatusSnapshot { rest, nodes });
        if !snapshots.contains_key(cluster) {
            snapshots.retain(|_, (_, held)| held.strong_count() > 0);
        }
        snapshots.insert(cluster.to_owned(), (count, Arc::downgrade(&look)));
        Ok(Some(look))
    }
}

/// The events that turn `before` into `now`: none if they are equal, and several if many nodes changed.
pub fn difference(
    cluster: &str,
    before: &StatusSnapshot,
    now: &StatusSnapshot,
) -> Vec<StatusEvent> {
    let known = before.nodes.iter().map(|node| (node.name.as_str(), node));
    let known: HashMap<&str, &ClusterNodeStatus> = known.collect();
    let is_new = |node: &&ClusterNodeStatus| known.get(node.name.as_str()) != Some(node);
    let nodes: Vec<ClusterNodeStatus> = now.nodes.iter().filter(is_new).cloned().collect();
    let mut gone = known;
    for node in &now.nodes {
        gone.remove(node.name.as_str());
    }
    let mut gone: Vec<String> = gone.into_keys().map(str::to_owned).collect();
    gone.sort_unstable();
    let rest = (before.rest != now.rest).then(|| now.rest.clone());
    if rest.is_none() && nodes.is_empty() && gone.is_empty() {
        return Vec::new();
    }
    let event = |nodes: &[ClusterNodeStatus]| StatusEvent {
        cluster: cluster.to_owned(),
        nodes: nodes.to_vec(),
        ..StatusEvent::default()
    };
    let mut parts = nodes.chunks(pagination::STATUS_NODES);
    let first = StatusEvent {
        status: rest,
        gone,
        ..event(parts.next().unwrap_or_default())
    };
    std::iter::once(first).chain(parts.map(event)).collect()
}
