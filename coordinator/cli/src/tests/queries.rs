//! Health checks and artifacts.

use super::harness::*;

#[tokio::test]
async fn health_decides_the_exit_code() {
    let cli = Harness::formed(file(3, false)).await;
    cli.run(0, "status c").await;
    let watched = cli.run_during("status c --watch", async |[out, _]| {
        until("the status", || out.text().contains("healthy")).await;
        set_alive(&cli.world, &["n3"], false);
        until("the change", || out.text().contains("degraded")).await;
    });
    watched.await;
    cli.run(3, "status")
        .await
        .out_has("degraded, tolerates 0 failures");
    cli.run(3, "check").await.out_has("× n3");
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
    // A file that is named explicitly is not skipped.
    cli.run(1, "artifacts add @all/README").await;
    let list = cli.run(0, "artifacts list -o wide").await;
    list.out_has("sha256:");
}
