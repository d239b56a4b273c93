//! `quorate certificates`.

use super::harness::Harness;

#[tokio::test]
async fn lists_in_every_format() {
    let cli = Harness::new().await;
    cli.run(3, "certificates").await.out_has("CLUSTER  NODE ");
    cli.assert_calls(&["certificates "]);
    let names = cli.run(3, "certificates prod -o name").await;
    names.out_has("prod/cp1:/etc/kubernetes/pki/apiserver.crt\n");
    names.out_has("\ncoordinator:/var/lib/quorate/ca/ca.crt\n");
    let json = cli.document(3, "certificates list --cluster prod").await;
    let first = &json["certificates"][0]["certificate"];
    assert_eq!(first["not_after"], "2026-11-24T01:43:00Z");
    assert_eq!(first["kind"], "api-server");
    cli.assert_calls(&["certificates prod"; 3]);
}

#[tokio::test]
async fn every_state_but_ok_exits_with_3() {
    let cli = Harness::new().await;
    cli.state().certificates.certificates.truncate(1);
    for state in ["ok", "ends-soon", "ended", "unreadable", "future-state"] {
        cli.state().certificates.certificates[0].state = state.into();
        let code = if state == "ok" { 0 } else { 3 };
        cli.run(code, "certificates").await;
    }
    cli.state().certificates.certificates.clear();
    cli.run(0, "certificates").await.out_has("No certificates");
}

#[tokio::test]
async fn limit_overrides_the_terminal_row_limit() {
    let mut cli = Harness::new().await;
    cli.width = Some(120);
    let valid = cli.state().certificates.certificates[1].clone();
    cli.state().certificates.certificates = vec![valid; 60];
    cli.state().certificates.chosen = true;
    for (flag, rows) in [("", 40), ("--limit 50", 50), ("--limit 9", 9)] {
        let out = cli.run(0, &format!("certificates {flag}")).await.out;
        let shown = out.lines().filter(|row| row.contains("front-proxy-client"));
        assert_eq!(shown.count(), rows, "{flag}: {out}");
    }
}

#[tokio::test]
async fn renews_and_changes_sans() {
    let cli = Harness::new().await;
    for (line, text, call) in [
        ("renew", "of every node in prod", "renew prod []"),
        (
            "renew --cluster prod --node cp1 --node cp2",
            "of cp1, cp2 in prod",
            "renew prod [\"cp1\", \"cp2\"]",
        ),
        (
            "set-names --add API.example --add [fd00::2] --drop 10.0.0.9",
            "  + api.example\n  + fd00::2\n  - 10.0.0.9\n",
            "names prod +[\"api.example\", \"fd00::2\"] -[\"10.0.0.9\"]",
        ),
    ] {
        let line = format!("certificates {line} --yes");
        cli.start(&line, "").await.err_has(text);
        cli.assert_calls(&[call]);
    }
    for invalid in [
        "certificates set-names --add a.example --drop a.example --yes",
        "certificates prod renew --yes",
        "certificates --cluster prod renew --yes",
        "certificates -o json issued",
    ] {
        cli.run(2, invalid).await;
    }
    cli.assert_calls(&[]);
}
