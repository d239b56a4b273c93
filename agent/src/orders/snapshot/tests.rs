//! Snapshots of a real etcd.

use super::*;
use crate::etcd::testing::TestCluster;
use crate::state::snapshot_store;
use crate::testing::fixtures::order_id;
use crate::testing::temp_root::{mode, temp_paths};

/// A cluster ID in the coordinator's format.
const CLUSTER: &str = "01jd0000000000000000000000";

fn order(number: u32, keep: u32) -> TakeSnapshot {
    TakeSnapshot {
        snapshot: order_id(number),
        keep,
        ..TakeSnapshot::default()
    }
}

/// The table of idempotence tests runs this.
#[tokio::main(flavor = "current_thread")]
pub async fn a_snapshot_is_verified_and_saved_once() {
    let mut cluster = TestCluster::start().await;
    let (_root, paths) = temp_paths();
    let access = cluster.access(1);
    let take_number = async |number| take(&paths, CLUSTER, &access, &order(number, 2)).await;
    let first = take_number(1).await.unwrap();
    assert!(first.revision >= 1 && first.bytes > 1024);
    let file = Path::new(&first.location);
    assert_eq!(std::fs::metadata(file).unwrap().len(), first.bytes);
    assert_eq!(mode(file), 0o600);
    assert_eq!(
        snapshot_store::list(&paths, CLUSTER),
        std::slice::from_ref(&first)
    );
    // If the agent was killed before it reported the result, the repeated order returns the same snapshot.
    assert_eq!(take_number(1).await.unwrap(), first);
    for number in [2, 3] {
        take_number(number).await.unwrap();
    }
    let ids: Vec<String> = snapshot_store::list(&paths, CLUSTER)
        .into_iter()
        .map(|info| info.id)
        .collect();
    assert_eq!(ids, [order(2, 2).snapshot, order(3, 2).snapshot]);
    // An existing snapshot is returned without etcd. A new one fails, and the existing ones are kept.
    cluster.kill(1);
    assert!(take_number(3).await.is_ok());
    let problem = take_number(4).await.unwrap_err();
    assert_eq!(problem.code, "etcd-unreachable");
    assert_eq!(snapshot_store::list(&paths, CLUSTER).len(), 2);
}

#[tokio::test]
async fn invalid_ids_and_retention_counts_are_refused() {
    let (_root, paths) = temp_paths();
    let cluster = TestCluster::start().await;
    let access = cluster.access(1);
    let mut escaping = order(1, 1);
    escaping.snapshot = "../x".into();
    for (name, wanted) in [
        (CLUSTER, escaping),
        ("../x", order(1, 1)),
        (CLUSTER, order(1, 0)),
        (CLUSTER, order(1, 1_000_000)),
    ] {
        let problem = take(&paths, name, &access, &wanted).await.unwrap_err();
        assert_eq!(problem.code, "order-malformed", "{name} {wanted:?}");
    }
    assert!(!paths.snapshots().exists());
}

#[test]
fn free_space_must_cover_the_snapshot_and_the_reserve() {
    const MIB: u64 = 1024 * 1024;
    assert!(evaluate_space(1024 * MIB, 0).is_ok());
    assert!(evaluate_space(1024 * MIB, 1).is_err());
    assert!(evaluate_space(3 * 1024 * MIB, 2048 * MIB).is_ok());
    assert!(evaluate_space(u64::MAX, u64::MAX).is_ok());
    assert!(evaluate_space(u64::MAX - 1, u64::MAX).is_err());
}
