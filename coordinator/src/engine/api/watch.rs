//! `quorate status --watch`. Each watcher has a task that first sends the whole status and then the changes.

#[cfg(test)]
mod tests;

use super::status;
use crate::engine::events::status::{Count, StatusSnapshot, difference};
use crate::engine::shared::Shared;
use crate::store::{Kind, Prefix};
use quorate_proto::v1::{Problem, StatusEvent, StatusResponse};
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

/// Events on their way to one watcher.
const EVENTS: usize = 4;
/// What moves within it is told together: people see no faster.
const TOGETHER: Duration = Duration::from_millis(250);
/// Times that a look took, between it and the next, for each that watches: all of them are a tenth of a processor at most.
const PAUSE: u32 = 9;

/// `cluster`: empty for all.
pub fn watch(shared: &Arc<Shared>, cluster: String) -> Result<StatusStream, Problem> {
    if !cluster.is_empty() {
        shared.clusters_named(&cluster)?;
    }
    let place = shared.status_events.admit_watcher()?;
    let (sender, receiver) = mpsc::channel(EVENTS);
    let watcher = Watcher {
        shared: Arc::clone(shared),
        wanted: cluster,
        coordinator: None,
        clusters: BTreeMap::new(),
    };
    shared.spawn(async move {
        watcher.stream_to(sender).await;
        drop(place);
    });
    Ok(Box::pin(ReceiverStream::new(receiver)))
}

struct Watcher {
    shared: Arc<Shared>,
    wanted: String,
    /// What it was told last.
    coordinator: Option<StatusResponse>,
    clusters: BTreeMap<String, (Count, Arc<StatusSnapshot>)>,
}

impl Watcher {
    async fn stream_to(mut self, to: mpsc::Sender<Result<StatusEvent, Problem>>) {
        let mut any = self.shared.status_events.subscribe();
        loop {
            any.mark_unchanged();
            let begun = Instant::now();
            let news = self.changes().await;
            let watchers = u32::try_from(self.shared.status_events.watchers()).unwrap_or(u32::MAX);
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

    async fn changes(&mut self) -> Result<Vec<StatusEvent>, Problem> {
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
            let shared = &self.shared;
            let status = || {
                let cached = shared.cached_cluster(&cluster)?;
                cached
                    .map(|it| status::one(shared, &it.record, &it.intent))
                    .transpose()
            };
            let Some(look) = shared.status_events.look(&cluster, count, status).await? else {
                continue;
            };
            let none = StatusSnapshot::default();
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

        let wanted = records
            .into_iter()
            .filter(|(name, _)| self.wanted.is_empty() || *name == self.wanted);
        wanted
            .map(|(name, revision)| {
                let moved = self.shared.status_events.count(&name);
                (name, (revision, moved))
            })
            .collect()
    }
}
