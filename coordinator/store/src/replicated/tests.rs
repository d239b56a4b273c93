//! Tests the shared store and the election on a real etcd.

use super::*;
use crate::etcd::Scratch;
use crate::{Key, Kind, Prefix, Store, Transaction};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::time::{Duration, Instant};
use tokio::task::block_in_place;

fn wrapping(byte: u8) -> Cipher {
    Cipher::new(&[byte; 32]).unwrap()
}

struct TestEtcd(Scratch, tempfile::TempDir);

impl TestEtcd {
    /// With the records of a store that has moved there.
    async fn start(size: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let scratch = Scratch::start("etcd".as_ref(), folder.path(), size, &[]);
        let etcd = TestEtcd(scratch.unwrap(), folder);
        let leadership = etcd.campaign("first").await;
        let local = etcd.1.path().join("store");
        let store = Store::open(&local).unwrap();
        store.commit(set("seed", "a password")).await.unwrap();
        let move_with = |switched| {
            block_in_place(|| {
                store.move_to_etcd(&local, Arc::clone(&leadership), &wrapping(1), || switched)
            })
        };
        assert!(move_with(Err(Default::default())).is_err() && local.exists());
        assert!(move_with(Ok(())).is_ok() && !local.exists());
        leadership.resign().await;
        etcd
    }

    fn client(&self) -> Client {
        self.0.client("/quorate")
    }

    async fn campaign(&self, name: &str) -> Arc<Leadership> {
        Arc::new(Leadership::campaign(&self.client(), name, |_| {}).await)
    }

    /// A stopped member drops every packet, like a machine without power.
    fn signal(&self, member: usize, signal: Signal) {
        let pid = self.0.members[member].id().try_into().unwrap();
        kill(Pid::from_raw(pid), signal).unwrap();
    }
}

async fn lead(etcd: &TestEtcd, name: &str) -> (Arc<Leadership>, Store) {
    let leadership = etcd.campaign(name).await;
    let store = Store::replicated(Arc::clone(&leadership), &wrapping(1)).await;
    (leadership, store.unwrap())
}

fn all(store: &Store) -> Vec<(String, crate::Entry<String>)> {
    store.scan_entries(&Prefix::all(Kind::Node)).unwrap()
}

fn set(name: &str, value: &str) -> Transaction {
    Transaction::new().put(Key::node(name), value)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_finds_every_record_and_etcd_holds_nothing_else_or_in_clear() {
    let etcd = TestEtcd::start(1).await;
    let (leadership, store) = lead(&etcd, "a").await;
    let many = (0..1_200).fold(Transaction::new(), |all, it| {
        all.put(Key::node(&format!("n#{it}")), "a password")
    });
    let large = "x".repeat(4 << 20);
    for transaction in [
        many,
        set("large", &large),
        set("n#1", "changed").delete(Key::node("n#2")),
        set("n#2", "again").delete(Key::node("n#3")),
    ] {
        store.commit(transaction).await.unwrap();
    }
    leadership.resign().await;

    let (next, reopened) = lead(&etcd, "b").await;
    assert!(all(&reopened) == all(&store) && reopened.revision() == store.revision());
    let stored = next.client.list(RECORDS).await.unwrap();
    assert_eq!(stored.len(), all(&store).len() + large.len() / CHUNK_BYTES);
    assert!(
        stored
            .iter()
            .all(|it| !it.value.windows(8).any(|it| it == b"password"))
    );
    let foreign = Store::replicated(next, &wrapping(2)).await;
    assert!(foreign.is_err_and(|it| it.to_string().contains("another CA")));
}

#[tokio::test(flavor = "multi_thread")]
async fn both_cas_open_the_store_until_its_key_is_replaced() {
    let etcd = TestEtcd::start(1).await;
    let ((leadership, store), client) = (lead(&etcd, "a").await, etcd.client());
    let old = wrapping(1);
    let new = wrapping(2);
    let leaked = Keys::find(&client, &client.list(STORE).await.unwrap(), &old).unwrap();
    block_in_place(|| store.rewrap(Arc::clone(&leadership), &old, Some(&new))).unwrap();
    store.commit(set("between", "")).await.unwrap();
    assert!(read(&client, &old).await.is_ok() && read(&client, &new).await.is_ok());

    block_in_place(|| store.rewrap(Arc::clone(&leadership), &new, None)).unwrap();
    store.commit(set("after", "")).await.unwrap();
    assert!(read(&client, &old).await.is_err());
    let folder = client.key(RECORDS).len() + 1;
    for entry in client.list(RECORDS).await.unwrap() {
        assert!(leaked.decrypt(&entry.key[folder..], &entry.value).is_none());
    }
    assert!(all(&Store::replicated(leadership, &new).await.unwrap()) == all(&store));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_has_not_reached_the_head_never_appears() {
    let etcd = TestEtcd::start(1).await;
    let (leadership, store) = lead(&etcd, "a").await;
    let (mut backend, records) = Replicated::open(Arc::clone(&leadership), &wrapping(1))
        .await
        .unwrap();
    let next = Revision(records.revision.0 + 1);
    let half = backend.version("node/seed", None, next).unwrap();
    backend.transact(half, records.revision).await.unwrap();
    leadership.resign().await;

    // This commit uses the same revision.
    let (second, reopened) = lead(&etcd, "b").await;
    reopened.commit(set("other", "")).await.unwrap();
    second.resign().await;
    assert_eq!(all(&lead(&etcd, "c").await.1)[1], all(&store)[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_has_missed_its_own_end_changes_nothing() {
    let etcd = TestEtcd::start(1).await;
    let (former, store) = lead(&etcd, "a").await;
    // Its lease goes on, as it would in the mind of a paused machine.
    let client = etcd.client();
    let depose = delete(client.key("leader"), Vec::new());
    client.txn(Vec::new(), vec![depose]).await.unwrap();
    let (second, _) = lead(&etcd, "b").await;
    assert!(!former.ended.is_cancelled());
    assert!(matches!(
        store.commit(set("seed", "stale")).await,
        Err(StoreError::NotLeader(_))
    ));
    assert!(former.ended.is_cancelled());
    second.resign().await;
    assert_eq!(all(&lead(&etcd, "c").await.1)[0].1.value, "a password");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_outlives_each_member_and_a_standby_follows_its_death() {
    let etcd = TestEtcd::start(3).await;
    let (leadership, store) = lead(&etcd, "a").await;
    for member in 0..3 {
        etcd.signal(member, Signal::SIGSTOP);
        store.commit(set("n", &member.to_string())).await.unwrap();
        etcd.signal(member, Signal::SIGCONT);
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    assert!(leadership.is_held().await.unwrap());

    etcd.signal(0, Signal::SIGSTOP);
    leadership.ended.cancel();
    let died = Instant::now();
    let (_, reopened) = lead(&etcd, "b").await;
    println!("a standby led after {:.1?}", died.elapsed());
    assert!(all(&reopened) == all(&store) && died.elapsed() < Duration::from_secs(15));
}
