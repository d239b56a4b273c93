//! Tests of restoring a coordinator on another machine while the old one still runs.

use crate::testing::*;
use quorate_pki::KeyRequest;
use quorate_planner::model::StepKind;
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use quorate_proto::v1::*;
use quorate_setup::backup::{self, RestoreOptions, restore};
use quorate_state::records::{ClusterRecord, OperationRecord, OrderRecord};
use quorate_store::{Key, Kind, Prefix, Transaction};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The number of concurrent writers.
const CALLERS: usize = 4;

/// The hello of an agent that has received this welcome.
fn hello(node: &TestNode, heard: &Welcome, epoch_only: bool) -> Hello {
    Hello {
        node_id: node.id.clone(),
        highest_epoch: heard.epoch,
        epoch_proof: heard.epoch_proof.clone(),
        epoch_only,
        ..Hello::default()
    }
}

#[tokio::test]
async fn a_backup_under_load_contains_all_acknowledged_commits() {
    let env = Arc::new(TestEnv::new().await);
    let stop = Arc::new(AtomicBool::new(false));
    let callers: Vec<_> = (0..CALLERS)
        .map(|number| {
            let env = Arc::clone(&env);
            let stop = Arc::clone(&stop);
            tokio::spawn(async move {
                let mut made = BTreeSet::new();
                while !stop.load(Ordering::Relaxed) {
                    made.insert(env.token(&format!("n{number}")).await.id);
                }
                made
            })
        })
        .collect();
    let tokens = || env.daemon.parts.auth.tokens().unwrap();
    until(|| async { tokens().len() > 10 }).await;
    let before: BTreeSet<String> = tokens().into_iter().map(|token| token.id).collect();
    let file = env.backup().await;
    stop.store(true, Ordering::Relaxed);
    let mut all = BTreeSet::new();
    for caller in callers {
        all.extend(caller.await.unwrap());
    }
    let (new, report) = TestEnv::restored(&file).await;
    let there = new.daemon.parts.auth.tokens().unwrap();
    assert_eq!(report.invalidated.tokens, there.len());
    assert!(there.iter().all(|token| token.revoked_unix.is_some()));
    let there: BTreeSet<String> = there.into_iter().map(|token| token.id).collect();
    assert!(
        there.is_superset(&before),
        "an acknowledged token is missing"
    );
    assert!(there.is_subset(&all), "the backup has an unknown token");
    // Both audit logs record the backup.
    for one in [&*env, &new] {
        let audit = one.store().audit(usize::MAX).unwrap();
        assert!(audit.iter().any(|(_, line)| line.what == "backup"));
    }
}

#[tokio::test]
async fn a_restored_coordinator_supersedes_the_old_one() {
    let old = TestEnv::new().await;
    let one = old.node("n1").await;
    let two = old.node("n2").await;
    let file = old.backup().await;
    let mut still_there = two.session().await;
    let (new, report) = TestEnv::restored(&file).await;
    assert_eq!(report.init.pin, old.daemon.parts.auth.pin());

    // The new coordinator accepts the existing certificate.
    let heard = new.node_with(&one.id, &one.material).welcome().await;
    assert_eq!(heard.epoch, new.daemon.parts.epoch.current());
    assert!(heard.epoch > old.daemon.parts.epoch.current());
    until(|| async { new.listed("n1").await.host.is_none() }).await;

    // The hello tells the old coordinator that it is superseded.
    let mut session = one.send_hello(hello(&one, &heard, true)).await;
    assert!(matches!(session.next().await, Some(ToAgent::Goodbye(_))));
    still_there.assert_dismissed().await;
    let mut session = two.open(&two.id).await;
    assert!(matches!(session.next().await, Some(ToAgent::Goodbye(_))));

    let mut admin = old.as_admin().await;
    let refused = admin.create_token(CreateTokenRequest::default()).await;
    assert_eq!(code_of(refused), "refused-superseded");
    let csr_pem = KeyRequest::generate().unwrap().csr_pem;
    let renew = RenewRequest { csr_pem };
    let refused = two.client().await.unwrap().renew(renew).await;
    assert_eq!(code_of(refused), "refused-superseded");
    let health = super::metrics::get(&old, "/healthz").await;
    assert!(health.starts_with("HTTP/1.1 503 "), "{health}");
    let notices = old.status().await.notices;
    assert!(
        notices.iter().any(|it| it.starts_with("SUPERSEDED")),
        "{notices:?}"
    );

    // It stays superseded after a restart, and can still be backed up.
    let old = old.restart().await;
    assert!(old.daemon.parts.epoch.current() < heard.epoch);
    let mut admin = old.as_admin().await;
    let refused = admin.create_token(CreateTokenRequest::default()).await;
    assert_eq!(code_of(refused), "refused-superseded");
    assert!(backup::check(&old.backup().await).is_ok());
    // The new coordinator is not affected.
    let theirs = new.node_with(&two.id, &two.material).welcome().await;
    assert_eq!(theirs.epoch, heard.epoch);
    new.token("n9").await;
}

