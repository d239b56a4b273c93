//! Tests of the settings, and of the test that precedes them.

use super::servers::{Hook, Relay, SECRET_PATH};
use crate::notifications::mail;
use crate::notifications::settings::Settings;
use crate::testing::*;
use quorate_planner::notifications::{Attempt, Letter};
use quorate_proto::v1::{NotificationStatus, Problem, SetNotificationsRequest};
use serde_json::{Value, json};

fn request(fields: Value) -> SetNotificationsRequest {
    serde_json::from_value(fields).unwrap()
}

fn mail_to(server: &str, security: &str, to: &str) -> Value {
    json!({"mail_server": server, "mail_security": security, "mail_from": "q@example.com", "mail_to": to})
}

async fn set(env: &TestEnv, fields: Value) -> Result<NotificationStatus, Problem> {
    let answer = env
        .as_admin()
        .await
        .set_notifications(request(fields))
        .await;
    answer.map(|it| it.into_inner()).map_err(|it| problem(&it))
}

#[test]
fn bad_settings_are_refused_with_their_place_and_a_saved_password_stays_with_its_server() {
    let mut first = mail_to(
        "smtp.example.com",
        "starttls",
        "a@example.com, b@example.com",
    );
    (first["mail_user"], first["mail_password"]) = (json!("q"), json!("hunter2"));
    let saved = Settings::default().changed_by(&request(first)).unwrap();
    for (fields, place) in [
        (json!({"mail_server": "other.example.com"}), "mail password"),
        (
            json!({"mail_server": "smtp.example.com:2525"}),
            "mail password",
        ),
        (json!({"mail_user": "other"}), "mail password"),
        (
            json!({"mail_security": "none", "mail_password": "hunter2"}),
            "mail security",
        ),
        (json!({"mail_security": "ssl"}), "mail security"),
        (
            json!({"mail_server": "smtp://q:hunter2@smtp.example.com"}),
            "mail server",
        ),
        (json!({"mail_server": "smtp.example.com:0"}), "mail server"),
        (
            json!({"mail_from": "a@example.com\r\nBcc: b@example.com"}),
            "sender",
        ),
        (json!({"mail_to": "Ops <a@example.com>"}), "recipients"),
        (json!({"mail_to": ""}), "recipients"),
        (json!({"webhook": "ftp://example.com/hunter2"}), "webhook"),
        (json!({"heartbeat": "example.com/hunter2"}), "heartbeat"),
        (json!({"ca_pem": "hello"}), "CA"),
        (json!({"delay_seconds": 1}), "delay"),
    ] {
        let refusal = saved.changed_by(&request(fields.clone())).err().unwrap();
        assert_eq!(refusal.r#where, place, "{fields}");
        assert!(!refusal.to_string().contains("hunter2"), "{refusal}");
    }
    let same = json!({"mail_server": "smtp.example.com:587", "mail_to": "c@example.com"});
    let changed = saved.changed_by(&request(same)).unwrap();
    assert_eq!(changed.mail.unwrap().password, "hunter2");
    let off = saved.changed_by(&request(json!({"mail_server": ""})));
    assert!(off.unwrap() == Settings::default());
}

#[tokio::test]
async fn a_webhook_is_saved_only_after_a_test_and_its_path_is_never_shown() {
    let (env, hook) = (TestEnv::new().await, Hook::start().await);
    let mut seen = String::new();
    for (status, says) in [(302, "redirects are not followed"), (404, "404")] {
        hook.answer(status);
        let refusal = set(&env, json!({"webhook": hook.url})).await.unwrap_err();
        assert!(refusal.to_string().contains(says), "{refusal}");
        seen += &refusal.to_string();
    }
    assert_eq!(
        (hook.documents().len(), super::shown(&env).channels.len()),
        (2, 0)
    );

    hook.answer(200);
    let status = set(&env, json!({"webhook": hook.url})).await.unwrap();
    assert_eq!(
        format!("{}{SECRET_PATH}", status.channels[0].target),
        hook.url
    );
    let test = hook.documents().remove(2);
    assert!(
        test["test"] == true && test["text"].as_str().unwrap().contains("Console: https://"),
        "{test}"
    );
    assert_eq!(env.audited("set-notifications").await.len(), 1);
    seen += &format!("{status:?} {:?}", env.audit().await);
    assert!(!seen.contains("s3cr3t"), "{seen}");

    // A channel that does not change gets no test, so a broken one does not block the others.
    set(&env, json!({"delay_seconds": 60})).await.unwrap();
    assert_eq!(hook.documents().len(), 3);
}

#[tokio::test]
async fn a_server_without_starttls_gets_neither_the_password_nor_the_mail() {
    let (env, relay) = (TestEnv::new().await, Relay::start().await);
    let mut fields = mail_to(&relay.address, "starttls", "a@example.com");
    (fields["mail_user"], fields["mail_password"]) = (json!("q"), json!("hunter2"));
    let refusal = set(&env, fields).await.unwrap_err();
    assert!(
        refusal.what.contains("does not offer STARTTLS"),
        "{refusal}"
    );
    assert!(
        relay.lines().iter().all(|it| it.starts_with("EHLO")),
        "{:?}",
        relay.lines()
    );
}

#[tokio::test]
async fn a_recipient_that_is_gone_does_not_keep_the_mail_from_the_others() {
    let relay = Relay::start().await;
    let fields = mail_to(&relay.address, "none", "nobody@example.com,a@example.com");
    let settings = Settings::default().changed_by(&request(fields)).unwrap();
    let letter = Letter::test("https://n1");
    let sent = mail::send(&settings.mail.unwrap(), "", "n1", &letter).await;
    let Ok(Attempt::Partly(refusal)) = sent else {
        panic!("{sent:?}");
    };
    assert!(
        refusal.what.contains("nobody@example.com") && refusal.cause.contains("550"),
        "{refusal}"
    );
    assert!(relay.lines().contains(&"Console: https://n1".to_owned()));
}

#[tokio::test]
async fn a_full_mailbox_holds_up_nobody_and_a_mail_for_nobody_has_failed() {
    let relay = Relay::start().await;
    let letter = Letter::test("https://n1");
    let send = async |to: &str| {
        let fields = mail_to(&relay.address, "none", to);
        let settings = Settings::default().changed_by(&request(fields)).unwrap();
        mail::send(&settings.mail.unwrap(), "", "n1", &letter).await
    };
    let sent = send("full@example.com,a@example.com").await;
    assert!(matches!(sent, Ok(Attempt::Partly(_))), "{sent:?}");
    let refusal = send("full@example.com,nobody@example.com")
        .await
        .unwrap_err();
    assert!(refusal.what.contains("full@example.com"), "{refusal}");
    let lines = relay.lines();
    assert_eq!(lines.iter().filter(|it| *it == "DATA").count(), 1);
}
