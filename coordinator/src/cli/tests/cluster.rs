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

#[tokio::test]
async fn paths_from_another_user_need_the_users_own_answer() {
    let cli = Harness::new().await;
    std::fs::create_dir(cli.path("work")).unwrap();
    let secret = cli.write("secret", "mine").display().to_string();
    let file = |path: &str| {
        format!("name: prod\nregistries: {{r.example: {{username: u, passwordFile: {path}}}}}\n")
    };
    let export = async |file: String, other_author: &str| {
        let other_author = other_author.to_owned();
        cli.state().exported =
            Some(quorate_proto::v1::ExportClusterResponse { file, other_author });
        let exported = cli.run(0, "cluster export prod").await.out;
        cli.write("work/c.yaml", &exported);
        exported
    };
    cli.write("work/.hidden", "mine");
    for path in [&secret, "../secret", ".hidden"] {
        export(file(path), "operator/ann").await;
        for command in ["apply --yes", "plan", "artifacts pull"] {
            let output = cli.run(2, &format!("{command} -f @work/c.yaml")).await;
            output
                .err_has("operator/ann")
                .err_has(&format!("registries.r.example.passwordFile: {path}"));
        }
        cli.input(1, "apply --yes -f @work/c.yaml", "n\n").await;
        assert!(cli.state().planned.is_none());
    }
    cli.input(0, "plan -f @work/c.yaml", "y\n").await;
    assert_eq!(
        cli.state().planned.take().unwrap().attachments[".hidden"],
        "mine"
    );

    // The user's own paths are only named, also if the text was applied with the note.
    let noted = export(file(&secret), "operator/ann").await;
    assert_eq!(export(noted, "").await, file(&secret));
    cli.run(0, "plan -f @work/c.yaml").await.err_has(&secret);
    std::os::unix::fs::symlink(&secret, cli.path("work/link")).unwrap();
    cli.write("work/c.yaml", &file("link"));
    cli.run(0, "plan -f @work/c.yaml")
        .await
        .err_has("passwordFile: link");
    assert_eq!(
        export(file("password.txt"), "operator/ann").await,
        file("password.txt")
    );

    cli.write("c.yaml", &file("own-context.yaml"));
    cli.run(1, "plan -f @c.yaml")
        .await
        .err_has("is a quorate context");
}
