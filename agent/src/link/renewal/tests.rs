//! Tests when the certificate is renewed, and that the new one is used and stored.

use super::*;
use crate::testing::fake_coordinator::{Answers, Coordinator, identity_for, soon};
use crate::testing::fixtures::ca;
use crate::testing::temp_root::temp_paths;

#[test]
fn renewal_is_due_after_two_thirds_of_the_lifetime() {
    let hour = Duration::from_secs(3600);
    let identity = identity_for(&ca(), "n1", &["a:1"], 3 * hour);
    let at = |after: Duration| step(&identity, 0.5, identity.not_before + after, None);
    assert_eq!(at(Duration::ZERO), Step::Wait(LONGEST_WAIT));
    // The certificate may be backdated, so compute the due time from its validity period.
    let due = quorate_pki::renew_at(identity.not_before, identity.not_after, 0.5);
    let due = due.duration_since(identity.not_before).expect("later");
    assert_eq!(
        at(due - Duration::from_secs(5)),
        Step::Wait(Duration::from_secs(5))
    );
    assert_eq!(at(due), Step::Renew);
    assert_eq!(at(100 * hour), Step::Renew);
    let ahead = |since| step(&identity, 0.5, identity.not_after, Some(since));
    assert_eq!(ahead(Duration::ZERO), Step::Wait(RETRY));
    assert_eq!(ahead(LONGEST_WAIT), Step::Renew);
}

#[tokio::test]
async fn renewal_uses_a_new_key_and_triggers_a_reconnect() {
    let (_folder, paths) = temp_paths();
    let coordinator = Coordinator::start(Answers::default()).await;
    // The certificate is backdated, so two thirds of this short lifetime have already passed.
    let lifetime = Duration::from_secs(30);
    let old = identity_for(&coordinator.ca, "n1", &[&coordinator.endpoint], lifetime);
    old.save(&paths).expect("saved");
    let material = Arc::new(ArcSwap::from_pointee(old.material.clone()));
    let (redial, mut redialled) = watch::channel(());
    let (announce, announced) = watch::channel(Welcome::default());
    let renewal = Renewal {
        paths: paths.clone(),
        identity: old.clone(),
        material: material.clone(),
        redial,
        announced,
    };
    let stop = CancellationToken::new();
    let running = tokio::spawn(renewal.run(stop.clone()));
    soon("the renewal", redialled.changed())
        .await
        .expect("renewed");
    assert_eq!(coordinator.received.lock().expect("lock").renewals, 1);
    let stored = AgentIdentity::load(&paths)
        .expect("readable")
        .expect("there");
    assert_ne!(*stored.material.key_pem, *old.material.key_pem);
    assert!(stored.not_after > old.not_after);
    assert_eq!(
        material.load_full().cert_chain_pem,
        stored.material.cert_chain_pem
    );
    // Announced endpoints are stored with the new certificate.
    announce.send_modify(|it| it.endpoints = vec!["other:7443".to_owned()]);
    let kept = async {
        loop {
            let now = AgentIdentity::load(&paths).ok().flatten();
            if let Some(now) = now.filter(|now| now.endpoints.len() == 2) {
                return now;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let kept = soon("the endpoints", kept).await;
    assert_eq!(
        kept.endpoints,
        ["other:7443".to_owned(), coordinator.endpoint.clone()]
    );
    assert_eq!(kept.material.cert_chain_pem, stored.material.cert_chain_pem);
    // The coordinator can ask for a renewal that is not due.
    announce.send_modify(|it| it.renew = true);
    soon("the requested renewal", redialled.changed())
        .await
        .expect("renewed");
    assert_eq!(coordinator.received.lock().expect("lock").renewals, 2);
    stop.cancel();
    soon("the end", running).await.expect("no panic");
}