#[tokio::test]
async fn an_epoch_without_proof_is_noticed_and_does_not_supersede() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let heard = node.welcome().await;
    assert!(env.store().notices().is_empty());
    let forged = Welcome {
        epoch: u64::MAX,
        ..heard
    };
    let mut session = node.send_hello(hello(&node, &forged, false)).await;
    assert!(matches!(session.next().await, Some(ToAgent::Welcome(_))));
    let notices = env.store().notices();
    assert_eq!(notices.len(), 1, "{notices:?}");
    assert!(notices[0].contains("newer coordinator"), "{notices:?}");
    env.token("n2").await;
}

#[tokio::test]
async fn a_superseded_coordinator_can_be_restored() {
    let old = TestEnv::new().await;
    let node = old.node("n1").await;
    let (new, _) = TestEnv::restored(&old.backup().await).await;
    let heard = new.node_with(&node.id, &node.material).welcome().await;
    node.send_hello(hello(&node, &heard, true))
        .await
        .next()
        .await;
    new.daemon.stop().await;
    let (again, _) = TestEnv::restored(&old.backup().await).await;
    assert!(again.daemon.parts.epoch.newer().is_none());
    let last = again.node_with(&node.id, &node.material).welcome().await;
    assert!(last.epoch >> EPOCH_RESTORE_SHIFT >= heard.epoch >> EPOCH_RESTORE_SHIFT);
    again.token("n2").await;
}

/// The record of a cluster "db".
fn cluster() -> serde_json::Value {
    let file = include_str!("../../../../../packaging/examples/etcd.yaml");
    let spec = quorate_spec::resolve::resolve(file, &Default::default(), &|_| None).unwrap();
    serde_json::json!({
        "id": "c1", "name": "db", "revision": 3, "spec": spec,
        "founder": "n1", "dirty": [], "operation": null,
    })
}

