//! Commands that wait while another operation is running.

use super::harness::Harness;
use crate::cli::fixtures::operation;

/// Commands and the calls that they make. The first two have a plan.
const COMMANDS: [(&str, &str); 5] = [
    ("apply -f @prod.yaml", "apply at 0"),
    ("endpoint rotate a", "rotate prod to a:0 soak 60 at 3"),
    ("endpoint repair", "repair prod"),
    ("certificates renew", "renew prod []"),
    ("certificates set-names --add a", "names prod +[\"a\"] -[]"),
];

async fn busy(sequence: &[bool]) -> Harness {
    let cli = Harness::new().await;
    cli.write("prod.yaml", "name: prod\n");
    cli.state().busy.extend(sequence);
    cli
}

#[tokio::test]
async fn waits_for_the_running_operation() {
    for (line, call) in COMMANDS {
        let cli = busy(&[true, true]).await;
        let output = cli.run(5, &format!("{line} --yes --no-wait")).await;
        assert_eq!(output.out, "");
        assert!(!output.err.contains("waiting for operation"), "{output:?}");

        cli.watch([operation("running"), operation("failed")]);
        cli.completes("apply");
        let output = cli.run(0, &format!("{line} --yes --progress json")).await;
        output.err_has("waiting for operation 01k9 (apply of prod)\n");
        assert_eq!(output.json_lines().len(), 1, "prints only its own events");
        let calls = cli.state().calls.clone();
        assert_eq!(calls[calls.len() - 3..], ["watch 01k9", call, "watch 01k9"]);
    }
}

#[tokio::test]
async fn replans_after_losing_a_race_only_with_yes() {
    for &(line, call) in &COMMANDS[..2] {
        let cli = busy(&[false, true, false, false, false, true]).await;
        cli.completes("apply");
        cli.completes("apply");
        cli.run(0, &format!("{line} --yes")).await;
        cli.assert_calls(&[call, "watch 01k9", call, "watch 01k9"]);
        cli.input(5, line, "y\n").await;
        cli.assert_calls(&[call]);
    }
}

#[tokio::test]
async fn retries_once_if_no_operation_is_running() {
    for (refused, code, calls) in [(1, 0, &["apply at 0", "watch 01k9"][..]), (2, 5, &[])] {
        let cli = busy(&[true, true][..refused]).await;
        cli.state().operations.operations = vec![operation("failed")];
        cli.completes("apply");
        cli.run(code, "apply -f @prod.yaml --yes").await;
        cli.assert_calls(calls);
    }
}

#[tokio::test]
async fn timeout_ends_the_wait() {
    let cli = busy(&[true]).await;
    let output = cli.run(5, "apply -f @prod.yaml --yes --timeout 1s").await;
    output.err_has("stopped waiting");
    output.err_has("× the endpoint is rotating");
    cli.assert_calls(&["watch 01k9"]);
}
