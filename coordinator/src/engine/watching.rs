//! What watchers of the clusters' state are told: first all of it, then what is new to them. Each has a task of its own that looks
//! when a cluster has moved and tells the difference to what it told last: one that reads slowly gets fewer events and holds up nobody.

use super::api::StatusStream;
use super::shared::Shared;
use super::status;
use crate::pages;
use crate::store::{Kind, Prefix, Revision};
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus, Problem, StatusEvent, StatusResponse};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

/// Each compares all nodes that it watches whenever one of them has moved.
pub const WATCHERS: usize = 64;
/// Events on their way to one watcher.
const EVENTS: usize = 4;
/// What moves within it is told together: people see no faster.
const TOGETHER: Duration = Duration::from_millis(250);
/// Times that a look took, between it and the next, for each that watches: all of them are a tenth of a processor at most.
const PAUSE: u32 = 9;

/// A cluster as it was seen: its nodes, and all else.
#[derive(Default)]
pub struct Look {
    rest: ClusterStatus,
    nodes: Vec<ClusterNodeStatus>,
}

/// How often something has moved: the record, and what a round of the cluster looked at.
type Count = (Revision, u64);

pub struct Moves {
    counts: Mutex<BTreeMap<String, u64>>,
    any: watch::Sender<()>,
    /// The last look at each cluster, for as long as a watcher holds it: all of them share one.
    looks: tokio::sync::Mutex<BTreeMap<String, (Count, Weak<Look>)>>,
    places: Arc<Semaphore>,
}

impl Default for Moves {
    fn default() -> Self {
        Moves {
            counts: Mutex::default(),
            any: watch::Sender::default(),
            looks: tokio::sync::Mutex::default(),
            places: Arc::new(Semaphore::new(WATCHERS)),
        }
    }
}

impl Moves {
    /// After each round of a cluster.
    pub fn moved(&self, cluster: &str) {
        let mut counts = self.lock();
        match counts.get_mut(cluster) {
            Some(count) => *count += 1,
            None => {
                counts.insert(cluster.to_owned(), 1);
            }
        }
        drop(counts);
        self.any.send_replace(());
    }

    pub fn forget(&self, cluster: &str) {
        self.lock().remove(cluster);
    }

    pub fn watchers(&self) -> usize {
        WATCHERS - self.places.available_permits()
    }