/// The cluster was started, and its third machine joined, after the backup.
#[tokio::test]
async fn a_restore_raises_revisions_and_discards_work_in_progress() {
    let old = TestEnv::new().await;
    let mut record = cluster();
    record["dirty"] = serde_json::json!(["n3"]);
    record["operation"] = serde_json::json!("o1");
    record["shutdown"] = serde_json::json!({"wanted": "Stopped", "since": 5});
    let operation = serde_json::json!({
        "id": "o1", "cluster": "db", "kind": "cluster-stop", "state": "running",
        "ordered_by": "admin/root", "started_ms": 5, "finished_ms": 0, "problem": null,
        "troubles": [], "rejected_calls": 0, "membership_held_ms": 0,
    });
    let order = OrderRecord {
        order: Order::default(),
        step: StepKind::StopNode,
        on: "n1".into(),
        subject: "n1".into(),
        sent_ms: 5,
    };
    let put = Transaction::new()
        .put(Key::cluster("db"), &record)
        .put(Key::operation("o1"), &operation)
        .put(Key::order("db", "1"), &order);
    old.store().commit(put).await.unwrap();
    let (new, report) = TestEnv::restored(&old.backup().await).await;
    assert_eq!(report.invalidated.clusters, ["db"]);
    let store = new.store();
    let cluster: ClusterRecord = store.read(&Key::cluster("db")).unwrap().unwrap();
    assert_eq!(cluster.bootstrap_node.as_deref(), Some("n1"));
    assert!(cluster.active.shutdown().is_none() && cluster.dirty.is_empty());
    assert_eq!(cluster.operation, None);
    assert!(cluster.revision > 3 + 100_000);
    let operation: OperationRecord = store.read(&Key::operation("o1")).unwrap().unwrap();
    assert_eq!(operation.state.as_str(), "failed");
    assert!(store.revisions(&Prefix::all(Kind::Order)).is_empty());
}

#[tokio::test]
async fn a_failed_restore_changes_nothing() {
    let old = TestEnv::new().await;
    let file = old.backup().await;
    let bytes = std::fs::read(&file).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let state = folder.path().join("state");
    let etc = folder.path().join("etc");
    let path = folder.path().join("wrong");
    let restoring = async |file: &Path, advertise: &str| {
        let options = RestoreOptions {
            backup: backup::check(file)?,
            state_dir: &state,
            config_dir: &etc,
            advertise: &[advertise.to_owned()],
            force: true,
        };
        restore(options).await
    };
    let refusal =
        async |file: &Path, advertise: &str| restoring(file, advertise).await.unwrap_err().code;
    for (content, advertise, expected) in [
        (&bytes[..bytes.len() / 2], "a:1", "backup-damaged"),
        (
            b"quorate backup 9: holds private keys, keep it as safe as those\n",
            "a:1",
            "backup-version",
        ),
        (b"", "a:1", "backup-unreadable"),
        (bytes.as_slice(), "a", "endpoint-malformed"),
    ] {
        std::fs::write(&path, content).unwrap();
        assert_eq!(refusal(&path, advertise).await, expected);
        assert!(!state.exists() && !etc.exists(), "{expected}");
    }
    assert!(restoring(&file, "a:1").await.unwrap().moved.is_empty());
    let key = |folder: &Path| std::fs::read(folder.join("ca/ca.key")).unwrap();
    let before = key(&state);
    // A running coordinator holds the store's lock.
    let store = quorate_store::Store::open(&state.join("store")).unwrap();
    assert_eq!(refusal(&file, "a:1").await, "store-locked");
    store.close().await;
    drop(store);
    let moved = restoring(&file, "b:1").await.unwrap().moved;
    let aside = moved[0].parent().unwrap();
    assert_eq!(key(aside), before);
    assert!(moved.iter().any(|path| path.ends_with("store")));
}

#[tokio::test]
async fn the_state_of_a_later_release_is_neither_served_nor_restored() {
    let env = TestEnv::new().await;
    let later = serde_json::json!({"number": u32::MAX, "release": "99.0.0"});
    let store = &env.daemon.parts.store;
    store.put(Key::meta("version"), &later).await.unwrap();
    let (file, state) = (env.backup().await, env.state());
    let config = env.daemon.parts.coordinators.config.clone();
    env.daemon.stop().await;
    let started = crate::serve::Daemon::start(&config, None).await;
    assert_eq!(started.err().unwrap().code, "store-too-new");

    let options = RestoreOptions {
        backup: backup::check(&file).unwrap(),
        state_dir: &state,
        config_dir: &state.join("etc"),
        advertise: &[],
        force: true,
    };
    assert_eq!(restore(options).await.unwrap_err().code, "store-too-new");
    assert!(state.join("store").exists());
}
