//! Keeps the listing of volume claims fresh. The planner deletes data on its word, so a doubtful listing is not reported at all.

use crate::kubernetes::claims::listing;
use crate::observe::LocalApi;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{ClaimListing, KubeNode, Problem};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// A pod waits for this long before the planner learns of its claim.
const MIN_REST: Duration = Duration::from_secs(2);
/// Keeps the agent's share of a core from growing with the cluster.
const REST_PER_OBJECT: Duration = Duration::from_millis(5);
/// A listing in which no watch has seen a change is read again after this long, because a watch can stall unnoticed.
const MAX_UNCHANGED: Duration = Duration::from_secs(30);
/// For how long after its rest a listing is still reported.
const MAX_OVERDUE: Duration = Duration::from_secs(10);
/// How long a report waits for a reading that it has started. A usual one takes milliseconds.
const WAIT: Duration = Duration::from_millis(200);
/// How long a report waits for a reading if it would otherwise have no listing because of an order.
const WAIT_AFTER_ORDER: Duration = Duration::from_secs(1);

struct Reading {
    began: Instant,
    rest: Duration,
    listing: Option<ClaimListing>,
    /// It runs until the listing may be out of date.
    watch: Option<AbortOnDropHandle<()>>,
}

impl Reading {
    fn is_unchanged(&self) -> bool {
        self.watch.as_ref().is_some_and(|it| !it.is_finished())
    }

    fn is_due(&self) -> bool {
        self.began.elapsed() >= self.rest && !self.is_unchanged()
    }
}

#[derive(Default)]
pub struct ClaimCache {
    last: Option<Reading>,
    task: Option<AbortOnDropHandle<Reading>>,
    /// When a report has last found the listing unchanged.
    confirmed: Option<Instant>,
}

impl ClaimCache {
    pub async fn current(
        &mut self,
        paths: &Paths,
        local: &LocalApi,
        nodes: &[KubeNode],
    ) -> Option<ClaimListing> {
        let names = Vec::from_iter(nodes.iter().map(|node| node.name.clone()));
        let was_known = self.last.as_ref().is_none_or(|last| last.listing.is_some());
        self.advance(read(paths.clone(), local.clone(), names, was_known))
            .await
    }

    /// Also discards a reading that is under way, because it may have begun before the change.
    pub fn invalidate(&mut self) {
        *self = ClaimCache::default();
    }

    async fn advance(
        &mut self,
        read: impl Future<Output = Reading> + Send + 'static,
    ) -> Option<ClaimListing> {
        if let Some(task) = self.task.take_if(|task| task.is_finished()) {
            self.last = task.await.ok();
        }
        let last = self.last.as_ref();
        if last.is_some_and(Reading::is_unchanged) {
            self.confirmed = Some(Instant::now());
        }
        if self.task.is_none() && last.is_none_or(Reading::is_due) {
            let wait = last.map_or(WAIT_AFTER_ORDER, |_| WAIT);
            let task = self.task.insert(AbortOnDropHandle::new(tokio::spawn(read)));
            if let Ok(reading) = tokio::time::timeout(wait, task).await {
                self.task = None;
                self.last = reading.ok();
            }
        }
        let is_fresh = |last: &&Reading| {
            let is_confirmed = self.confirmed.is_some_and(|at| at.elapsed() <= MAX_OVERDUE);
            is_confirmed || last.began.elapsed() <= last.rest + MAX_OVERDUE
        };
        self.last.as_ref().filter(is_fresh)?.listing.clone()
    }
}

/// Logs only the first of several failures.
async fn read(paths: Paths, local: LocalApi, nodes: Vec<String>, was_known: bool) -> Reading {
    let began = Instant::now();
    // The watch begins first, so that it sees a change during the reading. Without one, the next reading follows the rest.
    let watch = watch(&local).await.ok();
    let (listing, objects) = list(&paths, local, &nodes).await.unwrap_or_else(|problem| {
        if was_known {
            tracing::warn!(%problem, "cannot list the volume claims");
        }
        (None, 0)
    });
    Reading {
        began,
        rest: MIN_REST + REST_PER_OBJECT.mul_f64(objects as f64),
        watch: watch.filter(|_| listing.is_some()),
        listing,
    }
}

async fn watch(local: &LocalApi) -> Result<AbortOnDropHandle<()>, Problem> {
    let change = listing::next_change(&local.clone()?).await?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async {
        let _ = tokio::time::timeout(MAX_UNCHANGED, change).await;
    })))
}

async fn list(
    paths: &Paths,
    local: LocalApi,
    nodes: &[String],
) -> Result<(Option<ClaimListing>, usize), Problem> {
    // Until then, the volumes of a restored cluster may not all be held.
    if markers::load(paths)?.finished.is_empty() {
        return Ok((None, 0));
    }
    listing::read(&local?, nodes).await
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn reading(takes: Duration, listing: Option<ClaimListing>) -> Reading {
        let began = Instant::now();
        tokio::time::sleep(takes).await;
        Reading {
            began,
            rest: MIN_REST,
            listing,
            watch: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unchanged_listing_is_not_read_again_and_a_changed_one_is() {
        let known = || Some(ClaimListing::default());
        let change = tokio::spawn(tokio::time::sleep(2 * MAX_OVERDUE + MIN_REST));
        let watched = async move {
            Reading {
                watch: Some(AbortOnDropHandle::new(change)),
                ..reading(Duration::ZERO, known()).await
            }
        };
        let mut cache = ClaimCache::default();
        assert!(cache.advance(watched).await.is_some());
        tokio::time::sleep(2 * MAX_OVERDUE).await;
        let failing = reading(Duration::ZERO, None);
        assert!(cache.advance(failing).await.is_some(), "it was not due");

        tokio::time::sleep(2 * MIN_REST).await;
        let hanging = || reading(10 * MAX_OVERDUE, known());
        assert!(cache.advance(hanging()).await.is_some());
        assert!(cache.task.is_some(), "the change has started a reading");
        tokio::time::sleep(MAX_OVERDUE).await;
        assert!(cache.advance(hanging()).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_listing_is_unknown_after_an_order_after_a_failure_and_when_it_is_old() {
        let quick = || reading(WAIT / 2, Some(ClaimListing::default()));
        let hanging = || reading(10 * MAX_OVERDUE, Some(ClaimListing::default()));
        let mut cache = ClaimCache::default();
        assert!(cache.advance(quick()).await.is_some());
        cache.invalidate();
        assert!(cache.advance(hanging()).await.is_none());
        cache.invalidate();
        assert!(cache.advance(quick()).await.is_some());

        tokio::time::sleep(MIN_REST).await;
        assert!(cache.advance(reading(WAIT / 2, None)).await.is_none());
        tokio::time::sleep(MIN_REST).await;
        assert!(cache.advance(quick()).await.is_some());

        tokio::time::sleep(MIN_REST).await;
        assert!(cache.advance(hanging()).await.is_some());
        tokio::time::sleep(MAX_OVERDUE).await;
        assert!(cache.advance(quick()).await.is_none());
    }
}
