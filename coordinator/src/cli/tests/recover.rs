//! `quorate recover`.

use super::harness::Harness;

#[tokio::test]
async fn shows_the_loss_and_needs_the_typed_cluster_name() {
    let cli = Harness::new().await;
    let line = "recover --cluster prod --without cp3,cp4";
    for (input, code) in [("", 2), ("y\n", 1), ("cp1\n", 1)] {
        cli.input(code, line, input).await;
    }
    cli.assert_calls(&[]);
    let output = cli.start(line, "prod\n").await;
    output
        .err_has("Plan to recover prod (revision 3)")
        .err_has("recover from: cp1 (index 4711)")
        .err_has("reset and rejoin: cp2")
        .err_has("remove: cp3, cp4")
        .err_has("‼ writes that cp1 has not applied are lost")
        .err_has("Type prod to confirm");
    // The request names the member that the plan chose.
    cli.assert_calls(&[r#"recover prod from cp1 without ["cp3", "cp4"] snapshot """#]);
}

#[tokio::test]
async fn refusal_starts_nothing() {
    let cli = Harness::new().await;
    let line = "recover --cluster prod";
    cli.assert_refused(5, line, "refused-away").await;
}

#[tokio::test]
async fn shows_the_age_of_the_snapshot() {
    let cli = Harness::new().await;
    let line = "recover --cluster prod --snapshot 01S --without cp3";
    let output = cli.start(line, "prod\n").await;
    output
        .err_has("restore snapshot: 01S from 2023-11-14T22:13:20Z, revision 800 (last known: 900)")
        .err_has("recover from: cp1\n")
        .err_has("restores prod to its state at 2023-11-14T22:13:20Z. All later writes are lost.")
        .err_has("Type prod to confirm");
    cli.assert_calls(&[r#"recover prod from cp1 without ["cp3"] snapshot "01S""#]);
}
