//! `quorate plan`, `quorate apply` and `quorate operation`.

use super::harness::*;
use quorate_proto::v1::{Code, Problem};
use quorate_store::{Key, Transaction};

#[tokio::test]
async fn plan_sends_the_referenced_files() {
    let cli = Harness::with_machines().await;
    let manifest =
        |name| format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}\n");
    cli.write("cni.yaml", &manifest("one"));
    cli.write(
        "c.yaml",
        &kubeadm_file(0, "kubernetes: {addons: [cni.yaml]}\n"),
    );
    let output = cli.run(0, "plan -f @c.yaml").await;
    output.out_has("Plan for c").err_has("quorate apply -f");
    cli.run(0, "apply -f @c.yaml --yes").await;
    cli.run(0, "plan -f @c.yaml --detailed-exitcode").await;
    cli.write("cni.yaml", &manifest("two"));
    cli.run(3, "plan -f @c.yaml --detailed-exitcode").await;
    std::fs::remove_file(cli.path("cni.yaml")).unwrap();
    cli.run(1, "plan -f @c.yaml")
        .await
        .err_has("kubernetes.addons[0]");
}

#[tokio::test]
async fn only_a_valid_and_confirmed_plan_is_applied() {
    let cli = Harness::formed(file(3, false)).await;
    for (text, code) in [(file(2, false), 5), ("name: c\n".to_owned(), 1)] {
        cli.write("c.yaml", &text);
        cli.run(code, "plan -f @c.yaml").await.out_has("× ");
        cli.run(code, "apply -f @c.yaml --yes").await.err_has("× ");
    }
    cli.write("c.yaml", &file(4, false));
    cli.run(2, "apply -f @c.yaml").await;
    for answer in ["n\n", "\n", "c\n"] {
        let output = cli.input(1, "apply -f @c.yaml", answer).await;
        assert_eq!(output.err_has("Apply this plan? [y/N]").out, "");
    }
    cli.assert_nothing_started().await;
    cli.input(0, "apply -f @c.yaml", "y\n").await;
    assert_eq!(voters(&cli.world).len(), 4);
}

#[tokio::test]
async fn watch_survives_a_coordinator_restart() {
    let cli = Harness::with_machines().await;
    let restart = async {
        until("a voter", || count_orders(&cli.world, "init") > 0).await;
        cli.restart();
        reconnect(&cli.world, &THREE).await;
    };
    let apply = cli.input(0, "apply -f - --yes", file(3, false).leak());
    let (output, ()) = tokio::join!(apply, restart);
    output
        .err_has("reconnecting")
        .err_has("✓ c: apply completed");
    assert_eq!(output.err.matches("Z  n1  join").count(), 1, "{output:?}");
}

#[tokio::test]
async fn outcome_decides_the_exit_code() {
    let cli = Harness::formed(file(3, false)).await;
    edit_node(&cli.world, "n4", |it| it.refuses = Some("install"));
    let id = begin_apply(&cli.engine, file(4, false)).await;
    let watch = format!("operation watch {id}");
    let show = format!("operation show {id}");
    let lines = cli
        .run(1, &format!("{watch} --progress json"))
        .await
        .json_lines();
    assert!(lines[0]["nodes"][0]["phase"].is_string());
    assert_eq!(lines.last().unwrap()["operation"]["state"], "failed");
    cli.run(1, &watch)
        .await
        .err_has("× c: failed")
        .err_has(&show);
    let output = cli.run(0, &show).await;
    output.out_has(&format!(
        "Operation {id}: apply of c\n  State:     failed\n"
    ));
    output.out_has("Failed attempts\n  n4: ");
    let json = cli.document(0, &show).await;
    assert_contains(json["steps"][0]["started"].as_str().unwrap(), "Z");
    cli.run(0, "operation list").await.out_has(&id);

    let mut record = end(&cli.engine, &id).await;
    record.problem = Some(Problem::new(Code::RefusedQuorum, "quorum would be lost"));
    let refused = Transaction::new().put(Key::operation(&id), &record);
    cli.engine.shared.commit(refused).await.unwrap();
    cli.run(5, &watch).await.err_has("quorum would be lost");
    let unknown = cli.run(1, "operation watch 02").await;
    assert!(!unknown.err_has("02").err.contains("reconnecting"));
}

#[tokio::test]
async fn a_waiting_operation_is_superseded_or_cancelled() {
    let cli = Harness::formed(file(3, false)).await;
    edit_node(&cli.world, "n4", |it| it.dies_at = Some("install"));
    let first = begin_apply(&cli.engine, file(4, false)).await;
    let watch = format!("operation watch {first}");
    let output = cli.run(6, &format!("{watch} --timeout 5s")).await;
    output.err_has(&format!("quorate {watch}"));
    let second = begin_apply(&cli.engine, file(4, false) + "snapshots: {every: never}\n").await;
    cli.run(1, &watch).await.err_has("superseded");
    let cancel = format!("operation cancel {second}");
    cli.run(0, &cancel).await.err_has("cancelled by admin/root");
    cli.run(0, &cancel).await.err_has("has already finished");
}

#[tokio::test]
async fn cancel_names_the_steps_that_it_waits_for() {
    let cli = Harness::with_machines().await;
    edit_node(&cli.world, "n1", |it| it.hangs_at = Some("install"));
    let id = begin_apply(&cli.engine, file(1, false)).await;
    sleep_secs(5).await;
    let output = cli
        .run(6, &format!("operation cancel {id} --timeout 1s"))
        .await;
    output.err_has("will finish first:\n  n1: installing");
}
