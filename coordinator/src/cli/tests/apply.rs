//! `quorate plan`, `quorate apply` and `quorate operation`.

use super::harness::Harness;
use crate::cli::fixtures::operation;
use quorate_proto::v1::{NodeProgress, OperationEvent, OperationInfo, Problem};
use tonic::Status;

fn event(state: &str, phases: &[(&str, &str)]) -> Result<OperationEvent, Status> {
    let nodes = phases.iter().map(|&(node, phase)| NodeProgress {
        node: node.into(),
        phase: phase.into(),
        ..NodeProgress::default()
    });
    Ok(OperationEvent {
        operation: Some(operation(state)),
        nodes: nodes.collect(),
        ..OperationEvent::default()
    })
}

fn with_problem(state: &str, code: &str, what: &str) -> OperationInfo {
    OperationInfo {
        problem: Some(Problem::new(code, what)),
        ..operation(state)
    }
}

#[tokio::test]
async fn plan_sends_the_referenced_files() {
    let cli = Harness::new().await;
    cli.write("cni.yaml", "kind: DaemonSet\n");
    cli.write("prod.yaml", "kubernetes: {addons: [cni.yaml]}\n");
    let output = cli.run(0, "plan -f @prod.yaml").await;
    output.out_has("Plan for prod").err_has("quorate apply -f");
    let sent = cli.state().planned.clone().unwrap();
    assert_eq!(sent.attachments["cni.yaml"], "kind: DaemonSet\n");
    cli.run(3, "plan -f @prod.yaml --detailed-exitcode").await;
    cli.state().plan.nothing_to_do = true;
    cli.run(0, "plan -f @prod.yaml --detailed-exitcode").await;
    std::fs::remove_file(cli.path("cni.yaml")).unwrap();
    let output = cli.run(1, "plan -f @prod.yaml").await;
    output.err_has("kubernetes.addons[0]");
}

#[tokio::test]
async fn refused_plans_are_not_applied() {
    let cli = Harness::new().await;
    cli.write("prod.yaml", "name: prod\n");
    for (refusal, code) in [("refused-omission", 5), ("file-invalid", 1)] {
        cli.state().refusals = vec![Problem::new(refusal, "no")];
        cli.run(code, "plan -f @prod.yaml").await.out_has("× no");
        let output = cli.run(code, "apply -f @prod.yaml --yes").await;
        output.err_has("× no");
    }
    cli.assert_calls(&[]);
}

#[tokio::test]
async fn apply_needs_confirmation() {
    let cli = Harness::new().await;
    cli.write("prod.yaml", "name: prod\n");
    cli.run(2, "apply -f @prod.yaml").await;
    for answer in ["n\n", "\n", "prod\n"] {
        let output = cli.input(1, "apply -f @prod.yaml", answer).await;
        assert_eq!(output.err_has("Apply this plan? [y/N]").out, "");
    }
    cli.assert_calls(&[]);
    cli.start("apply -f @prod.yaml", "y\n").await;
    cli.assert_calls(&["apply at 0"]);
}

#[tokio::test]
async fn apply_reads_standard_input() {
    let cli = Harness::new().await;
    cli.start("apply -f - --yes", "name: piped\n").await;
    assert_eq!(cli.state().planned.as_ref().unwrap().file, "name: piped\n");
}

#[tokio::test]
async fn watch_survives_a_coordinator_restart() {
    let cli = Harness::new().await;
    cli.write("prod.yaml", "name: prod\n");
    cli.state().plan.revision = 7;
    let running = |cp1, cp2| event("running", &[("cp1", cp1), ("cp2", cp2)]);
    cli.state().watches.extend([
        vec![
            running("install", "waiting"),
            running("join", "waiting"),
            Err(Status::unavailable("restarting")),
        ],
        vec![running("join", "ready"), event("done", &[])],
    ]);
    let output = cli.run(0, "apply -f @prod.yaml --yes").await;
    let progress = output.err.lines().filter_map(|line| line.split_once("Z  "));
    let progress: Vec<&str> = progress.map(|(_, rest)| rest).collect();
    let expected = ["cp1  install", "cp2  waiting", "cp1  join", "cp2  ready"];
    assert_eq!(progress, expected);
    output
        .err_has("reconnecting")
        .err_has("✓ prod: apply completed");
    cli.assert_calls(&["apply at 7", "watch 01k9", "watch 01k9"]);
}

