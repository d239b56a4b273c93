//! The passwords that quorate generates.

use super::*;
use quorate_installer::inputs::Inputs;

/// The vendor's usual file, whose chart has a default password that is to be generated.
fn generating(version: &str) -> Vec<u8> {
    let plain = edited(1, version, "v1.33.4", |chart| {
        chart.values.push("door: public".into());
    });
    let mut release = quorate_installer::verify(&plain[..]).unwrap().release;
    generated_door().ship(release.charts.remove(0), &mut release);
    testing::file(1, release, &[b"helm", version.as_bytes(), b"deb"])
}

/// The vendor's usual file, and a further chart that has such a password.
fn adding_a_database(version: &str) -> Vec<u8> {
    let plain = file(1, version, "v1.33.4");
    let mut release = quorate_installer::verify(&plain[..]).unwrap().release;
    let database = ApplicationChart {
        name: "db".into(),
        chart: Some(charts::testing::chart(&[], "door: public")),
        ..Default::default()
    };
    generated_door().ship(database, &mut release);
    testing::file(1, release, &[b"helm", version.as_bytes(), b"deb"])
}

fn generated_door() -> Inputs {
    Inputs {
        described: vec![FormField {
            path: "door".into(),
            secret: true,
            generate: true,
            ..Default::default()
        }],
        ..Default::default()
    }
}

async fn discard(site: &Site) {
    let request = ConfigureApplicationRequest {
        discard: true,
        ..Default::default()
    };
    site.app.configure(WHO, request).await.unwrap();
}

async fn shown(site: &Site) -> Vec<String> {
    let answer = site.app.passwords(WHO, Default::default()).await.unwrap();
    answer.passwords.into_iter().map(|it| it.password).collect()
}

#[tokio::test(start_paused = true)]
async fn a_password_is_generated_once_and_outlasts_a_retry_and_an_update() {
    let site = Site::staged().await;
    site.stage(generating("1.0.1")).await.unwrap();
    site.license(json!({"pin": SECRET, "mode": "broken"}), 0)
        .await;
    assert!(site.deploy(Default::default()).await.failure.is_some());
    let password = shown(&site).await.remove(0);
    assert_eq!(site.values()["door"], password);

    discard(&site).await;
    site.set(json!({"mode": "good"})).await;
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    site.stage(generating("2.0.0")).await.unwrap();
    let status = site.deploy(Default::default()).await;
    assert_eq!(
        (&*status.version, &site.values()["door"]),
        ("2.0.0", &json!(password))
    );
    assert!(site.chart().secrets.contains(&password));
    let audit = site.app.store.audit(99);
    let told = format!("{status:?} {} {audit:?}", site.export().await);
    assert!(!told.contains(&password) && told.contains("show-application-passwords"));

    let removal = site.configure(json!({"door": null}), String::new()).await;
    assert_contains(&removal.unwrap()[0].message, "must keep a value");
    site.set(json!({"door": "my-own"})).await;
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    assert!(shown(&site).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_customers_own_password_is_used_and_never_shown() {
    let site = Site::staged().await;
    site.stage(generating("1.0.1")).await.unwrap();
    site.license(json!({"pin": SECRET, "door": "my-own"}), 0)
        .await;
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    assert_eq!(site.values()["door"], "my-own");
    assert!(shown(&site).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_installed_chart_keeps_its_default_and_the_review_says_so() {
    let site = Site::installed(0).await;
    site.stage(generating("2.0.0")).await.unwrap();
    let plan = site.app.deploy(WHO, Default::default()).await.unwrap();
    assert_contains(&plan.warnings.join("\n"), "door is not generated");
    assert_eq!(site.ended().await.version, "2.0.0");
    assert_eq!(site.values()["door"], "public");
}

#[tokio::test(start_paused = true)]
async fn the_customers_own_password_outlasts_a_failed_update_and_a_discard() {
    let site = Site::installed(0).await;
    site.stage(adding_a_database("2.0.0-broken")).await.unwrap();
    let typed = ConfigureApplicationRequest {
        settings: [("db".into(), json!({"door": "my-own"}).to_string())].into(),
        ..Default::default()
    };
    site.app.configure(WHO, typed).await.unwrap();
    assert!(site.deploy(Default::default()).await.failure.is_some());
    discard(&site).await;

    site.stage(adding_a_database("2.0.0")).await.unwrap();
    assert_eq!(site.refusals(Default::default()).await, "");
    let drafted = site.app.load().unwrap().drafted().unwrap();
    assert_eq!(drafted.settings_of("db")["door"], "my-own");
    assert!(drafted.generated_passwords().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_discard_takes_back_a_password_that_has_never_been_ready() {
    let site = Site::installed(0).await;
    site.stage(generating("2.0.0")).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    site.set(json!({"door": "my-own", "mode": "broken"})).await;
    assert_eq!(site.refusals(Default::default()).await, "");
    until("the password is applied", || {
        site.values()["door"] == "my-own"
    })
    .await;
    // The change ends without a rollback.
    site.app.engine.stop();
    let mut state = site.app.load().unwrap();
    state.change = Default::default();
    site.app
        .save(&state, quorate_store::Transaction::new())
        .await
        .unwrap();
    let site = Site::start(site.world, site.app.store.clone(), site.folder);
    reconnect(&site.world, &THREE).await;
    sleep_secs(900).await;
    let state = site.app.load().unwrap();
    assert!(state.applied != state.installed);

    discard(&site).await;
    let problems = site.configure(json!({"size": 2}), String::new()).await;
    assert_eq!(problems.unwrap(), []);
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    assert_eq!(site.values()["door"], "public");
}
