//! Reports the Leases and Node objects of nodes that the coordinator suspects to be dead. On the etcd leader, it also reports whether
//! their members still respond.

use crate::etcd::metrics::Metrics;
use crate::kubernetes::objects::nodes;
use crate::observe::LocalApi;
use crate::paths::Paths;
use quorate_proto::v1::{EtcdView, NodeLife, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The timeout for all nodes together. Nodes that were not read in time are unknown.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The metric that counts the bytes received from each member since the local member started.
const RECEIVED: &str = "etcd_network_peer_received_bytes_total{";
/// Members respond to the leader's heartbeats, which are sent ten times a second by default.
const SILENT_AFTER: Duration = Duration::from_secs(1);

/// For each member, the bytes that the leader has received and when that count last changed.
#[derive(Default)]
pub struct PeerTraffic(BTreeMap<u64, (f64, Instant)>);

pub async fn liveness(local: &LocalApi, names: &[String]) -> Vec<NodeLife> {
    let mut lives = Vec::new();
    let read = timeout(TIMEOUT, read(local, names, &mut lives)).await;
    if let Ok(Err(problem)) = read {
        tracing::debug!(%problem, "cannot read the state of unresponsive nodes");
    }
    lives
}

async fn read(
    local: &LocalApi,
    names: &[String],
    lives: &mut Vec<NodeLife>,
) -> Result<(), Problem> {
    let client = local.clone()?;
    for name in names {
        lives.extend(nodes::read(&client, name).await?);
    }
    Ok(())
}

/// On the leader, fills in the members that do not respond. The leader's connections would show this only after 20 s, and the idle
/// connections between followers only after minutes.
pub async fn fill_peers(paths: &Paths, view: &mut EtcdView, traffic: &mut PeerTraffic) {
    if !view.running || view.members.is_empty() || view.leader != view.member_id {
        *traffic = PeerTraffic::default();
        return;
    }
    if let Ok(page) = Metrics::of(paths).text(TIMEOUT).await {
        let silent = traffic.silent(&received(&page), Instant::now());
        let others = view.members.iter().map(|it| it.id);
        view.peers_away = others
            .filter(|id| *id != view.member_id && silent.contains(id))
            .collect();
        view.peers_known = true;
    }
}

impl PeerTraffic {
    fn silent(&mut self, received: &BTreeMap<u64, f64>, now: Instant) -> BTreeSet<u64> {
        for (id, bytes) in received {
            let last = self.0.entry(*id).or_insert((*bytes, now));
            if last.0 != *bytes {
                *last = (*bytes, now);
            }
        }
        let silent = |since: Instant| now.duration_since(since) >= SILENT_AFTER;
        let all = self.0.iter().filter(|(_, (_, since))| silent(*since));
        all.map(|(id, _)| *id).collect()
    }
}

fn received(page: &str) -> BTreeMap<u64, f64> {
    page.lines()
        .filter_map(|line| {
            let (labels, value) = line.strip_prefix(RECEIVED)?.split_once("} ")?;
            let (_, from) = labels.split_once("From=\"")?;
            let id = u64::from_str_radix(from.split('"').next()?, 16).ok()?;
            Some((id, value.trim().parse().ok()?))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_received_bytes_from_etcd_metrics() {
        let page = "\
# TYPE etcd_network_peer_received_bytes_total counter
etcd_network_peer_received_bytes_total{From=\"0\"} 4240
etcd_network_peer_received_bytes_total{From=\"ffffffffffffffff\"} 1.2384e+06
etcd_network_active_peers{Local=\"8e9e05c52164694d\",Remote=\"a\"} 1
etcd_network_peer_received_bytes_total{From=\"zz\"} 1
";
        let expected = BTreeMap::from([(0, 4240.0), (u64::MAX, 1_238_400.0)]);
        assert_eq!(received(page), expected);
        assert!(received("").is_empty());
    }

    #[test]
    fn a_member_that_sends_nothing_is_silent() {
        let begun = Instant::now();
        let mut traffic = PeerTraffic::default();
        let mut at = |ms, one, two| {
            let received = BTreeMap::from([(1, one), (2, two)]);
            let silent = traffic.silent(&received, begun + Duration::from_millis(ms));
            silent.into_iter().collect::<Vec<_>>()
        };
        assert!(at(0, 5.0, 5.0).is_empty(), "nothing is known yet");
        assert!(at(500, 6.0, 5.0).is_empty());
        assert_eq!(at(1_000, 7.0, 5.0), [2]);
        assert_eq!(at(1_500, 7.0, 5.0), [2]);
        // The counter resets when etcd restarts.
        assert_eq!(at(2_000, 7.0, 1.0), [1]);
    }
}
