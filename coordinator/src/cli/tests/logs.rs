//! `quorate logs`.

use super::harness::Harness;
use quorate_proto::v1::Problem;

#[tokio::test]
async fn lines_have_timestamps_and_no_control_characters() {
    let cli = Harness::new().await;
    let output = cli.run(0, "logs cp1").await;
    assert_eq!(output.out, "2026-11-21T01:43:00Z first\\u{1b}[2J\n");
    cli.assert_calls(&["logs cp1 Agent 200"]);
}

#[tokio::test]
async fn follow_resumes_at_the_cursor() {
    let cli = Harness::new().await;
    let output = cli.run(0, "logs cp1 kube-apiserver -f --tail 5").await;
    let texts: Vec<_> = output.out.lines().map(|line| &line[21..]).collect();
    assert_eq!(texts, ["first\\u{1b}[2J", "after c1"], "{output:?}");
    assert_eq!(output.err.matches("reconnecting").count(), 1);
}

#[tokio::test]
async fn reports_an_outdated_coordinator() {
    let cli = Harness::new().await;
    cli.state().error = Some(Problem::new("denied-method", "not known"));
    for line in ["logs cp1", "operation show 01k9"] {
        cli.run(1, line).await.err_has("the coordinator is too old");
    }
}
