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
struct Request {
    at_ms: u64,
    failed: bool,
}

/// By cluster and node.
type RecentRequests = BTreeMap<(String, String), Request>;

type Taken = (String, Vec<(String, Result<SnapshotInfo, Problem>)>);

/// Of all clusters; runs until the engine stops.
pub async fn run(shared: Arc<Shared>) {
    let mut tick = tokio::time::interval(LOOK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut recent = RecentRequests::new();
    let mut taking: JoinSet<Taken> = JoinSet::new();
    loop {
        tick.tick().await;
        while let Some(Ok((cluster, results))) = taking.try_join_next() {
            note(&mut recent, &cluster, &results);
        }
        let now_ms = shared.now_ms();
        recent.retain(|_, asked| now_ms.saturating_sub(asked.at_ms) < AGAIN_MS);
        for record in shared
            .cached_clusters()
            .into_iter()
            .map(|cached| cached.record)
        {
            let Some(every) = record.spec.snapshots.every_seconds else {
                continue;
            };
            if taking.len() >= CLUSTERS_AT_ONCE || at_work(&shared, &record) {
                continue;
            }
            let members =
                with_requests(snapshots::members(&shared, &record), &recent, &record.name);
            let nodes = due(&members, u64::from(every) * 1_000, now_ms);
            if nodes.is_empty() {
                continue;
            }
            for node in &nodes {
                let asked = Request {
                    at_ms: now_ms,
                    failed: false,
                };
                recent.insert((record.name.clone(), node.clone()), asked);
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

fn note(
    recent: &mut RecentRequests,
    cluster: &str,
    results: &[(String, Result<SnapshotInfo, Problem>)],
) {
    for (node, result) in results {
        let Err(problem) = result else {
            continue;
        };
        tracing::warn!(cluster, node, %problem, "no snapshot; another member is asked");
        if let Some(asked) = recent.get_mut(&(cluster.to_owned(), node.clone())) {
            asked.failed = true;
        }
    }
}

/// Who was asked counts as one that holds it, until it is known to have failed; then others are asked.
fn with_requests(
    mut members: Vec<MemberView>,
    recent: &RecentRequests,
    cluster: &str,
) -> Vec<MemberView> {
    for member in &mut members {
        match recent.get(&(cluster.to_owned(), member.node.clone())) {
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
        let mut recent = RecentRequests::new();
        let ask = |recent: &mut RecentRequests, now_ms| {
            let members = with_requests(["a", "b", "c"].map(member).into(), recent, "prod");
            let nodes = due(&members, 3_600_000, now_ms);
            for node in &nodes {
                let asked = Request {
                    at_ms: now_ms,
                    failed: false,
                };
                recent.insert(("prod".to_owned(), node.clone()), asked);
            }
            nodes
        };
        assert_eq!(ask(&mut recent, NOW), ["b", "c"]);
        assert!(ask(&mut recent, NOW + 1).is_empty(), "they are at it");
        let failed = Err(Problem::new("disk-full", "no space left"));
        note(&mut recent, "prod", &[("c".to_owned(), failed)]);
        assert_eq!(ask(&mut recent, NOW + 2), ["a"]);
        assert!(ask(&mut recent, NOW + 3).is_empty());
    }
}