#[tokio::test]
async fn outcome_decides_the_exit_code() {
    let cli = Harness::new().await;
    let refused = with_problem("failed", "refused-quorum", "quorum would be lost");
    for (last, code, text) in [
        (operation("done"), 0, "✓ prod"),
        (operation("failed"), 1, "cp3 did not start"),
        (operation("superseded"), 1, "superseded"),
        (refused, 5, "quorum would be lost"),
    ] {
        cli.watch([operation("running"), last]);
        cli.run(code, "operation watch 01k9").await.err_has(text);
    }
}

#[tokio::test]
async fn timeout_prints_the_watch_command() {
    let cli = Harness::new().await;
    let output = cli.run(6, "operation watch 01k9 --timeout 1s").await;
    output.err_has("quorate operation watch 01k9");
}

#[tokio::test]
async fn unknown_operation_is_not_retried() {
    let cli = Harness::new().await;
    let output = cli.run(1, "operation watch 02").await;
    output.err_has("there is no operation 02");
    cli.assert_calls(&["watch 02"]);
}

#[tokio::test]
async fn json_progress_goes_to_stdout() {
    let cli = Harness::new().await;
    let events = vec![event("running", &[("cp1", "join")]), event("done", &[])];
    cli.state().watches.push_back(events);
    let output = cli.run(0, "operation watch 01k9 --progress json").await;
    let lines = output.json_lines();
    assert_eq!(lines[0]["nodes"][0]["phase"], "join");
    assert_eq!(lines[1]["operation"]["state"], "done");
    assert_eq!(lines.len(), 2);
}

#[tokio::test]
async fn cancel_waits_for_any_outcome() {
    let cli = Harness::new().await;
    let cancelled = with_problem("cancelled", "operation-cancelled", "cancelled by bob");
    for (state, last, text) in [
        ("running", cancelled, "cancelled by bob"),
        ("running", operation("done"), "✓ prod"),
        ("running", operation("done"), "first:\n  n3: installing"),
        ("failed", operation("failed"), "01k9 has already finished"),
    ] {
        cli.state().state_at_cancel = state;
        cli.watch([last]);
        cli.run(0, "operation cancel 01k9").await.err_has(text);
        cli.assert_calls(&["cancel 01k9", "watch 01k9"]);
    }
    cli.run(6, "operation cancel 01k9 --timeout 1s").await;
}

#[tokio::test]
async fn refused_cancel_prints_the_next_step_and_does_not_watch() {
    let cli = Harness::new().await;
    let next = "quorate endpoint rollback --cluster prod";
    cli.state().error = Some(Problem::new("refused-cancel", "no").next(next));
    cli.run(5, "operation cancel 01k9").await.err_has(next);
    cli.assert_calls(&["cancel 01k9"]);
}

#[tokio::test]
async fn show_lists_failed_attempts() {
    let cli = Harness::new().await;
    let output = cli.run(0, "operation show 01k9").await;
    output.out_has("Operation 01k9: apply of prod\n  State:     failed\n")
        .out_has("2026-11-21T01:43:00Z  12s       cp3   failed   2        starting its etcd\n")
        .out_has("Failed attempts\n  cp3: starting its etcd, attempt 2\n    etcd exited\n      cause: one\n             two\n");
    let json = cli.document(0, "operation show 01k9").await;
    assert_eq!(json["steps"][0]["started"], "2026-11-21T01:43:00Z");
    assert_eq!(json["steps"][0]["problem"]["cause"], "one\ntwo");
}
