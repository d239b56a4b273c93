//! `quorate logs` and `quorate operation show`.

use super::harness::Harness;
use quorate_proto::v1::Problem;

#[tokio::test]
async fn logs_are_printed_with_times_and_without_control_characters() {
    let harness = Harness::new().await;
    let ran = harness.run("logs cp1").await;
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(ran.out, "2026-11-21T01:43:00Z first\\u{1b}[2J\n");
    assert_eq!(harness.fake.calls(), ["logs cp1 Agent 200"]);
}

#[tokio::test]
async fn a_followed_log_resumes_at_its_cursor() {
    let harness = Harness::new().await;
    let ran = harness.run("logs cp1 kube-apiserver -f --tail 5").await;
    let texts: Vec<_> = ran.out.lines().map(|line| &line[21..]).collect();
    assert_eq!(texts, ["first\\u{1b}[2J", "after c1"], "{ran:?}");
    assert_eq!(ran.err, "lost the coordinator; trying again\n");
}

#[tokio::test]
async fn an_older_coordinator_is_named_as_the_reason() {
    let harness = Harness::new().await;
    *harness.fake.refuses.lock().unwrap() = Some(Problem::new("denied-method", "not known"));
    for line in ["logs cp1", "operation show 01k9"] {
        let ran = harness.run(line).await;
        assert_eq!(ran.code, 1);
        assert!(ran.err.contains("the coordinator is too old"), "{ran:?}");
    }
}

#[tokio::test]
async fn an_operation_is_shown_with_its_failed_tries() {
    let harness = Harness::new().await;
    let ran = harness.run("operation show 01k9").await;
    assert_eq!(ran.code, 0, "{ran:?}");
    for expected in [
        "Operation 01k9: apply of prod\n  state:   failed\n",
        "2026-11-21T01:43:00Z  12s   cp3   failed   2    starting its etcd\n",
        "Failed tries\n  cp3: starting its etcd, try 2\n    etcd exited\n      cause: one\n             two\n",
    ] {
        assert!(ran.out.contains(expected), "{}", ran.out);
    }
    let ran = harness.run("operation show 01k9 -o json").await;
    let json: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    assert_eq!(json["steps"][0]["started"], "2026-11-21T01:43:00Z");
    assert_eq!(json["steps"][0]["problem"]["cause"], "one\ntwo");
}
