//! Tests that acknowledged commits survive reopening the store.

use super::*;
use crate::record::Writes;
use crate::writer::{self, Backend};
use quorate_system::files::testing::tree;
use std::sync::atomic::{AtomicUsize, Ordering};

#[test]
fn records_survive_reopening() {
    let (folder, before) = filled();
    let store = open(folder.path());
    assert_eq!(all(&store), before);
    assert!(store.notices().is_empty());
    let next = set(&store, "later", 1);
    assert_eq!(next, Revision(11));
}

#[test]
fn a_second_process_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    assert!(matches!(
        Store::open(folder.path()),
        Err(StoreError::Locked(_))
    ));
    drop(store);
    open(folder.path());
}

#[test]
fn an_unfinished_snapshot_does_no_harm() {
    let (folder, before) = filled();
    let left = ["db/snap.00000000FFFFFFFF.generating", "exports/.export-x"]
        .map(|it| folder.path().join(it));
    for file in &left {
        std::fs::write(file, b"half").unwrap();
    }
    let store = open(folder.path());
    assert!(!left.iter().any(|it| it.exists()));
    assert_eq!(all(&store), before);
    assert!(store.notices().is_empty());
}

#[tokio::test]
async fn closing_writes_queued_commits_and_rejects_new_ones() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    let (written, ()) = tokio::join!(store.commit(put("a", 1)), store.close());
    written.unwrap();
    assert!(matches!(
        store.commit(put("b", 1)).await,
        Err(StoreError::Closed)
    ));
    let again = open(folder.path());
    assert_eq!(all(&again), [("a".to_owned(), 1)]);
}

#[test]
fn old_exports_and_segments_are_pruned() {
    let folder = tempfile::tempdir().unwrap();
    for at in 0..12 {
        open(folder.path()).commit_blocking(put("a", at)).unwrap();
    }
    let exports = folder.path().join("exports");
    let files = std::fs::read_dir(exports).unwrap().count();
    assert!(files <= 2 * export::KEPT + 2, "{files}");
}

fn size(folder: &Path) -> u64 {
    let files = tree(folder).into_iter().filter(|path| path.is_file());
    files.map(|path| path.metadata().unwrap().len()).sum()
}

/// A backend that calls the function for each write.
struct Scripted<F>(F);

impl<F: FnMut() -> Result<(), StoreError> + Send + 'static> Backend for Scripted<F> {
    fn write(&mut self, _: &Records, _: &Writes, _: Revision) -> Result<(), StoreError> {
        (self.0)()
    }
}

/// Orders and audit entries churn like this for years. Each write here is a checkpoint.
#[test]
fn record_churn_does_not_grow_the_database() {
    let folder = tempfile::tempdir().unwrap();
    disk::Disk::create(folder.path(), &Records::default()).unwrap();
    let (mut disk, mut records) = disk::Disk::open(folder.path()).unwrap();
    let mut sizes = Vec::new();
    for round in 1..=200 {
        let revision = Revision(round);
        let record = Some(Arc::new(Record {
            revision,
            value: vec![b'1'; 2_000],
        }));
        let mut writes = Writes::new();
        for node in 0..40 {
            let order = |round| format!("order/{}-{node}", number(round)).into();
            writes.insert(format!("node/{node}").into(), record.clone());
            writes.insert(order(round), record.clone());
            writes.insert(order(round - 1), None);
        }
        disk.write(&records, &writes, revision).unwrap();
        records.advance(writes, revision);
        if round % 20 == 0 {
            sizes.push(size(folder.path()));
        }
    }
    assert!(sizes[9] < 2 * sizes[3], "{sizes:?}");
}

#[test]
fn a_database_that_is_mostly_empty_is_compacted_with_the_next_export() {
    let (folder, before) = filled();
    let large = "x".repeat(4_000);
    let many = (0..3_000).fold(Transaction::new(), |all, at| {
        all.put(Key::order("c", &number(at)), &large)
    });
    open(folder.path()).commit_blocking(many).unwrap();
    let full = size(&folder.path().join("db"));
    let none = Transaction::new().delete_all(Prefix::all(Kind::Order));
    // Closing the store writes an export.
    let revision = open(folder.path()).commit_blocking(none).unwrap();
    let left = size(&folder.path().join("db"));
    assert!(left < full / 10, "{left} of {full}");
    let store = open(folder.path());
    assert_eq!((all(&store), store.revision()), (before, revision));
    assert!(store.notices().is_empty());
}

#[tokio::test]
async fn queued_commits_share_one_fsync() {
    let writes = Arc::new(AtomicUsize::new(0));
    let (start, go) = std::sync::mpsc::channel::<()>();
    let counter = Arc::clone(&writes);
    let slow = Scripted(move || {
        if counter.fetch_add(1, Ordering::SeqCst) == 0 {
            go.recv().unwrap();
        }
        Ok(())
    });
    let store = Arc::new(Store::start(slow, Records::default(), Vec::new()));
    let commit = |at: u64| {
        let store = Arc::clone(&store);
        tokio::spawn(async move { store.commit(put(&at.to_string(), at)).await })
    };
    let first = commit(0);
    while writes.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    let rest: Vec<_> = (1..500).map(commit).collect();
    // All of them wait in the queue while the first one is being written.
    while store.queue.capacity() > QUEUE - 499 {
        tokio::task::yield_now().await;
    }
    assert!(all(&store).is_empty());
    start.send(()).unwrap();
    first.await.unwrap().unwrap();
    for one in rest {
        one.await.unwrap().unwrap();
    }
    assert_eq!(writes.load(Ordering::SeqCst), 2);
    assert_eq!(all(&store).len(), 500);
}

#[test]
fn a_failed_write_is_not_visible() {
    let mut first = Some(StoreError::NoSpace("/".into()));
    let failing = Scripted(move || first.take().map_or(Ok(()), Err));
    let store = Store::start(failing, Records::default(), Vec::new());
    let refused = store.commit_blocking(put("a", 1));
    assert!(matches!(refused, Err(StoreError::NoSpace(_))));
    assert!(all(&store).is_empty());
    set(&store, "b", 1);
    assert_eq!(all(&store), [("b".to_owned(), 1)]);
}

#[test]
fn jobs_queued_before_the_writer_exits_are_written() {
    let shared = Shared::new(Records::default(), Vec::new());
    let (queue, jobs) = mpsc::channel(4);
    let (reply, answer) = oneshot::channel();
    queue.try_send(Job::Close).unwrap();
    queue.try_send(Job::Commit(put("a", 1), reply)).unwrap();
    writer::run(&Arc::new(Mutex::new(Box::new(Memory))), &shared, jobs);
    assert_eq!(answer.blocking_recv().unwrap().unwrap(), Revision(1));
    assert!(queue.is_closed());
}
