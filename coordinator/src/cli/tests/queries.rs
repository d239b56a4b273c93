//! Lists, health checks and artifacts.

use super::harness::Harness;

#[tokio::test]
async fn lists_in_every_format() {
    let cli = Harness::new().await;
    assert_eq!(cli.run(0, "nodes -o name").await.out, "cp1\nnew\n");
    let json = cli.document(0, "nodes").await;
    assert_eq!(json["schema_version"], 1);
    assert_eq!(json["nodes"][0]["name"], "cp1");
    assert_eq!(json["nodes"][0]["last_seen"], "2026-11-21T01:42:56Z");
    for (line, text) in [
        ("nodes", "NAME "),
        ("token list", "No tokens."),
        ("certificates issued", "No certificates"),
        ("operation list", "cp3 did not start"),
        ("audit --limit 7", "The audit log is empty."),
    ] {
        cli.run(0, line).await.out_has(text);
    }
    cli.assert_calls(&["audit 7"]);
}

#[tokio::test]
async fn health_decides_the_exit_code() {
    let cli = Harness::new().await;
    let output = cli.run(3, "status").await;
    output.out_has("degraded, tolerates 0 failures");
    cli.state().status.clusters[0].health = "healthy".into();
    cli.run(0, "status prod").await;
    cli.run(3, "check").await.out_has("× cp3  Port-6443");
}

#[tokio::test]
async fn artifacts_are_uploaded_once() {
    let cli = Harness::new().await;
    std::fs::create_dir(cli.path("all")).unwrap();
    cli.write("all/cni.yaml", &"a: 1\n".repeat(200_000));
    cli.write("all/README", "not an artifact");
    let output = cli.run(0, "artifacts add @all").await;
    output.err_has("added cni.yaml (976.6 KiB)");
    output.err_has("1 artifact added, 0 unchanged, 1 file skipped");
    let output = cli.run(0, "artifacts add @all/cni.yaml").await;
    output.err_has("0 artifacts added, 1 unchanged");
    cli.assert_calls(&["add cni.yaml"]);
    // A file that is named explicitly is not skipped.
    cli.run(1, "artifacts add @all/README").await;
    let list = cli.run(0, "artifacts list -o wide").await;
    list.out_has("sha256:");
}
