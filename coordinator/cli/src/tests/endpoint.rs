//! `quorate endpoint`.

use super::harness::*;

#[tokio::test]
async fn confirms_rotates_and_watches() {
    let cli = Harness::formed(direct_file()).await;
    for (line, input, code) in [
        ("rotate 10.0.0.99", "", 2),
        ("rotate 10.0.0.99", "n\n", 1),
        ("rotate 10.0.0.1 --yes", "", 0),
        ("rollback", "no\n", 1),
        ("rollback --yes", "", 5),
        ("drop", "\n", 1),
        ("repair", "c\n", 1),
    ] {
        cli.input(code, &format!("endpoint {line}"), input).await;
    }
    cli.assert_refused(5, "endpoint rotate 10.0.0.99:8080", "refused-port")
        .await;
    let json = cli
        .document(0, "endpoint rotate 10.0.0.20 --external --dry-run")
        .await;
    assert_eq!(json["to"]["host"], "10.0.0.20");
    cli.assert_nothing_started().await;
    let output = cli
        .input(0, "endpoint rotate --cluster c 10.0.0.99 --soak 1s", "y\n")
        .await;
    assert_eq!(output.out, "");
    output
        .err_has("10.0.0.1:2379 → 10.0.0.99:2379")
        .err_has("Rotate the endpoint? [y/N]")
        .err_has("✓ c: endpoint-rotate completed")
        .err_has("the cluster file:    endpoint: 10.0.0.99:2379");
    cli.run(0, "endpoint repair --yes")
        .await
        .err_has("No known drift");
    cli.run(0, "endpoint show -o wide")
        .await
        .out_has("10.0.0.99, ");

    edit_node(&cli.world, "n2", |it| {
        it.serving.retain(|name| name != "10.0.0.99")
    });
    sleep_secs(1).await;
    cli.run(3, "endpoint show c").await;
    let output = cli.run(0, "endpoint repair --yes").await;
    output.err_has("n2 is missing the SANs 10.0.0.99");
}

#[tokio::test]
async fn rolls_back_and_drops() {
    let cli = Harness::formed(direct_file()).await;
    let id = cli.start("endpoint rotate 10.0.0.99 --soak 1h").await;
    sleep_secs(30).await;
    assert_eq!(
        cli.document(0, "endpoint show").await["rotation"]["stage"],
        "soak"
    );
    let refused = cli.run(5, &format!("operation cancel {id}")).await;
    refused.err_has("quorate endpoint rollback --cluster c");
    for _ in ["begins the rollback", "continues it"] {
        let output = cli.run(0, "endpoint rollback --yes --no-wait").await;
        output.err_has("rolls back to 10.0.0.1:2379");
    }
    cli.input(1, "endpoint drop", "n\n")
        .await
        .err_has("drops 10.0.0.99:2379");
}

#[tokio::test]
async fn drop_skips_unreachable_nodes_on_request() {
    let cli = Harness::formed(direct_file()).await;
    power_off(&cli.world, &["n3"]).await;
    cli.start("endpoint rotate 10.0.0.99 --soak 1h").await;
    sleep_secs(30).await;
    let output = cli.input(1, "endpoint drop", "n\n").await;
    output.err_has("(skip with --without-absent): n3");
    let output = cli.run(0, "endpoint drop --without-absent --yes").await;
    output
        .err_has("drops 10.0.0.1:2379")
        .err_has("Skipping unreachable nodes: n3");
}

#[tokio::test]
async fn cluster_is_optional_only_if_there_is_exactly_one() {
    let cli = Harness::with_machines().await;
    cli.run(1, "endpoint rotate 10.0.0.20 --yes")
        .await
        .err_has("no clusters found");
    converge(&cli.engine, file(1, false)).await;
    let other = format!(
        "name: stage\ndistribution: etcd\nnodes:\n{}",
        etcd_nodes(["n2"])
    );
    begin_apply(&cli.engine, other).await;
    let output = cli.run(2, "endpoint show").await;
    output.err_has("found c and stage").err_has("--cluster");
    cli.run(0, "endpoint show c").await;
}
