//! `quorate cluster`.

use super::harness::Harness;

#[tokio::test]
async fn stop_and_start_show_the_plan_and_confirm() {
    let cli = Harness::new().await;
    cli.run(2, "cluster stop prod").await;
    cli.input(1, "cluster stop prod", "n\n").await;
    cli.assert_calls(&[]);
    let output = cli.start("cluster stop prod", "y\n").await;
    output.err_has("Plan to stop prod (revision 3)");
    output.err_has("cp2").err_has("Stop prod?");
    cli.start("cluster stop prod --no-snapshot --yes", "").await;
    let output = cli.start("cluster start prod --yes", "").await;
    output.err_has("Plan to start prod");
    cli.assert_calls(&["stop prod", "stop prod without snapshot", "start prod"]);
}

#[tokio::test]
async fn refusal_starts_nothing() {
    let cli = Harness::new().await;
    let line = "cluster stop prod";
    cli.assert_refused(5, line, "refused-busy").await;
}

#[tokio::test]
async fn forget_needs_the_typed_name() {
    let cli = Harness::new().await;
    let line = "cluster forget prod --reset";
    for (input, code) in [("", 2), ("y\n", 1), ("other\n", 1)] {
        cli.input(code, line, input).await;
    }
    cli.assert_calls(&[]);
    let output = cli.start(line, "prod\n").await;
    output.err_has("Plan to forget prod");
    cli.start("cluster forget prod --yes", "").await;
    cli.assert_calls(&["forget prod reset", "forget prod"]);
}
