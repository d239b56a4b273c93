//! Tests of users and their roles.

use super::*;

#[tokio::test]
async fn users_hold_one_role() {
    let env = setup();
    let auth = &env.auth;
    let first = env.user("eve", "operator").await.unwrap();
    let second = env.user("eve", "operator").await.unwrap();
    let operator = Identity::new(Role::Operator, "eve").unwrap();
    assert!(!auth.is_denied(&operator, &serial(&first.certificate_pem)));
    let third = env.user("eve", "viewer").await.unwrap();
    for old in [&first, &second] {
        assert!(auth.is_denied(&operator, &serial(&old.certificate_pem)));
    }
    let viewer = Identity::new(Role::Viewer, "eve").unwrap();
    assert!(!auth.is_denied(&viewer, &serial(&third.certificate_pem)));
    auth.revoke_user("admin/root", "eve").await.unwrap();
    assert!(auth.is_denied(&viewer, &serial(&third.certificate_pem)));

    for role in ["agent", "coordinator", "root"] {
        assert!(env.user("eve", role).await.is_err());
    }
    assert!(env.user("E/e", "viewer").await.is_err());
    auth.create_user("admin/init", &user("root", "admin"))
        .await
        .unwrap();
    let own = env.user("root", "viewer").await.unwrap_err();
    assert_eq!(own.code, "refused-own-user");
    assert!(auth.revoke_user("admin/root", "root").await.is_err());
}

#[tokio::test]
async fn the_audit_log_shows_a_readable_expiry() {
    let env = setup();
    let made = env.user("eve", "viewer").await.unwrap();
    let ends = inspect_pem(&made.certificate_pem).unwrap()[0].not_after;
    let ends = quorate_system::clock::rfc3339(quorate_system::clock::to_unix(ends) * 1000);
    let line = &env.auth.store.audit(1).unwrap()[0].1;
    assert_eq!(line.detail, format!("viewer/eve until {ends}"));
    assert!(ends.starts_with("20") && ends.ends_with('Z'), "{ends}");
}
