//! Only a limited number of finished operations is kept.

use super::*;
use crate::engine::state::{OperationKind, OperationState};
use crate::store::{FINISHED_OPERATIONS_KEPT, Kind, Prefix};

/// An old finished operation. IDs sort by age.
fn ended(number: usize) -> OperationRecord {
    OperationRecord {
        id: format!("{number:026}"),
        cluster: "c".to_owned(),
        kind: OperationKind::Apply,
        state: OperationState::Done,
        ordered_by: "admin/test".to_owned(),
        started_ms: 1,
        finished_ms: 2,
        problem: None,
        problem_nodes: Vec::new(),
        failures: Vec::new(),
        rejected_calls: 0,
        membership_held_ms: 0,
        measured: None,
        cancelled_by: None,
        pending_settings: Vec::new(),
    }
}

#[tokio::test(start_paused = true)]
async fn the_oldest_operations_are_pruned() {
    let world = World::new(&["n1"]);
    let store = Arc::new(Store::in_memory());
    let old = (0..2 * FINISHED_OPERATIONS_KEPT).map(ended);
    let old = old.fold(Transaction::new(), |transaction, record| {
        transaction.put(Key::operation(&record.id), &record)
    });
    store.commit(old).await.expect("written");
    let engine = start(&world, &store);
    converge(&engine, file(1, false)).await;
    let left = store.revisions(&Prefix::all(Kind::Operation)).len();
    assert_eq!(left, FINISHED_OPERATIONS_KEPT + 1, "including the new one");
    let oldest = engine.shared.operation(&ended(0).id).expect("store");
    assert!(oldest.is_none());
}
