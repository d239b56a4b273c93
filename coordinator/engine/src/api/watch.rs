//! `quorate status --watch`. Each watcher has a task that first sends the whole status and then the changes.

#[cfg(test)]
mod tests;

use super::status;
use crate::events::status::{StatusSnapshot, StatusVersion, difference};
use crate::shared::Shared;
use quorate_proto::v1::{Problem, StatusEvent, StatusResponse};
use quorate_store::{Kind, Prefix};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;

/// This stream does not end.
pub type StatusStream = Pin<Box<dyn Stream<Item = Result<StatusEvent, Problem>> + Send>>;

/// How many events are buffered for one watcher.
const EVENT_BUFFER: usize = 4;
/// Changes within this interval are sent together.
const BATCH_INTERVAL: Duration = Duration::from_millis(250);
/// The pause between updates, as a multiple of the last update's duration, per watcher. All watchers together use at most 10% of a core.
const PAUSE_FACTOR: u32 = 9;

/// Watches all clusters if `cluster` is empty.
pub fn watch(shared: &Arc<Shared>, cluster: String) -> Result<StatusStream, Problem> {
    if !cluster.is_empty() {
        shared.clusters_named(&cluster)?;
    }
    let permit = shared.status_events.admit_watcher()?;
    let (sender, receiver) = mpsc::channel(EVENT_BUFFER);
    let watcher = Watcher {
        shared: Arc::clone(shared),
        filter: cluster,
        coordinator: None,
        clusters: BTreeMap::new(),
    };
    shared.spawn(async move {
        watcher.stream_to(sender).await;
        drop(permit);
    });
    Ok(Box::pin(ReceiverStream::new(receiver)))
}

struct Watcher {
    shared: Arc<Shared>,
    filter: String,
    /// The state last sent to this watcher.
    coordinator: Option<StatusResponse>,
    clusters: BTreeMap<String, (StatusVersion, Arc<StatusSnapshot>)>,
}

impl Watcher {
    async fn stream_to(mut self, to: mpsc::Sender<Result<StatusEvent, Problem>>) {
        let mut updates = self.shared.status_events.subscribe();
        loop {
            updates.mark_unchanged();
            let started = Instant::now();
            let result = self.changes().await;
            let watchers = u32::try_from(self.shared.status_events.watchers()).unwrap_or(u32::MAX);
            let pause = started
                .elapsed()
                .saturating_mul(watchers.saturating_mul(PAUSE_FACTOR));
            let pause = pause.max(BATCH_INTERVAL);
            let events: Vec<Result<StatusEvent, Problem>> = match result {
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
                updates.changed().await
            };
            tokio::select! {
                // This cannot fail, because `self.shared` owns the sender.
                _ = moved => {}
                () = to.closed() => return,
            }
        }
    }

    async fn changes(&mut self) -> Result<Vec<StatusEvent>, Problem> {
        let mut events = Vec::new();
        let coordinator = status::coordinator(&self.shared);
        if self.coordinator.as_ref() != Some(&coordinator) {
            let before = self.coordinator.replace(coordinator.clone());
            events.push(StatusEvent {
                full: before.is_none(),
                coordinator: Some(coordinator),
                ..StatusEvent::default()
            });
        }
        let counts = self.counts();
        self.clusters.retain(|cluster, _| {
            let exists = counts.contains_key(cluster);
            if !exists {
                events.push(StatusEvent {
                    cluster: cluster.clone(),
                    forgotten: true,
                    ..StatusEvent::default()
                });
            }
            exists
        });
        for (cluster, count) in counts {
            let sent = self.clusters.get(&cluster);
            if sent.is_some_and(|(of, _)| *of == count) {
                continue;
            }
            let shared = &self.shared;
            let status = || {
                let cached = shared.cached_cluster(&cluster)?;
                cached
                    .map(|it| status::assess(shared, &it.record, &it.desired).map(|both| both.0))
                    .transpose()
            };
            let Some(look) = shared
                .status_events
                .shared_snapshot(&cluster, count, status)
                .await?
            else {
                continue;
            };
            let none = StatusSnapshot::default();
            let before = sent.map_or(&none, |(_, look)| &**look);
            events.extend(difference(&cluster, before, &look));
            self.clusters.insert(cluster, (count, look));
        }
        let all_but_last = events.len().saturating_sub(1);
        events[..all_but_last]
            .iter_mut()
            .for_each(|event| event.more = true);
        Ok(events)
    }

    fn counts(&self) -> BTreeMap<String, StatusVersion> {
        let records = self.shared.store.revisions(&Prefix::all(Kind::Cluster));

        let watched = records
            .into_iter()
            .filter(|(name, _)| self.filter.is_empty() || *name == self.filter);
        watched
            .map(|(name, revision)| {
                let moved = self.shared.status_events.count(&name);
                (name, (revision, moved))
            })
            .collect()
    }
}