    /// None: it was forgotten just now.
    async fn look(
        &self,
        shared: &Shared,
        cluster: &str,
        count: Count,
    ) -> Result<Option<Arc<Look>>, Problem> {
        let mut looks = self.looks.lock().await;
        let held = looks.get(cluster).filter(|(of, _)| *of >= count);
        if let Some(look) = held.and_then(|(_, look)| look.upgrade()) {
            return Ok(Some(look));
        }
        let Some(wish) = shared.wish(cluster)? else {
            looks.remove(cluster);
            return Ok(None);
        };
        let mut rest = status::one(shared, &wish.record, &wish.intent)?;
        let nodes = std::mem::take(&mut rest.nodes);
        let look = Arc::new(Look { rest, nodes });
        if !looks.contains_key(cluster) {
            looks.retain(|_, (_, held)| held.strong_count() > 0);
        }
        looks.insert(cluster.to_owned(), (count, Arc::downgrade(&look)));
        Ok(Some(look))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `cluster`: empty for all.
pub fn watch(shared: &Arc<Shared>, cluster: String) -> Result<StatusStream, Problem> {
    if !cluster.is_empty() {
        shared.clusters_named(&cluster)?;
    }
    let place = Arc::clone(&shared.moves.places).try_acquire_owned();
    let place = place.map_err(|_| {
        let what = format!("{WATCHERS} others watch the status already");
        Problem::new("exhausted-watchers", what).next("quorate status, without --watch")
    })?;
    let (sender, receiver) = mpsc::channel(EVENTS);
    let watcher = Watcher {
        shared: Arc::clone(shared),
        wanted: cluster,
        coordinator: None,
        clusters: BTreeMap::new(),
    };
    shared.spawn(async move {
        watcher.tell(sender).await;
        drop(place);
    });
    Ok(Box::pin(ReceiverStream::new(receiver)))
}

struct Watcher {
    shared: Arc<Shared>,
    wanted: String,
    /// What it was told last.
    coordinator: Option<StatusResponse>,
    clusters: BTreeMap<String, (Count, Arc<Look>)>,
}

impl Watcher {
    async fn tell(mut self, to: mpsc::Sender<Result<StatusEvent, Problem>>) {
        let mut any = self.shared.moves.any.subscribe();
        loop {
            any.mark_unchanged();
            let begun = Instant::now();
            let news = self.news().await;
            let watchers = u32::try_from(self.shared.moves.watchers()).unwrap_or(u32::MAX);
            let pause = begun
                .elapsed()
                .saturating_mul(watchers.saturating_mul(PAUSE));
            let pause = pause.max(TOGETHER);
            let events: Vec<Result<StatusEvent, Problem>> = match news {
                Ok(events) => events.into_iter().map(Ok).collect(),
                Err(problem) => vec![Err(problem)],
            };
            for event in events {
                let last = event.is_err();
                if to.send(event).await.is_err() || last {
                    return;
                }
            }
            let moved = async {
                tokio::time::sleep(pause).await;
                any.changed().await
            };
            tokio::select! {
                // Never fails: the sender is held by what this holds.
                _ = moved => {}
                () = to.closed() => return,
            }
        }
    }

    async fn news(&mut self) -> Result<Vec<StatusEvent>, Problem> {
        let mut events = Vec::new();
        let coordinator = status::coordinator(&self.shared);
        if self.coordinator.as_ref() != Some(&coordinator) {
            let before = self.coordinator.replace(coordinator.clone());
            events.push(StatusEvent {
                anew: before.is_none(),
                coordinator: Some(coordinator),
                ..StatusEvent::default()
            });
        }
        let counts = self.counts();
        self.clusters.retain(|cluster, _| {
            let is_there = counts.contains_key(cluster);
            if !is_there {
                events.push(StatusEvent {
                    cluster: cluster.clone(),
                    forgotten: true,
                    ..StatusEvent::default()
                });
            }
            is_there
        });
        for (cluster, count) in counts {
            let told = self.clusters.get(&cluster);
            if told.is_some_and(|(of, _)| *of == count) {
                continue;
            }
            let moves = &self.shared.moves;
            let Some(look) = moves.look(&self.shared, &cluster, count).await? else {
                continue;
            };
            let none = Look::default();
            let before = told.map_or(&none, |(_, look)| &**look);
            events.extend(difference(&cluster, before, &look));
            self.clusters.insert(cluster, (count, look));
        }
        let all_but_last = events.len().saturating_sub(1);
        events[..all_but_last]
            .iter_mut()
            .for_each(|event| event.more = true);
        Ok(events)
    }

    fn counts(&self) -> BTreeMap<String, Count> {
        let records = self.shared.store.revisions(&Prefix::all(Kind::Cluster));
        let counts = self.shared.moves.lock();
        let wanted = records
            .into_iter()
            .filter(|(name, _)| self.wanted.is_empty() || *name == self.wanted);
        wanted
            .map(|(name, revision)| {
                let moved = counts.get(&name).copied().unwrap_or_default();
                (name, (revision, moved))
            })
            .collect()
    }
}

/// None: nothing that is shown has changed. More than one where there are many nodes.
fn difference(cluster: &str, before: &Look, now: &Look) -> Vec<StatusEvent> {
    let known: HashMap<&str, &ClusterNodeStatus> = before
        .nodes
        .iter()
        .map(|node| (node.name.as_str(), node))
        .collect();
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
    let mut parts = nodes.chunks(pages::STATUS_NODES);
    let first = StatusEvent {
        status: rest,
        gone,
        ..event(parts.next().unwrap_or_default())
    };
    std::iter::once(first).chain(parts.map(event)).collect()
}

#[cfg(test)]
mod tests;
