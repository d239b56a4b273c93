//! Tests of authentication and authorization.

use crate::testing::*;
use quorate_pki::client_config;
use quorate_proto::v1::*;
use tonic::Code;

#[tokio::test]
async fn a_denied_call_names_the_method_the_user_and_the_needed_role() {
    let env = TestEnv::new().await;
    let mut viewer = env.operator(&env.user("eve", "viewer").await).await;
    list_nodes(&mut viewer).await.unwrap();
    let refused = viewer.create_token(CreateTokenRequest::default()).await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let shown = problem(&refused);
    assert_eq!(shown.code, "denied-role");
    assert_eq!(shown.r#where, "CreateToken");
    assert!(shown.what.contains("viewer/eve"));
    assert!(shown.what.ends_with("needs the role admin or operator"));
}

#[tokio::test]
async fn a_revoked_user_is_rejected_immediately_and_after_a_restart() {
    let env = TestEnv::new().await;
    let eve = env.user("eve", "viewer").await;
    let mut open = env.operator(&eve).await;
    list_nodes(&mut open).await.unwrap();
    env.revoke_user("eve").await;
    let refused = list_nodes(&mut open).await.unwrap_err();
    assert_eq!(
        (refused.code(), problem(&refused).code.as_str()),
        (Code::Unauthenticated, "unauthenticated-revoked")
    );
    assert!(!env.accepts(client_config(&eve).unwrap()).await);
    let env = env.restart().await;
    assert!(!env.accepts(client_config(&eve).unwrap()).await);
    assert!(env.accepts(client_config(&env.admin).unwrap()).await);
}

#[tokio::test]
async fn a_denied_enrollment_gives_the_reason_and_is_audited() {
    let env = TestEnv::new().await;
    let token = env.token("n1").await;
    env.enroll_as(&token, "n1").await.unwrap();
    let refused = env.enroll_as(&token, "n1").await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert_eq!(problem(&refused).code, "denied-token-used");
    let audit = env.audit().await;
    let newest: Vec<_> = audit.iter().map(|entry| entry.what.as_str()).collect();
    assert_eq!(
        newest,
        ["enroll-refused", "enroll", "create-token", "create-user"]
    );
    assert!(!format!("{audit:?}").contains(token.secret.as_str()));
}
