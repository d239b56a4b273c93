//! The rotation of the coordinator's CA, with agents that renew only when the test says so.

use crate::testing::*;
use quorate_access::auth::Files;
use quorate_pki::client_config;
use quorate_proto::v1::RotationIntent::{Complete, RollBack, Unspecified as Begin};
use quorate_proto::v1::*;

/// Returns the code of a refusal.
async fn rotate(
    env: &TestEnv,
    intent: RotationIntent,
    force: bool,
) -> Result<RotateCaResponse, String> {
    let request = RotateCaRequest {
        intent: intent.into(),
        force,
        dry_run: false,
    };
    let answer = env.as_admin().await.rotate_ca(request).await;
    answer
        .map(tonic::Response::into_inner)
        .map_err(|it| problem(&it).code)
}

async fn is_refused(env: &TestEnv, intent: RotationIntent, force: bool) -> bool {
    rotate(env, intent, force).await.err().as_deref() == Some("refused-ca-rotation")
}

#[tokio::test]
async fn a_completion_waits_for_every_agent_and_then_refuses_the_old_ca() {
    let mut env = TestEnv::new().await;
    let mut n1 = env.node("n1").await;
    let mut ann = env.user("ann", "viewer").await;
    let before = env.backup().await;
    let token = env.token("").await;
    let (restored, _) = TestEnv::restored(&before).await;
    let mut open = env.operator(&ann).await;
    let mut session = n1.session().await;

    let paused = rotate(&env, Begin, false).await.unwrap();
    assert!(matches!(session.next().await, Some(ToAgent::Goodbye(_))));
    let outside = paused.outside.join("\n");
    assert!(outside.contains("user create ann --role viewer") && outside.contains(&token.id));
    assert!(
        is_refused(&env, Complete, true).await,
        "the caller would be locked out"
    );
    let old_admin = env.admin.clone();
    env.admin = env.user("root", "admin").await;

    // An agent is pending until it has renewed its certificate.
    let _session = n1.session().await;
    until(|| async { env.listed("n1").await.connected }).await;
    let pending = rotate(&env, Begin, false).await.unwrap().pending;
    assert_eq!(pending[0].reason(), PendingReason::Unspecified);
    assert!(n1.welcome().await.renew);
    n1.renew().await.unwrap();
    assert!(
        is_refused(&env, Complete, false).await,
        "the response may be lost"
    );
    assert!(!n1.welcome().await.renew);
    let n2 = env.node("n2").await;
    let add = ChangeCoordinatorsRequest {
        add: vec!["n2".to_owned()],
        ..Default::default()
    };
    let added = env.as_admin().await.change_coordinators(add).await;
    assert!(problem(&added.unwrap_err()).what.contains("being rotated"));

    // Revocation covers the new CA, and a backup has it.
    let bob = env.user("bob", "viewer").await;
    env.revoke_user("bob").await;
    assert!(!env.accepts(client_config(&bob).unwrap()).await);
    let (during, _) = TestEnv::restored(&env.backup().await).await;
    assert!(during.accepts(client_config(&env.admin).unwrap()).await);

    list_nodes(&mut open).await.unwrap();
    rotate(&env, Complete, false).await.unwrap();
    let refused = list_nodes(&mut open).await.unwrap_err();
    assert_eq!(problem(&refused).code, "unauthenticated-revoked");
    ann.ca_bundle_pem = paused.ca_bundle_pem;
    assert!(!env.accepts(client_config(&ann).unwrap()).await);
    assert!(n1.welcome().await.renew && n2.welcome().await.renew);
    n1.renew().await.unwrap();
    assert!(!n1.material.ca_bundle_pem.contains(&old_admin.ca_bundle_pem));
    assert!(!n1.welcome().await.renew);
    env.node("n3").await.session().await;
    let (after, _) = TestEnv::restored(&env.backup().await).await;
    assert_eq!(after.daemon.parts.auth.ca_pem(), n1.material.ca_bundle_pem);
    assert!(restored.accepts(client_config(&old_admin).unwrap()).await);

    // A crash between the two files of the CA.
    let files = Files::new(&env.state());
    std::fs::write(files.ca_cert(), &old_admin.ca_bundle_pem).unwrap();
    let env = env.restart().await;
    assert_eq!(
        files.load_ca().unwrap().cert_pem(),
        n1.material.ca_bundle_pem
    );
    assert_eq!(env.audited("rotate-ca").await.len(), 2);
}

#[tokio::test]
async fn a_rollback_waits_for_an_agent_that_may_have_a_new_certificate() {
    let env = TestEnv::new().await;
    let mut n1 = env.node("n1").await;
    let _away = env.node("n2").await;
    rotate(&env, Begin, false).await.unwrap();
    let old = n1.material.clone();
    let ann = env.user("ann", "viewer").await;
    n1.renew().await.unwrap();
    n1.material = old;

    let back = rotate(&env, RollBack, false).await.unwrap();
    assert_eq!((back.pending.len(), back.outside.len()), (1, 1));
    assert!(n1.welcome().await.renew);
    assert!(is_refused(&env, RollBack, false).await && is_refused(&env, Complete, true).await);
    assert!(env.accepts(client_config(&ann).unwrap()).await);
    n1.renew().await.unwrap();
    assert!(!n1.welcome().await.renew);

    let ended = rotate(&env, RollBack, false).await.unwrap();
    assert_eq!(ended.stage(), CaRotationStage::Unspecified);
    assert_eq!(n1.material.ca_bundle_pem, env.admin.ca_bundle_pem);
    assert!(!env.accepts(client_config(&ann).unwrap()).await);
}
