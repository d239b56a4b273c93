//! Reports where the cluster DNS runs. That takes five API calls, so the result is reused while nothing changes.

use crate::cluster_dns::{placement, snapshot};
use crate::observe::LocalApi;
use jiff::Timestamp;
use quorate_proto::v1::{DnsView, KubeNode, KubeView};
use std::time::{Duration, Instant};
use tokio::time::timeout;

const INTERVAL_WHILE_SPREAD: Duration = Duration::from_secs(9);
const INTERVAL_WHILE_CHANGING: Duration = Duration::from_secs(1);
/// Labels, taints and pods keep changing for about this long after a node has joined or become ready.
const NODES_SETTLE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct DnsCache {
    last: Option<DnsView>,
    read: Option<Instant>,
    nodes: Vec<KubeNode>,
    nodes_changed: Option<Instant>,
}

impl DnsCache {
    /// Fills in the DNS view on a control plane whose API server is ready. After an order, it always reads again.
    pub async fn fill(&mut self, local: &LocalApi, after_order: bool, view: Option<&mut KubeView>) {
        let Some(view) = view.filter(|it| it.api_ready && it.nodes_known) else {
            *self = DnsCache::default();
            return;
        };
        if self.nodes != view.nodes {
            self.nodes.clone_from(&view.nodes);
            (self.read, self.nodes_changed) = (None, Some(Instant::now()));
        }
        if after_order || self.read.is_none_or(|it| it.elapsed() >= self.interval()) {
            // The report may be cancelled during the read.
            self.read = None;
            self.last = timeout(super::TIMEOUT, read(local)).await.ok().flatten();
            self.read = Some(Instant::now());
        }
        view.dns.clone_from(&self.last);
    }

    fn interval(&self) -> Duration {
        let quiet = self
            .nodes_changed
            .is_none_or(|it| it.elapsed() >= NODES_SETTLE);
        match quiet && self.last.as_ref().is_some_and(|it| it.spread) {
            // A reading lists up to a hundred Nodes.
            true => {
                INTERVAL_WHILE_SPREAD.max(Duration::from_secs(self.nodes.len().min(100) as u64))
            }
            false => INTERVAL_WHILE_CHANGING,
        }
    }
}

async fn read(local: &LocalApi) -> Option<DnsView> {
    let seen = snapshot::read(local.as_ref().ok()?).await.ok()??;
    Some(placement::view(&seen, Timestamp::now()))
}
