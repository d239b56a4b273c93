//! `quorate drill`.

use super::harness::Harness;
use crate::cli::fixtures;
use quorate_proto::v1::{Measured, OperationInfo};

fn finishes(cli: &Harness, state: &str, measured: Measured) {
    let operation = OperationInfo {
        kind: "drill".into(),
        measured: Some(measured),
        ..fixtures::operation(state)
    };
    cli.watch([operation.clone()]);
    cli.state().operations.operations = vec![operation];
}

#[tokio::test]
async fn confirms_and_reports_the_impact() {
    let cli = Harness::new().await;
    let line = "drill control-plane --cluster prod --for 20s";
    cli.input(1, line, "n\n").await;
    cli.assert_calls(&[]);
    let measured = Measured {
        writes: 512,
        failed: 3,
        longest_gap_ms: 1_420,
        away_ms: 20_300,
        dns_outage_ms: Some(8_100),
        detail: "connection reset".into(),
        ..Measured::default()
    };
    finishes(&cli, "done", measured);
    let output = cli.input(0, line, "y\n").await;
    // The request names the node that the plan chose.
    cli.assert_calls(&["drill cp1 of prod for 20 s", "watch 01k9"]);
    output.err_has("Drill on the control plane of cp1");
    output.err_has("Start the drill on cp1?");
    output.out_has("1.4 s").out_has("20.3 s").out_has("512");
    output.out_has("Longest DNS outage:        8.1 s");
    output
        .out_has("3, last error: connection reset")
        .out_has("none");
}

#[tokio::test]
async fn failed_drill_still_prints_its_measurements() {
    let cli = Harness::new().await;
    let measured = Measured {
        writes: 10,
        lost: 2,
        ..Measured::default()
    };
    finishes(&cli, "failed", measured);
    let line = "drill load-balancer lb1 --cluster prod --accept-downtime --yes -o json";
    assert_eq!(cli.run(1, line).await.json()["lost"], 2);
    cli.assert_calls(&["drill lb1 of prod for 30 s, with downtime", "watch 01k9"]);
}

#[tokio::test]
async fn refusal_starts_nothing() {
    let cli = Harness::new().await;
    for (refusal, code) in [("refused-downtime", 5), ("refused-quorum-loss", 7)] {
        cli.assert_refused(code, "drill node cp1", refusal).await;
    }
    let plan = cli.document(7, "drill node cp1 --dry-run").await;
    assert_eq!(plan["part"], "node");
    let plan = cli.document(7, "drill network cp1 --dry-run").await;
    assert_eq!(plan["part"], "network");
}
