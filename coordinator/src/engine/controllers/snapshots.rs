//! Takes etcd snapshots on a schedule. Recent requests are kept in memory, because a new snapshot shows only in the
//! member's next report.

use crate::engine::execute::snapshots::{self, MemberView, at_work, due, take};
use crate::engine::shared::Shared;
use quorate_proto::v1::{Problem, SnapshotInfo};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How often it is looked whether one is due; the shortest interval between two is ten minutes.
const LOOK: Duration = Duration::from_secs(30);
/// Before the same node is asked again: what failed once fails for longer than a moment, and another member takes its part meanwhile.
const AGAIN_MS: u64 = 5 * 60 * 1_000;
/// Clusters whose snapshots are taken at the same time.
const CLUSTERS_AT_ONCE: usize = 16;

/// A node that was asked, or is being asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Asked {
    at_ms: u64,
    failed: bool,
}

/// By cluster and node.
type Lately = BTreeMap<(String, String), Asked>;

type Taken = (String, Vec<(String, Result<SnapshotInfo, Problem>)>);

/// Of all clusters; runs until the engine stops.
pub async fn run(shared: Arc<Shared>) {
    let mut tick = tokio::time::interval(LOOK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut lately = Lately::new();
    let mut taking: JoinSet<Taken> = JoinSet::new();
    loop {
        tick.tick().await;
        while let Some(Ok((cluster, results))) = taking.try_join_next() {
            note(&mut lately, &cluster, &results);
        }
        let now_ms = shared.now_ms();
        lately.retain(|_, asked| now_ms.saturating_sub(asked.at_ms) < AGAIN_MS);
        for record in shared.cached_clusters().into_iter().map(|wish| wish.record) {
            let Some(every) = record.spec.snapshots.every_seconds else {
                continue;
            };
            if taking.len() >= CLUSTERS_AT_ONCE || at_work(&shared, &record) {
                continue;
            }
            let members = as_asked(snapshots::members(&shared, &record), &lately, &record.name);
            let nodes = due(&members, u64::from(every) * 1_000, now_ms);
            if nodes.is_empty() {
                continue;
            }
            for node in &nodes {
                let asked = Asked {
                    at_ms: now_ms,
                    failed: false,
                };
                lately.insert((record.name.clone(), node.clone()), asked);
            }
            let shared = Arc::clone(&shared);
            let snapshot = shared.new_id().to_string();
            taking.spawn(async move {
                let results = take(&shared, &record, &snapshot, nodes).await;
                (record.name.clone(), results)
            });
        }
    }
}

fn note(lately: &mut Lately, cluster: &str, results: &[(String, Result<SnapshotInfo, Problem>)]) {
    for (node, result) in results {
        let Err(problem) = result else {
            continue;
        };
        tracing::warn!(cluster, node, %problem, "no snapshot; another member is asked");
        if let Some(asked) = lately.get_mut(&(cluster.to_owned(), node.clone())) {
            asked.failed = true;
        }
    }
}

/// Who was asked counts as one that holds it, until it is known to have failed; then others are asked.
fn as_asked(mut members: Vec<MemberView>, lately: &Lately, cluster: &str) -> Vec<MemberView> {
    for member in &mut members {
        match lately.get(&(cluster.to_owned(), member.node.clone())) {
            None => {}
            Some(asked) if asked.failed => member.able = false,
            Some(asked) => member.newest_ms = member.newest_ms.max(Some(asked.at_ms)),
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One of the two cannot: the third is asked in its place, and nobody else while that one is at it.
    #[test]
    fn another_member_takes_what_one_could_not() {
        const NOW: u64 = 1_000_000_000;
        let member = |node: &str| MemberView {
            node: node.to_owned(),
            able: true,
            leader: node == "a",
            newest_ms: None,
        };
        let mut lately = Lately::new();
        let ask = |lately: &mut Lately, now_ms| {
            let members = as_asked(["a", "b", "c"].map(member).into(), lately, "prod");
            let nodes = due(&members, 3_600_000, now_ms);
            for node in &nodes {
                let asked = Asked {
                    at_ms: now_ms,
                    failed: false,
                };
                lately.insert(("prod".to_owned(), node.clone()), asked);
            }
            nodes
        };
        assert_eq!(ask(&mut lately, NOW), ["b", "c"]);
        assert!(ask(&mut lately, NOW + 1).is_empty(), "they are at it");
        let failed = Err(Problem::new("disk-full", "no space left"));
        note(&mut lately, "prod", &[("c".to_owned(), failed)]);
        assert_eq!(ask(&mut lately, NOW + 2), ["a"]);
        assert!(ask(&mut lately, NOW + 3).is_empty());
    }
}
