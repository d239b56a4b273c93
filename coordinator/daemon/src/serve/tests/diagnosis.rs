//! Tests that every view of a cluster shows the same diagnosis.

use super::console::Tab;
use super::metrics;
use crate::testing::*;
use quorate_proto::v1::*;
use quorate_state::ClusterRecord;
use quorate_store::Key;
use std::collections::BTreeSet;
use std::io::Read;

const FILE: &str =
    "{name: a, distribution: etcd, nodes: [{name: n1, address: 10.0.0.1, roles: [etcd]}]}";

/// A cluster that has formed, and whose only agent is away.
async fn with_lost_node() -> TestEnv {
    let env = TestEnv::new().await;
    env.node("n1").await;
    let mut record = ClusterRecord::new("id".into(), quorate_spec::resolve::valid(FILE));
    record.bootstrap_node = Some("n1".into());
    env.store().put(Key::cluster("a"), &record).await.unwrap();
    env
}

async fn summary_of_bundle(env: &TestEnv) -> String {
    let mut admin = env.as_admin().await;
    let mut chunks = response_of(admin.support_bundle(SupportBundleRequest::default()).await);
    let mut packed = Vec::new();
    while let Some(chunk) = chunks.message().await.unwrap() {
        packed.extend(chunk.data);
    }
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&packed[..]));
    let mut files = archive.entries().unwrap().map(Result::unwrap);
    let file = files.find(|it| it.path().unwrap().ends_with("summary.txt"));
    let mut text = String::new();
    file.unwrap().read_to_string(&mut text).unwrap();
    text
}

#[tokio::test]
async fn status_check_console_metrics_and_bundle_name_the_same_cause() {
    let env = with_lost_node().await;
    let failing = |lines: &[CheckLine]| {
        let failing = lines.iter().filter(|line| !line.holds());
        BTreeSet::from_iter(failing.map(|line| (line.key(), line.caused_by.clone())))
    };
    let expected = [("n1/Agent", ""), ("a/EtcdQuorum", "n1/Agent")];
    let expected = BTreeSet::from(expected.map(|(key, cause)| (key.to_owned(), cause.to_owned())));

    let status = env.status().await.clusters.remove(0);
    assert_eq!(failing(&status.conditions), expected);
    let checked = env.as_admin().await.check(CheckRequest::default()).await;
    let lines = response_of(checked).lines;
    assert_eq!(failing(&lines), expected);

    let scrape = metrics::get(&env, "/metrics").await;
    let is_cause = |line: &&str| line.starts_with("quorate_cluster_failing_conditions{");
    assert_eq!(
        Vec::from_iter(scrape.lines().filter(is_cause)),
        [r#"quorate_cluster_failing_conditions{cluster="a",check="Agent"} 1"#]
    );
    assert!(scrape.contains(r#"quorate_cluster_healthy{cluster="a"} 0"#));

    let tab = Tab::signed_in(&env, &env.admin).await;
    let page = tab.get("/clusters/a").await.1;
    assert_eq!(page.matches("data-check=").count(), 1, "{page}");
    assert!(page.contains(r#"data-check="Agent""#), "{page}");

    let summary = summary_of_bundle(&env).await;
    let [cause, consequence] = [0, 1].map(|at| &lines[at].problem().unwrap().what);
    assert!(summary.contains(&format!("1. n1: {cause}")), "{summary}");
    assert!(
        summary.contains(&format!("leads to a: {consequence}")),
        "{summary}"
    );
}
