//! Tests of node enrollment: tokens, names, replacement and revocation.

use super::*;

#[tokio::test]
async fn a_lost_reply_is_repeated_and_a_replay_is_refused() {
    let env = setup();
    let token = env.token("").await;
    let asked = request(&token, "n1", "m1", &env.key);
    let first = env.enroll(&asked).await.unwrap().response;
    assert_eq!(env.enroll(&asked).await.unwrap().response, first);
    let info = &inspect_pem(&first.certificate_pem).unwrap()[0];
    assert_eq!(
        info.uris,
        [format!("spiffe://quorate/agent/{}", first.node_id)]
    );
    assert!(!info.is_ca && info.names.is_empty());

    let other = KeyRequest::generate().unwrap();
    let replay = env.enroll(&request(&token, "n1", "m1", &other)).await;
    assert_eq!(replay.err().as_deref(), Some("denied-token-used"));
    assert_eq!(env.audit("enroll-refused"), 1);
    assert_eq!(env.audit("enroll"), 1);
    assert_eq!(env.auth.nodes().unwrap().len(), 1);
    assert_eq!(env.auth.certificates().unwrap().len(), 1);
}

#[tokio::test]
async fn only_one_of_many_machines_can_use_a_token() {
    let env = setup();
    let token = env.token("").await;
    let mut tasks = tokio::task::JoinSet::new();
    for at in 0..20 {
        let auth = Arc::clone(&env.auth);
        let key = KeyRequest::generate().unwrap();
        let request = request(&token, &format!("n{at}"), &format!("m{at}"), &key);
        // Use different addresses, so that the rate limit does not apply.
        let peer = IpAddr::V4(Ipv4Addr::from(at));
        tasks.spawn(async move {
            let answer = auth.enroll(peer, &request, false, &|_, _| Ok(())).await;
            answer.err().map(|problem| problem.code)
        });
    }
    let refusals: Vec<String> = tasks.join_all().await.into_iter().flatten().collect();
    assert_eq!(refusals, ["denied-token-used"; 19]);
    assert_eq!(env.auth.nodes().unwrap().len(), 1);
}

#[tokio::test]
async fn guessing_locks_out_only_its_own_address() {
    let env = setup();
    let right = request(&env.token("").await, "n1", "m1", &env.key);
    let mut wrong = right.clone();
    wrong.token_secret = "x".repeat(43);
    for _ in 0..10 {
        assert_eq!(env.enroll(&wrong).await.err().unwrap(), "denied-token");
    }
    assert_eq!(env.enroll(&right).await.err().unwrap(), "exhausted-tries");
    let elsewhere = [10, 0, 0, 1].into();
    let enrolled = env.auth.enroll(elsewhere, &right, false, &|_, _| Ok(()));
    assert!(enrolled.await.is_ok());
}

#[tokio::test]
async fn a_reenrolled_machine_replaces_its_old_identity() {
    let env = setup();
    let first = env.node("n1", "m1").await.unwrap().response;
    let taken = env.node("n1", "m2").await;
    assert_eq!(taken.err().as_deref(), Some("denied-name-taken"));

    let old = agent_identity(&first.node_id).unwrap();
    let serial = serial(&first.certificate_pem);
    assert!(!env.auth.is_denied(&old, &serial));
    let second = env.node("n1", "m1").await.unwrap();
    assert_eq!(second.replaced.unwrap().id, first.node_id);
    assert_ne!(second.response.node_id, first.node_id);
    assert!(env.auth.is_denied(&old, &serial));
    assert!(env.auth.node(&first.node_id).unwrap().is_none());
    assert!(env.renew(&first.node_id).await.is_err());

    let unnamed = request(&env.token("n1").await, "", "m3", &env.key);
    let named = env.enroll(&unnamed).await.unwrap();
    assert_eq!(named.replaced.unwrap().id, second.response.node_id);
    let id: String = env.store.read(&Key::node_name("n1")).unwrap().unwrap();
    assert_eq!(id, named.response.node_id);
}

#[tokio::test]
async fn a_revoked_node_is_denied_until_it_enrolls_again() {
    let env = setup();
    let node = env.node("n1", "m1").await.unwrap().response;
    let renewed = env.renew(&node.node_id).await.unwrap();
    assert_eq!(env.auth.certificates().unwrap().len(), 2);

    let before = env.auth.mutual_config();
    let ended = env.auth.revoke_node("admin/root", "n1").await.unwrap();
    assert_eq!(ended.id, node.node_id);
    assert!(!Arc::ptr_eq(&before, &env.auth.mutual_config()));
    let identity = agent_identity(&node.node_id).unwrap();
    for pem in [&node.certificate_pem, &renewed.certificate_pem] {
        let serial = &serial(pem);
        let record: CertificateRecord = env.store.read(&Key::certificate(serial)).unwrap().unwrap();
        assert!(record.revoked_unix.is_some() && env.auth.is_denied(&identity, serial));
    }
    let missing = env.auth.revoke_node("admin/root", "n1").await.unwrap_err();
    assert_eq!(missing.code, "missing-node");
    // The name is free again, for any machine.
    env.node("n1", "m2").await.unwrap();
}

#[tokio::test]
async fn tokens_can_be_revoked_and_do_not_store_their_secret() {
    let env = setup();
    let token = env.token("").await;
    env.auth
        .revoke_token("admin/root", &token.id)
        .await
        .unwrap();
    let refused = env.enroll(&request(&token, "n1", "m1", &env.key)).await;
    assert_eq!(refused.err().as_deref(), Some("denied-token-revoked"));
    let kept = serde_json::to_string(&env.auth.tokens().unwrap()).unwrap();
    assert!(!kept.contains(token.secret.as_str()));
    let missing = env.auth.revoke_token("a", "nothing").await.unwrap_err();
    assert_eq!(missing.code, "missing-token");
    let long = Some(Duration::from_secs(8 * 24 * 3600));
    for (node, ttl) in [("", long), ("Not/A/Name", None)] {
        let made = env.create(only_for(node), ttl).await;
        assert!(made.is_err(), "{node:?} {ttl:?}");
    }
}

#[tokio::test]
async fn names_and_machines_are_checked() {
    let env = setup();
    for (name, machine) in [
        ("", "m1"),
        ("../x", "m1"),
        ("UPPER", "m1"),
        ("n1", ""),
        ("n1", "a b"),
    ] {
        let refused = env.node(name, machine).await.err().unwrap();
        assert!(refused.starts_with("invalid-"), "{name:?} {machine:?}");
    }
    let mut no_request = request(&env.token("").await, "n1", "m1", &env.key);
    no_request.csr_pem = "none".to_owned();
    let refused = env.enroll(&no_request).await;
    assert_eq!(refused.err().as_deref(), Some("invalid-request"));
}
