//! Tests of record expiry and renewal limits.

use super::*;

#[tokio::test]
async fn expired_records_are_pruned() {
    let env = setup();
    env.node("n1", "m1").await.unwrap();
    env.node("n2", "m2").await.unwrap();
    env.auth.revoke_node("admin/root", "n1").await.unwrap();
    let count = || {
        let auth = &env.auth;
        (
            auth.certificates().unwrap().len(),
            auth.tokens().unwrap().len(),
            auth.nodes().unwrap().len(),
        )
    };
    let prune = async |after: Duration| {
        let now = clock::unix() + seconds(after);
        env.auth.prune(now, after).await.unwrap();
    };
    let day = Duration::from_secs(24 * 3600);
    let answers = || {
        let used = env.auth.tokens().unwrap().into_iter();
        let used = used.map(|token| token.used.unwrap());
        let mut found: Vec<_> = used
            .map(|used| (used.node_name, !used.certificate_pem.is_empty()))
            .collect();
        found.sort();
        found
    };
    prune(Duration::ZERO).await;
    assert_eq!(count(), (2, 2, 2));
    assert_eq!(answers(), [("n1".into(), true), ("n2".into(), true)]);
    prune(Duration::from_secs(11 * 60)).await;
    assert_eq!(answers(), [("n1".into(), false), ("n2".into(), false)]);
    prune(29 * day).await;
    assert_eq!(count(), (2, 2, 2));
    prune(32 * day).await;
    assert_eq!(count(), (0, 0, 1));
}

/// This includes a restart with a clock that is temporarily more than a year ahead.
#[tokio::test]
async fn revocations_survive_a_restart() {
    let env = setup();
    let open = || open(env.folder.path(), &env.store);
    let made = env.user("eve", "viewer").await.unwrap();
    env.auth.revoke_user("admin/root", "eve").await.unwrap();
    let viewer = Identity::new(Role::Viewer, "eve").unwrap();
    let serial = &serial(&made.certificate_pem);
    assert!(open().is_denied(&viewer, serial));
    let year: i64 = 400 * 24 * 3600;
    // The clock offset and the coordinator's uptime. Expired records are pruned at startup and every hour.
    for (ahead, ran, denied) in [
        (0, 0, true),
        (year, 0, true),
        (year, 3600, true),
        (-year, 0, true),
        (year, year, false),
    ] {
        let now = clock::unix() + ahead;
        let ran = Duration::from_secs(ran.unsigned_abs());
        open().prune(now, ran).await.unwrap();
        assert_eq!(open().is_denied(&viewer, serial), denied, "{ahead} {ran:?}");
    }
}

#[tokio::test]
async fn renewals_are_limited_per_day() {
    let env = setup();
    let id = env.node("n1", "m1").await.unwrap().response.node_id;
    for _ in 0..crate::auth::renew::RENEWALS_PER_DAY {
        env.renew(&id).await.unwrap();
    }
    assert_eq!(env.renew(&id).await.unwrap_err().code, "exhausted-renewals");
    let mut yesterday = env.auth.node(&id).unwrap().unwrap();
    yesterday.renewal_day -= 1;
    env.store.put(Key::node(&id), &yesterday).await.unwrap();
    env.renew(&id).await.unwrap();
}
