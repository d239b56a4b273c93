//! Only a limited number of finished operations is kept.

use super::*;
use crate::operations::admission;
use quorate_state::{OperationKind, OperationState};
use quorate_store::{FINISHED_OPERATIONS_KEPT, Kind, Prefix};

/// An old finished operation. IDs sort by age.
fn ended(shared: &Shared, number: usize) -> OperationRecord {
    let record = admission::new(shared, WHO, OperationKind::Apply, "c");
    OperationRecord {
        id: format!("{number:026}"),
        ..record.into_finished(OperationState::Done, 2)
    }
}

#[tokio::test(start_paused = true)]
async fn the_oldest_operations_are_pruned() {
    let (_world, store, engine) = unformed(&["n1"]);
    let old = (0..2 * FINISHED_OPERATIONS_KEPT).map(|number| ended(&engine.shared, number));
    let old = old.fold(Transaction::new(), |transaction, record| {
        transaction.put(Key::operation(&record.id), &record)
    });
    store.commit(old).await.expect("written");
    converge(&engine, file(1, false)).await;
    let left = store.revisions(&Prefix::all(Kind::Operation)).len();
    assert_eq!(left, FINISHED_OPERATIONS_KEPT + 1, "including the new one");
    let oldest = engine.shared.operation(&ended(&engine.shared, 0).id);
    assert!(oldest.expect("store").is_none());
}
