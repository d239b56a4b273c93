//! `quorate node remove`, `quorate node replace` and `quorate member remove`.

use super::harness::Harness;
use quorate_proto::v1::Problem;

#[tokio::test]
async fn shows_the_quorum_confirms_and_watches() {
    let cli = Harness::new().await;
    cli.completes("node-remove");
    let output = cli.input(0, "node remove cp3", "y\n").await;
    assert_eq!(output.out, "");
    output
        .err_has("Plan to remove cp3 in prod (revision 3)")
        .err_has("cp3 is removed  2       2       0 failures")
        .err_has("‼ the 2 remaining voters tolerate 0 failures")
        .err_has("Remove cp3? [y/N]")
        .err_has("✓ prod: node-remove completed")
        .err_has("remove cp3 from the cluster file");
    cli.assert_calls(&["remove cp3", "watch 01k9"]);
}

#[tokio::test]
async fn needs_confirmation() {
    let cli = Harness::new().await;
    for (line, input, code) in [
        ("node remove cp3", "", 2),
        ("node remove cp3", "n\n", 1),
        // --dead needs the typed name.
        ("node remove cp3 --dead", "y\n", 1),
        ("node replace cp3 cp4", "\n", 1),
        ("node remove cp3 --dry-run", "", 0),
    ] {
        cli.input(code, line, input).await;
    }
    cli.assert_calls(&[]);
    cli.start("node remove cp3 --dead", "cp3\n").await;
    cli.start("node replace cp3 --yes", "").await;
    cli.assert_calls(&["remove cp3 dead", "replace cp3"]);
    let line = "node replace cp3 cp4 --address 10.0.0.14 --dead --yes";
    cli.start(line, "").await;
    cli.assert_calls(&["replace cp3 cp4 10.0.0.14 dead"]);
}

#[tokio::test]
async fn quorum_loss_has_its_own_exit_code() {
    for (refusal, code) in [
        ("refused-quorum-loss", 7),
        ("refused-endpoint", 5),
        ("not-found-node", 1),
    ] {
        let cli = Harness::new().await;
        cli.assert_refused(code, "node remove cp3", refusal).await;
        cli.assert_refused(code, "node replace cp3", refusal).await;
        // The same holds if the plan passes and the start is refused.
        cli.state().refusals.clear();
        cli.state().error = Some(Problem::new(refusal, "no"));
        cli.run(code, "node remove cp3 --yes").await;
    }
}

#[tokio::test]
async fn dry_run_in_every_format() {
    let cli = Harness::new().await;
    let json = cli.document(0, "node replace cp3 cp4 --dry-run").await;
    assert_eq!(json["successor"], "cp4");
    assert_eq!(json["quorum"][1]["voters"], 2);
    let names = cli.run(0, "node remove cp3 --dry-run -o name").await;
    assert_eq!(names.out, "lb\ncp3\n");
}

#[tokio::test]
async fn removes_an_orphaned_member_by_id() {
    let cli = Harness::new().await;
    let line = "member remove 8e9e05c52164694d --cluster prod";
    let output = cli.input(1, line, "n\n").await;
    output.err_has("Remove the etcd member 8e9e05c52164694d from prod?");
    assert!(!output.err.contains("certificate"), "{}", output.err);
    cli.assert_calls(&[]);
    cli.start(&format!("{line} --yes"), "").await;
    cli.assert_calls(&["member 8e9e05c52164694d of prod"]);
}
