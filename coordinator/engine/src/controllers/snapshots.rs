//! Takes etcd snapshots on a schedule. Recent requests are kept in memory, because a new snapshot shows only in the
//! member's next report.

use crate::execute::snapshots::{self, MemberView, Purpose, due, take};
use crate::shared::Shared;
use quorate_planner::unattended::Work;
use quorate_proto::v1::{Problem, SnapshotInfo};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How often the schedule is checked. The shortest interval between snapshots is ten minutes.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before the same node is asked again. Failures tend to persist, and another member takes the snapshot meanwhile.
const RETRY_MS: u64 = 5 * 60 * 1_000;
/// How many clusters take snapshots concurrently.
const MAX_CONCURRENT_CLUSTERS: usize = 16;

/// A recent or running snapshot request to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Request {
    at_ms: u64,
    failed: bool,
}

/// Keyed by cluster and node.
type RecentRequests = BTreeMap<(String, String), Request>;

type ClusterResults = (String, Vec<(String, Result<SnapshotInfo, Problem>)>);

/// Runs the schedules of all clusters until the engine stops.
pub async fn run(shared: Arc<Shared>) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut recent = RecentRequests::new();
    let mut tasks: JoinSet<ClusterResults> = JoinSet::new();
    loop {
        tick.tick().await;
        while let Some(Ok((cluster, results))) = tasks.try_join_next() {
            record_failures(&mut recent, &cluster, &results);
        }
        let now_ms = shared.now_ms();
        recent.retain(|_, request| now_ms.saturating_sub(request.at_ms) < RETRY_MS);
        for record in shared
            .cached_clusters()
            .into_iter()
            .map(|cached| cached.record)
        {
            let Some(every) = record.spec.snapshots.every_seconds else {
                continue;
            };
            if tasks.len() >= MAX_CONCURRENT_CLUSTERS
                || !shared.may_start(&record.name, Work::Snapshot)
            {
                continue;
            }
            let members = snapshots::members(&shared, &record);
            let every_ms = u64::from(every) * 1_000;
            let nodes = request_due(&mut recent, &record.name, members, every_ms, now_ms);
            if nodes.is_empty() {
                continue;
            }
            let shared = Arc::clone(&shared);
            let snapshot = shared.new_id().to_string();
            tasks.spawn(async move {
                let results = take(&shared, &record, &snapshot, nodes, Purpose::History).await;
                (record.name.clone(), results)
            });
        }
    }
}

fn record_failures(
    recent: &mut RecentRequests,
    cluster: &str,
    results: &[(String, Result<SnapshotInfo, Problem>)],
) {
    for (node, result) in results {
        let Err(problem) = result else {
            continue;
        };
        tracing::warn!(cluster, node, %problem, "snapshot failed; trying another member");
        if let Some(request) = recent.get_mut(&(cluster.to_owned(), node.clone())) {
            request.failed = true;
        }
    }
}

/// Returns the members to ask now, and records the requests. A member with a recent request counts as holding a snapshot. If the request
/// failed, the member is skipped.
fn request_due(
    recent: &mut RecentRequests,
    cluster: &str,
    mut members: Vec<MemberView>,
    every_ms: u64,
    at_ms: u64,
) -> Vec<String> {
    for member in &mut members {
        match recent.get(&(cluster.to_owned(), member.node.clone())) {
            None => {}
            Some(request) if request.failed => member.can_snapshot = false,
            Some(request) => member.newest_ms = member.newest_ms.max(Some(request.at_ms)),
        }
    }
    let nodes = due(&members, every_ms, at_ms);
    for node in &nodes {
        let request = Request {
            at_ms,
            failed: false,
        };
        recent.insert((cluster.to_owned(), node.clone()), request);
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When one of two members fails, the third is asked instead, and no other request is made while it runs.
    #[test]
    fn a_failed_snapshot_is_retried_on_another_member() {
        const NOW: u64 = 1_000_000_000;
        let member = |node: &str| MemberView {
            node: node.to_owned(),
            can_snapshot: true,
            leader: node == "a",
            newest_ms: None,
        };
        let mut recent = RecentRequests::new();
        let ask = |recent: &mut RecentRequests, now_ms| {
            let members = ["a", "b", "c"].map(member).into();
            request_due(recent, "prod", members, 3_600_000, now_ms)
        };
        assert_eq!(ask(&mut recent, NOW), ["b", "c"]);
        assert!(
            ask(&mut recent, NOW + 1).is_empty(),
            "both requests are running"
        );
        let failed = Err(Problem::unlisted("disk-full", "no space left"));
        record_failures(&mut recent, "prod", &[("c".to_owned(), failed)]);
        assert_eq!(ask(&mut recent, NOW + 2), ["a"]);
        assert!(ask(&mut recent, NOW + 3).is_empty());
    }
}
