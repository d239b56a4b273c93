//! What each role reads after a pod has printed a secret setting. The model's agent masks nothing, as an older one may not.

use super::*;
use crate::application::change::Change;
use crate::application::record::change_key;
use quorate_planner::application::Outcome;
use quorate_state::OperationRecord;
use tokio_stream::StreamExt;

/// Two parts of [`World::LAST_LINE`], which the model's crashing pod prints.
const START_OF_LOG: &str = "Error: unkn";
const PIN: &str = "own fl";

async fn with_a_crashing_update() -> Site {
    let site = Site::installed(0).await;
    site.set(json!({"pin": PIN})).await;
    site.deploy(Default::default()).await;
    let crashing = file(1, "2.0.0-broken", "v1.33.4");
    site.stage(crashing).await.unwrap();
    assert_eq!(site.refusals(Default::default()).await, "");
    site
}

/// Every answer about the application, its cluster and its operations.
async fn read_by(site: &Site, who: &str) -> String {
    let engine = &site.app.engine;
    let listed = engine.list_operations(who, Default::default()).await;
    let operations = listed.unwrap().operations;
    let mut answers = vec![
        json!(site.app.show(who).unwrap()),
        json!(engine.status(who, Default::default()).await.unwrap()),
        json!(operations),
    ];
    for operation in operations {
        answers.push(json!(site.app.show_operation(who, &operation.id).unwrap()));
        answers.push(json!(events(site, who, operation.id).await));
    }
    json!(answers).to_string()
}

async fn events(site: &Site, who: &str, id: String) -> Vec<OperationEvent> {
    let request = WatchOperationRequest { id };
    let watched = site.app.engine.watch_operation(who, request).await;
    watched.unwrap().map(Result::unwrap).collect().await
}

async fn assert_only_an_admin_reads_the_log(site: &Site) {
    for who in ["viewer/eve", "operator/bob", WHO] {
        let read = read_by(site, who).await;
        assert!(!read.contains(PIN), "{who}: {read}");
        assert_eq!(read.contains(START_OF_LOG), who == WHO, "{read}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_role_reads_a_secret_and_only_an_admin_reads_the_log() {
    let site = with_a_crashing_update().await;
    let mut watched = Vec::new();
    while site.app.show(WHO).unwrap().busy {
        if let Some(id) = cluster_record(&site.app.engine).operation {
            watched.extend(events(&site, "viewer/eve", id).await);
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let watched = json!(watched).to_string();
    assert_contains(&watched, "keeps crashing");
    assert!(!watched.contains(START_OF_LOG), "{watched}");
    assert_only_an_admin_reads_the_log(&site).await;
}

#[tokio::test(start_paused = true)]
async fn the_records_of_an_earlier_release_show_no_more() {
    let site = with_a_crashing_update().await;
    site.ended().await;
    let store = &site.app.store;
    let mut change: Change = store.read(&change_key()).unwrap().unwrap();
    let unmasked = change.failure.unwrap().because(World::LAST_LINE);
    change.failure = Some(unmasked.clone());
    store.put(change_key(), &change).await.unwrap();

    let mut ended = change.progress.ended.iter();
    let failed = ended.find(|step| step.outcome == Outcome::Failed).unwrap();
    let failed = failed.operation.as_ref().unwrap();
    let key = Key::operation(failed);
    let mut operation: OperationRecord = store.read(&key).unwrap().unwrap();
    operation.failures[0].last_error = unmasked.to_string();
    operation.problem.as_mut().unwrap().cause = format!("n1: {unmasked}");
    store.put(key, &operation).await.unwrap();

    let key = Key::history(failed);
    let history: Value = store.read(&key).unwrap().unwrap();
    let history = history.to_string().replace(MASK, PIN);
    let history: Value = serde_json::from_str(&history).unwrap();
    store.put(key, &history).await.unwrap();
    assert_only_an_admin_reads_the_log(&site).await;
}

#[tokio::test(start_paused = true)]
async fn a_report_shows_neither_a_secret_nor_a_log() {
    let site = Site::installed(0).await;
    site.set(json!({"pin": "x4711"})).await;
    site.deploy(Default::default()).await;
    for (code, hidden) in [(Code::PodCannotStart, "x4711"), (Code::CrashLoop, "mysql")] {
        let finding = |name: &str| Finding {
            name: name.into(),
            severity: Severity::Fatal.into(),
            problem: Some(
                Problem::new(code, "it is down")
                    .because("mysql -px4711")
                    .next("use kubectl"),
            ),
            ..Default::default()
        };
        edit_node(&site.world, "n1", |node| {
            node.addons = vec![finding("web")];
            node.components.0 = vec![finding(CheckName::Addons.as_ref())];
        });
        sleep_secs(30).await;
        let read = read_by(&site, "viewer/eve").await;
        assert_contains(&read, "it is down");
        assert!(!read.contains(hidden), "{read}");
        assert!(!read.contains("use kubectl"), "{read}");
    }
}
