//! The history, and what follows a failed setting.

use super::*;

const BROKEN: &str = "broken";

fn with_answers(values: Value, continue_draft: bool) -> DeployApplicationRequest {
    let answers = ConfigureApplicationRequest {
        settings: [("web".into(), values.to_string())].into(),
        continue_draft,
        ..Default::default()
    };
    DeployApplicationRequest {
        answers: Some(answers),
        ..Default::default()
    }
}

async fn after_a_failed_setting() -> Site {
    let site = Site::installed(0).await;
    let values = json!({"mode": BROKEN, "size": 2, "pin": "sesame-4711"});
    let status = site.deploy(with_answers(values, false)).await;
    assert!(status.failure.is_some() && status.draft_failed && status.has_draft);
    site
}

async fn warnings(site: &Site, request: DeployApplicationRequest) -> String {
    let request = DeployApplicationRequest {
        dry_run: true,
        ..request
    };
    let plan = site.app.deploy(WHO, request).await.unwrap();
    plan.warnings.join("\n")
}

#[tokio::test(start_paused = true)]
async fn the_history_outlasts_a_discard_and_shows_each_role_its_part() {
    let site = after_a_failed_setting().await;
    let discard = ConfigureApplicationRequest {
        discard: true,
        ..Default::default()
    };
    site.app.configure(WHO, discard).await.unwrap();
    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    let history = site.deploy(Default::default()).await.history;

    let outline = |it: &ApplicationChange| {
        let summary = quorate_text::history::summary(it);
        format!("{summary}: {} by {}", it.outcome, it.ordered_by)
    };
    assert_eq!(
        Vec::from_iter(history.iter().map(outline)),
        [
            format!("Update from 1.0.0 to 2.0.0: succeeded by {WHO}"),
            format!("Settings of 1.0.0: rolled-back by {WHO}"),
            format!("Installation of 1.0.0: succeeded by {WHO}"),
        ]
    );
    let failed = &history[1];
    assert!(0 < failed.started_unix_ms && failed.started_unix_ms < failed.finished_unix_ms);
    assert_eq!(
        quorate_text::history::details(failed, &Default::default()),
        [
            "mode of web: not set → \"broken\"",
            "pin of web: a secret, changed",
            "size of web: not set → 2",
        ]
    );
    let cause = &failed.failure.as_ref().unwrap().cause;
    let stored: Option<Value> = site
        .app
        .store
        .read(&Key::meta("application-history"))
        .unwrap();
    let stored = stored.unwrap().to_string();
    assert!(!cause.is_empty() && !stored.contains("sesame") && !stored.contains("hunter2"));

    let seen = site.app.show("viewer/eve").unwrap().history.remove(1);
    assert!(seen.settings.is_empty());
    assert_ne!(&seen.failure.unwrap().cause, cause);
}

#[tokio::test(start_paused = true)]
async fn a_new_change_starts_from_what_runs_and_says_what_it_leaves_out() {
    let site = after_a_failed_setting().await;
    assert!(
        !site.app.show(WHO).unwrap().forms[0]
            .settings
            .contains(BROKEN)
    );
    let unrelated = || with_answers(json!({"size": 3}), false);
    let said = warnings(&site, unrelated()).await;
    assert!(
        said.contains("mode of web") && !said.contains("size"),
        "{said}"
    );
    let status = site.deploy(unrelated()).await;
    assert_eq!((status.failure, status.has_draft), (None, false));
    let values = site.values();
    assert_eq!(
        [&values["mode"], &values["size"], &values["pin"]],
        [&Value::Null, &json!(3), &json!(SECRET)]
    );
    let size = &status.history[0].settings[0];
    assert_eq!((&*size.path, &*size.new_value), ("size", "3"));
}

