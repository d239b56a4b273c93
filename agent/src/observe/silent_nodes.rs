//! Reports the Leases and Node objects of nodes that the coordinator suspects to be dead. On the etcd leader, it also reports whether
//! their members still respond.

use crate::etcd::metrics;
use crate::kube::api::Api;
use crate::kube::objects::nodes;
use crate::paths::Paths;
use quorate_proto::v1::{EtcdView, NodeLife, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// For all of them: those that are missing are unknown.
const WITHIN: Duration = Duration::from_secs(2);
/// Bytes that came from each member since this one's start.
const RECEIVED: &str = "etcd_network_peer_received_bytes_total{";
/// Members answer the leader's heartbeats, of which ten come in a second unless they are set otherwise.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// What the leader has had of each member, and when that last was another number.
#[derive(Default)]
pub struct Heard(BTreeMap<u64, (f64, Instant)>);

pub async fn lives(paths: &Paths, names: &[String]) -> Vec<NodeLife> {
    let mut lives = Vec::new();
    let read = timeout(WITHIN, read(paths, names, &mut lives)).await;
    if let Ok(Err(problem)) = read {
        tracing::debug!(%problem, "what became of silent nodes is not known");
    }
    lives
}

async fn read(paths: &Paths, names: &[String], lives: &mut Vec<NodeLife>) -> Result<(), Problem> {
    let mut api = Api::new(paths)?;
    for name in names {
        lives.extend(nodes::read(&mut api, name).await?);
    }
    Ok(())
}

/// Fills in which members do not answer the local one, if it leads. Its connections would say so only after 20 s, and those of the others,
/// which have nothing to tell each other, after minutes.
pub async fn peers(view: &mut EtcdView, heard: &mut Heard) {
    if !view.running || view.members.is_empty() || view.leader != view.member_id {
        *heard = Heard::default();
        return;
    }
    if let Ok(page) = metrics::page(WITHIN).await {
        let silent = heard.silent(&received(&page), Instant::now());
        let others = view.members.iter().map(|it| it.id);
        view.peers_away = others
            .filter(|id| *id != view.member_id && silent.contains(id))
            .collect();
        view.peers_known = true;
    }
}

impl Heard {
    fn silent(&mut self, received: &BTreeMap<u64, f64>, now: Instant) -> BTreeSet<u64> {
        for (id, bytes) in received {
            let last = self.0.entry(*id).or_insert((*bytes, now));
            if last.0 != *bytes {
                *last = (*bytes, now);
            }
        }
        let silent = |since: Instant| now.duration_since(since) >= ANSWERS_WITHIN;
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
    fn what_came_by_etcds_own_count() {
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
    fn who_sends_nothing_is_silent() {
        let begun = Instant::now();
        let mut heard = Heard::default();
        let mut at = |ms, one, two| {
            let received = BTreeMap::from([(1, one), (2, two)]);
            let silent = heard.silent(&received, begun + Duration::from_millis(ms));
            silent.into_iter().collect::<Vec<_>>()
        };
        assert!(at(0, 5.0, 5.0).is_empty(), "nothing is known yet");
        assert!(at(500, 6.0, 5.0).is_empty());
        assert_eq!(at(1_000, 7.0, 5.0), [2]);
        assert_eq!(at(1_500, 7.0, 5.0), [2]);
        // It counts anew after a restart.
        assert_eq!(at(2_000, 7.0, 1.0), [1]);
    }
}
