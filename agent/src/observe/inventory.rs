//! Reports the objects that have been deleted, and keeps the agent's copies of the others current. That takes one call for each object,
//! so it runs in the background, and a report carries the last result.

use crate::findings::warning;
use crate::host::files;
use crate::kubeadm::lost_manifests;
use crate::kubernetes::inventory::{self, copies::Copies};
use crate::observe::LocalApi;
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Inventory, KubeView, Markers, MissingObject, Problem};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_INTERVAL: Duration = Duration::from_secs(12);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// With many objects, they are read for at most this fraction of the time.
const REST_FACTOR: u32 = 50;

#[derive(Default)]
pub struct InventoryCache {
    last: Inventory,
    failures: u32,
    task: Option<AbortOnDropHandle<Option<(Inventory, Duration)>>>,
    due: Option<Instant>,
}

impl InventoryCache {
    pub async fn fill(
        &mut self,
        paths: &Paths,
        local: &LocalApi,
        markers: &Markers,
        after_order: bool,
        view: Option<&mut KubeView>,
    ) {
        let Some(view) = view.filter(|view| view.api_ready && !markers.finished.is_empty()) else {
            *self = InventoryCache::default();
            return;
        };
        let file = inventory::newest_file(paths);
        if let Ok(missing) = serde_json::from_slice(&files::read(&file).unwrap_or_default())
            && files::remove(&file).is_ok()
        {
            // A reading that is under way began earlier.
            (self.last, self.failures, self.task) = (known(missing), 0, None);
        }
        if let Some(task) = self.task.take_if(|task| task.is_finished()) {
            let mut rest = MIN_INTERVAL;
            self.failures = self.failures.saturating_add(1);
            if let Ok(Some((inventory, took))) = task.await {
                self.failures = 0;
                (self.last, rest) = (
                    inventory,
                    (took * REST_FACTOR).clamp(MIN_INTERVAL, MAX_INTERVAL),
                );
            }
            self.due = Some(Instant::now() + rest);
        }
        let is_due = after_order || self.due.is_none_or(|due| due <= Instant::now());
        if is_due && self.task.is_none() {
            let reading = read(paths.clone(), local.clone(), markers.cluster_id.clone());
            self.task = Some(AbortOnDropHandle::new(tokio::spawn(reading)));
        }
        // A single failure is routine while an API server restarts.
        if self.failures > 1 {
            self.last = Inventory::default();
            let problem = Problem::new(
                Code::ComponentsUnknown,
                "it is unknown whether the cluster's objects exist",
            );
            view.own_components.push(warning(
                CheckName::ClusterObjects,
                problem.next("check the API server of this node"),
            ));
        }
        view.inventory = Some(self.last.clone());
    }
}

async fn read(paths: Paths, local: LocalApi, cluster_id: String) -> Option<(Inventory, Duration)> {
    let client = local.ok()?;
    let mut copies = Copies::load(&paths, &cluster_id);
    let began = Instant::now();
    let missing = timeout(READ_TIMEOUT, inventory::missing(&client, &mut copies))
        .await
        .ok()?
        .ok()?;
    let took = began.elapsed();
    lost_manifests::remember(&paths, &mut copies);
    if let Err(problem) = copies.store(&paths) {
        tracing::warn!(%problem, "cannot store the copies of the cluster's objects");
    }
    Some((known(missing), took))
}

fn known(missing: Vec<MissingObject>) -> Inventory {
    Inventory {
        missing,
        known: true,
    }
}
