//! `quorate certificates`.

use super::harness::*;

#[tokio::test]
async fn lists_renews_and_changes_sans() {
    let cli = Harness::formed(file(3, false)).await;
    cli.run(0, "certificates").await.out_has("CLUSTER  NODE ");
    let names = cli.run(0, "certificates -o name").await;
    names.out_has("c/n1:").out_has("coordinator:");
    let json = cli
        .document(0, "certificates list --cluster c --node n2")
        .await;
    assert_eq!(json["certificates"][0]["node"], "n2");
    let none = cli.run(0, "certificates c --state not-ok").await;
    assert_eq!(none.out, "No matching resources found.\n");
    cli.run(1, "certificates other").await;
    for (line, input, code) in [
        ("renew", "", 2),
        ("set-names --add api.example", "n\n", 1),
        ("set-names --add a.example --drop a.example --yes", "", 2),
        ("c renew --yes", "", 2),
        ("--cluster c renew --yes", "", 2),
        ("-o json issued", "", 2),
    ] {
        cli.input(code, &format!("certificates {line}"), input)
            .await;
    }
    cli.assert_nothing_started().await;

    let before = cli.world.state().done.len();
    let output = cli
        .run(0, "certificates renew --node n1 --node n2 --yes")
        .await;
    output.err_has("of n1, n2 in c");
    let orders = orders_since(&cli.world, before).join("\n");
    assert!(
        orders.contains(" n2") && !orders.contains(" n3"),
        "{orders}"
    );
    cli.run(0, "certificates renew --yes")
        .await
        .err_has("of every node in c");
    let serves = |name| cli.world.state().nodes["n3"].serving.contains(name);
    let output = cli
        .run(
            0,
            "certificates set-names --add API.example --add [fd00::2] --yes",
        )
        .await;
    output.err_has("  + api.example\n  + fd00::2\n");
    let output = cli
        .run(0, "certificates set-names --drop api.example --yes")
        .await;
    output.err_has("  - api.example\n");
    assert!(serves("fd00::2") && !serves("api.example"));
}

#[tokio::test]
async fn limit_overrides_the_terminal_row_limit() {
    let mut cli = Harness::new().await;
    cli.width = Some(120);
    for name in (1..=60).map(|n| format!("n{n}")) {
        cli.world.enroll(&name, &name);
        edit_node(&cli.world, &name, |it| it.issued_unix = -1_000_000_000);
    }
    tokio::time::pause();
    sleep_secs(1).await;
    begin_apply(&cli.engine, kubeadm_file(59, "")).await;
    cli.engine.stop();
    tokio::time::resume();
    for (flag, rows) in [("", 40), ("--limit 50", 50), ("--limit 9", 9)] {
        let out = cli.run(3, &format!("certificates c {flag}")).await.out;
        let shown = out.lines().filter(|row| row.starts_with("c "));
        assert_eq!(shown.count(), rows, "{flag}: {out}");
    }
}