#[tokio::test(start_paused = true)]
async fn a_new_file_leaves_out_a_failed_setting_too() {
    let site = after_a_failed_setting().await;
    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    assert_contains(&warnings(&site, Default::default()).await, "mode of web");
    let status = site.deploy(Default::default()).await;
    assert_eq!((status.failure, &*status.version), (None, "2.0.0"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_draft_can_be_tried_again_and_continued() {
    let site = after_a_failed_setting().await;
    let again = site.deploy(Default::default()).await;
    assert_eq!(again.history[0].settings, again.history[1].settings);
    assert!(again.draft_failed);
    let status = site
        .deploy(with_answers(json!({"mode": "good"}), true))
        .await;
    assert_eq!((status.failure, &site.values()["size"]), (None, &json!(2)));
}

#[tokio::test(start_paused = true)]
async fn a_failed_installation_and_a_failed_update_keep_their_answers() {
    let site = Site::staged().await;
    site.license(json!({"pin": SECRET, "mode": BROKEN}), 0)
        .await;
    let status = site.deploy(Default::default()).await;
    assert_eq!(
        (&*status.history[0].outcome, status.draft_failed),
        ("failed", false)
    );
    let status = site
        .deploy(with_answers(json!({"mode": "good"}), false))
        .await;
    assert_eq!(
        (status.failure, &site.values()["pin"]),
        (None, &json!(SECRET))
    );

    site.stage(file(1, "2.0.0-broken", "v1.33.4"))
        .await
        .unwrap();
    let status = site.deploy(with_answers(json!({"size": 2}), false)).await;
    assert!(status.failure.is_some() && !status.draft_failed);
    site.stage(file(1, "2.0.0", "v1.33.4")).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    assert_eq!(site.values()["size"], 2);
}

#[tokio::test(start_paused = true)]
async fn the_review_of_another_customers_expired_licence_names_both() {
    let site = Site::installed(0).await;
    let other = quorate_installer::Licence {
        application: "c".into(),
        customer: "Other".into(),
        expires_unix: 60,
        ..Default::default()
    };
    let text = other.sign(&testing::key(1));
    site.configure(json!({}), text).await.unwrap();
    let said = warnings(&site, Default::default()).await;
    assert!(
        said.contains("Other, not ACME") && said.contains("expired"),
        "{said}"
    );
    assert_eq!(
        site.deploy(Default::default()).await.history[0].notes,
        ["The licence for ACME (no end date) is replaced with one for Other (until 1970-01-01)."]
    );
}

#[tokio::test(start_paused = true)]
async fn the_history_keeps_no_password_of_an_unmarked_setting() {
    let site = Site::installed(0).await;
    let values = |password: &str| {
        let filler = "some more words\n".repeat(20);
        json!({
            "config": format!("[db]\npassword = {password}one\n{filler}"),
            "args": ["--password", format!("{password}two")],
            "env": [{"name": "SMTP_PASS", "value": format!("{password}three")}],
        })
    };
    for password in ["sesame", "swordfish"] {
        let status = site.deploy(with_answers(values(password), false)).await;
        assert_eq!(status.failure, None);
    }
    let mut failing = values("mellon");
    failing["mode"] = json!(BROKEN);
    let status = site.deploy(with_answers(failing, false)).await;
    assert!(status.failure.is_some());
    let history = format!("{:?}", status.history);
    for password in ["sesame", "swordfish", "mellon"] {
        assert!(!history.contains(password), "{history}");
    }
    assert_contains(&history, "SMTP_PASS");
    let mut secrets = site.app.secrets().unwrap();
    site.app.add_undeclared(&mut secrets).unwrap();
    assert_eq!(secrets.mask("mellontwo"), MASK);
}

#[tokio::test(start_paused = true)]
async fn a_bundle_masks_the_passwords_that_were_replaced_or_discarded() {
    let site = Site::installed(0).await;
    let values = |word: &str| json!({"db": {"pass": word}, "pin": format!("{word}pin")});
    for word in ["sesame", "swordfish"] {
        let status = site.deploy(with_answers(values(word), false)).await;
        assert_eq!(status.failure, None);
    }
    let mut failing = values("mellon");
    failing["mode"] = json!(BROKEN);
    let status = site.deploy(with_answers(failing, false)).await;
    assert!(status.failure.is_some());
    let discard = ConfigureApplicationRequest {
        discard: true,
        ..Default::default()
    };
    site.app.configure(WHO, discard).await.unwrap();

    let mut secrets = site.app.secrets().unwrap();
    site.app.add_undeclared(&mut secrets).unwrap();
    for former in ["sesame", "sesamepin", "mellon", "mellonpin"] {
        assert_eq!(secrets.mask(former), MASK, "{former}");
    }
    assert_eq!(secrets.mask(BROKEN), BROKEN);
}
