//! `quorate endpoint`.

use super::harness::Harness;
use crate::cli::fixtures;
use quorate_proto::v1::{ClusterStatus, Problem, ShowEndpointResponse};

#[tokio::test]
async fn rotates_and_watches() {
    let cli = Harness::new().await;
    cli.completes("rotate-endpoint");
    let line = "endpoint rotate --cluster prod 10.0.0.20 --external --soak 5m";
    let output = cli.input(0, line, "y\n").await;
    assert_eq!(output.out, "");
    output
        .err_has("10.0.0.10:6443 → 10.0.0.20:6443")
        .err_has("Rotate the endpoint? [y/N]")
        .err_has("✓ prod: rotate-endpoint completed in 46s")
        .err_has("the cluster file:    endpoint: 10.0.0.20:6443");
    let call = "rotate prod to 10.0.0.20:0 external soak 300 at 3";
    cli.assert_calls(&[call, "watch 01k9"]);
}

#[tokio::test]
async fn changes_need_confirmation() {
    let cli = Harness::new().await;
    for (line, input, code) in [
        ("endpoint rotate 10.0.0.20", "", 2),
        ("endpoint rotate 10.0.0.20", "n\n", 1),
        ("endpoint rollback", "no\n", 1),
        ("endpoint drop", "\n", 1),
        ("endpoint repair", "prod\n", 1),
        ("certificates renew", "", 2),
        ("certificates set-names --add api.example", "n\n", 1),
    ] {
        cli.input(code, line, input).await;
    }
    cli.assert_calls(&[]);
}

#[tokio::test]
async fn refusals_exit_with_5() {
    let cli = Harness::new().await;
    let line = "endpoint rotate 10.0.0.20";
    cli.assert_refused(5, line, "refused-unreachable").await;
    cli.state().error = Some(Problem::new("refused-no-rotation", "no rotation"));
    cli.run(5, "endpoint rollback --yes").await;
    cli.state().error = None;
    for (problem, code) in [(Some(Problem::new("refused-quorum", "no")), 5), (None, 1)] {
        let mut failed = fixtures::operation("failed");
        failed.problem = problem;
        cli.watch([failed]);
        cli.run(code, "endpoint repair --yes").await;
    }
}

#[tokio::test]
async fn dry_run_and_empty_plan_change_nothing() {
    let cli = Harness::new().await;
    let line = "endpoint rotate [fd00::2]:6443 --dry-run";
    let json = cli.document(0, line).await;
    assert_eq!(json["to"]["host"], "10.0.0.20");
    assert_eq!(json["stages"][2]["steps"][2]["node"], "w1");
    cli.state().rotation.nothing_to_do = true;
    cli.run(0, "endpoint rotate 10.0.0.20 --yes").await;
    cli.assert_calls(&[]);
}

#[tokio::test]
async fn rolls_back_drops_and_repairs() {
    let cli = Harness::new().await;
    for (line, text, call) in [
        ("rollback", "rolls back to 10.0.0.10:6443", "roll-back prod"),
        (
            "drop",
            "(skip with --without-absent): w2",
            "drop prod false",
        ),
        (
            "drop --without-absent",
            "drops 10.0.0.10:6443",
            "drop prod true",
        ),
        ("repair --cluster prod", "No known drift", "repair prod"),
    ] {
        let line = format!("endpoint {line} --yes");
        cli.start(&line, "").await.err_has(text);
        cli.assert_calls(&[call]);
    }
    cli.state().endpoint = fixtures::drifted_endpoint();
    let output = cli.start("endpoint repair --yes", "").await;
    output.err_has("kubelet.conf");
    output.err_has("cp1 is missing the SANs 10.0.0.20");
}

#[tokio::test]
async fn drop_during_a_rollback_drops_the_new_address() {
    let cli = Harness::new().await;
    if let Some(rotation) = &mut cli.state().endpoint.rotation {
        std::mem::swap(&mut rotation.from, &mut rotation.to);
        rotation.rolling_back = true;
    }
    let output = cli.start("endpoint drop --yes", "").await;
    output.err_has("drops 10.0.0.20:6443");
    let output = cli.start("endpoint rollback --yes", "").await;
    output.err_has("rolls back to 10.0.0.10:6443");
}

#[tokio::test]
async fn drift_decides_the_exit_code() {
    let cli = Harness::new().await;
    cli.run(0, "endpoint show").await;
    let changes: [fn(&mut ShowEndpointResponse); 5] = [
        |it| *it = fixtures::drifted_endpoint(),
        |it| it.references[1].state = "stray".into(),
        |it| it.references[1].state = "unknown".into(),
        |it| it.members[1].missing.push("api.example".into()),
        |it| it.members[1].known = false,
    ];
    for change in changes {
        cli.state().endpoint = fixtures::endpoint();
        change(&mut cli.state().endpoint);
        cli.run(3, "endpoint show --cluster prod").await;
    }
}

#[tokio::test]
async fn shows_in_every_format() {
    let cli = Harness::new().await;
    let names = cli.run(0, "endpoint show -o name").await;
    names.out_has("(cluster):kube-system/kubeadm-config\ncp1:/etc/kubernetes/kubelet.conf\n");
    let json = cli.document(0, "endpoint show").await;
    assert_eq!(json["rotation"]["soak_ends"], "2026-11-21T01:43:45Z");
    let wide = cli.run(0, "endpoint show -o wide").await;
    wide.out_has("10.0.0.10, 10.0.0.20, cp1");
}

#[tokio::test]
async fn cluster_is_optional_only_if_there_is_exactly_one() {
    let cli = Harness::new().await;
    cli.state().status.clusters.push(ClusterStatus {
        name: "stage".into(),
        ..ClusterStatus::default()
    });
    let output = cli.run(2, "endpoint show").await;
    output.err_has("found prod and stage").err_has("--cluster");
    cli.run(0, "endpoint show prod").await;
    cli.state().status.clusters.clear();
    let output = cli.run(1, "endpoint rotate 10.0.0.20 --yes").await;
    output.err_has("no clusters found");
    cli.assert_calls(&[]);
}
