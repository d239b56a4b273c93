//! Tests of conditions, groups and the audit log, on both the in-memory and the on-disk store.

use super::*;

fn each(test: impl Fn(Store)) {
    test(Store::in_memory());
    let folder = tempfile::tempdir().unwrap();
    test(open(folder.path()));
}

#[test]
fn conditions_name_the_key_that_conflicts() {
    each(|store| {
        let first = set(&store, "a", 1);
        let taken = store.commit_blocking(put("a", 2).absent(Key::node("a")));
        assert!(matches!(taken, Err(StoreError::Conflict(key)) if key == "node/a"));
        let second = store
            .commit_blocking(put("a", 2).unchanged(Key::node("a"), first))
            .unwrap();
        assert!(second > first);
        let stale = store.commit_blocking(put("a", 3).unchanged(Key::node("a"), first));
        assert!(stale.unwrap_err().is_conflict());
        let gone = store.commit_blocking(put("b", 3).unchanged(Key::node("b"), first));
        assert!(gone.unwrap_err().is_conflict());
        let entry = store.entry::<u64>(&Key::node("a")).unwrap().unwrap();
        assert_eq!((entry.value, entry.revision), (2, second));
        assert_eq!(store.revision(), second);
    });
}

#[test]
fn a_refused_transaction_writes_nothing_at_all() {
    each(|store| {
        set(&store, "a", 1);
        let before = store.revision();
        let refused = put("b", 1)
            .delete(Key::node("a"))
            .audit("admin/root", "try", "")
            .absent(Key::node("a"));
        assert!(store.commit_blocking(refused).is_err());
        assert_eq!(all(&store), [("a".to_owned(), 1)]);
        assert!(store.audit(10).unwrap().is_empty());
        assert_eq!(store.revision(), before);
    });
}

#[test]
fn deletes_apply_to_puts_of_the_same_transaction() {
    each(|store| {
        set(&store, "a", 1);
        let mixed = put("b", 2)
            .delete_all(Prefix::all(Kind::Node))
            .put(Key::node("c"), &3_u64);
        store.commit_blocking(mixed).unwrap();
        assert_eq!(all(&store), [("c".to_owned(), 3)]);
    });
}

#[tokio::test]
async fn of_many_at_once_exactly_one_wins() {
    let folder = tempfile::tempdir().unwrap();
    let store = Arc::new(open(folder.path()));
    let mut tasks = tokio::task::JoinSet::new();
    for at in 0..100 {
        let store = Arc::clone(&store);
        let claim = put("slot", at).absent(Key::node("slot"));
        tasks.spawn(async move { store.commit(claim).await });
    }
    let results = tasks.join_all().await;
    assert_eq!(results.iter().flatten().count(), 1);
}

#[test]
fn the_audit_trail_is_in_order_and_bounded() {
    each(|store| {
        let line = |at: usize| {
            Transaction::new()
                .put(Key::meta("x"), &at)
                .audit("admin/root", "count", at.to_string())
        };
        for at in 0..3 {
            store.commit_blocking(line(at)).unwrap();
        }
        let newest = store.audit(2).unwrap();
        let reported: Vec<_> = newest
            .iter()
            .map(|(at, line)| (*at, line.detail.as_str()))
            .collect();
        assert_eq!(reported, [(3, "2"), (2, "1")]);
        let many = (0..AUDIT_KEPT).fold(Transaction::new(), |t, _| t.audit("a", "b", "c"));
        store.commit_blocking(many).unwrap();
        assert_eq!(store.audit(usize::MAX).unwrap().len(), AUDIT_KEPT);
        store.commit_blocking(line(9)).unwrap();
        assert_eq!(store.audit(1).unwrap()[0].0, AUDIT_KEPT as u64 + 4);
    });
}

#[test]
fn a_repeated_action_displaces_only_its_own_audit_entries() {
    let store = Store::in_memory();
    let write = |count: usize, who: &dyn Fn(usize) -> String, what: &str| {
        let all = (0..count).fold(Transaction::new(), |all, at| all.audit(&who(at), what, ""));
        store.commit_blocking(all).unwrap();
    };
    let count = |what: &str| {
        let all = store.audit(usize::MAX).unwrap();
        all.iter().filter(|it| it.1.what == what).count()
    };
    write(3, &|_| "operator/ann".into(), "apply");
    write(AUDIT_KEPT, &|_| "operator/ann".into(), "console-sign-in");
    write(AUDIT_KEPT, &|_| "enrolment".into(), "enroll-refused");
    assert_eq!(count("apply"), 3);
    assert_eq!(
        count("console-sign-in") + count("enroll-refused"),
        AUDIT_KEPT - 3
    );
    // Among entries within their shares, age decides.
    write(AUDIT_KEPT, &|at| format!("agent/{at}"), "enroll");
    assert_eq!((count("apply"), count("enroll")), (0, AUDIT_KEPT));
}

#[test]
fn encoding_and_decoding_errors_are_reported() {
    each(|store| {
        let pairs = std::collections::BTreeMap::from([((1, 2), 3)]);
        let wrong = put("a", 1).put(Key::node("b"), &pairs);
        assert!(matches!(
            store.commit_blocking(wrong),
            Err(StoreError::Encode { .. })
        ));
        assert!(all(&store).is_empty());
        set(&store, "a", 1);
        assert!(matches!(
            store.read::<String>(&Key::node("a")),
            Err(StoreError::Decode { .. })
        ));
    });
}

#[test]
fn surplus_lists_the_oldest_finished_records() {
    each(|store| {
        for (key, ended) in [("1", 1), ("2", 0), ("3", 1), ("4", 1)] {
            set(&store, key, ended);
        }
        let over = |kept| {
            store
                .surplus(&Prefix::all(Kind::Node), kept, |ended: &u64| *ended == 1)
                .unwrap()
        };
        assert_eq!(over(3), [""; 0]);
        assert_eq!(over(1), ["1", "3"]);
    });
}
