//! A viewer learns none of a cluster's stored settings.

use super::*;
use quorate_proto::v1::{CheckRequest, Code, Finding, PlanResponse};

const VIEWER: &str = "viewer/vera";
/// Each word that begins with `hidden` is a stored value.
const SETTINGS: &str = "\
proxy: {http: 'http://u:hidden1@proxy:3128'}
registries: {r.example: {username: u, password: hidden2}}
files: [{path: /etc/key, content: hidden3, roles: [worker]}]
kubernetes:
  dnsDomain: hidden4.local
  containerd: {sandboxImage: 'hidden5:1'}
  config: {apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, apiServer: {extraArgs: [{name: oidc-client-id, value: hidden6}]}}
";

async fn formed() -> Cluster {
    bootstrap(World::new(&["n1", "n2", "n3"]), kubeadm_file(1, SETTINGS)).await
}

async fn plan(engine: &Engine, file: String) -> PlanResponse {
    accepted(engine.plan(VIEWER, plan_request(file))).await
}

#[tokio::test(start_paused = true)]
async fn a_plan_neither_shows_a_value_nor_confirms_a_guess() {
    let (_world, _, engine) = formed().await;
    let minimal = plan(&engine, kubeadm_file(1, "")).await;
    assert!(!format!("{minimal:?}").contains("hidden"), "{minimal:?}");
    let right = plan(&engine, kubeadm_file(1, SETTINGS)).await;
    assert!(
        right.refusals.is_empty() && !right.nothing_to_do,
        "{right:?}"
    );
    assert_contains(&right.warnings.concat(), "a viewer's plan compares only");
    for at in 1..=6 {
        let guess = SETTINGS.replace(&format!("hidden{at}"), "guess");
        assert_eq!(plan(&engine, kubeadm_file(1, &guess)).await, right, "{at}");
    }
    let own = plan_file(
        &engine,
        kubeadm_file(1, &SETTINGS.replace("hidden6", "new")),
    )
    .await;
    assert_contains(&own.changes.concat(), "hidden6 -> new");
}

#[tokio::test(start_paused = true)]
async fn a_plan_shows_new_nodes_and_upgrades() {
    let (_world, _, engine) = formed().await;
    let grown = plan(&engine, kubeadm_file(2, "")).await;
    assert!(
        grown
            .stages
            .iter()
            .flat_map(|it| &it.steps)
            .any(|it| it.node == "n3"),
        "{grown:?}"
    );
    let request = PlanRequest {
        cluster: "c".into(),
        version: "v1.33.14".into(),
        ..PlanRequest::default()
    };
    let upgrade = engine.plan(VIEWER, request).await.expect("a plan");
    assert_eq!(upgrade.changes[0], "version: v1.33.13 -> v1.33.14");
    assert!(!format!("{upgrade:?}").contains("hidden"), "{upgrade:?}");
}

#[tokio::test(start_paused = true)]
async fn a_check_does_not_quote_the_setting_that_an_edit_replaces() {
    let (world, _, engine) = formed().await;
    let edit = Finding {
        name: "LocalEdits".into(),
        problem: Some(Problem::new(Code::Ok, "replaces --oidc-client-id=hidden6")),
        ..Finding::default()
    };
    edit_node(&world, "n1", |it| it.components.1 = vec![edit]);
    sleep_secs(2).await;
    for (caller, is_shown) in [(VIEWER, false), ("operator/otto", true)] {
        let lines = format!("{:?}", engine.check(caller, CheckRequest::default()).await);
        assert!(
            lines.contains("LocalEdits") && lines.contains("hidden") == is_shown,
            "{lines}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_export_names_another_user_who_has_applied_the_text() {
    let (_world, _, engine) = bootstrap(World::new(&["n1"]), kubeadm_file(0, "")).await;
    let author = async || accepted(export_as(&engine, WHO)).await.other_author;
    assert_eq!(author().await, "");
    let commented = plan_request(kubeadm_file(0, "# Only the text changes.\n"));
    accepted(submit(&engine, "operator/ann", commented)).await;
    assert_eq!(author().await, "operator/ann");
    let upgrade = PlanRequest {
        cluster: "c".into(),
        version: "v1.33.14".into(),
        ..PlanRequest::default()
    };
    accepted(submit(&engine, WHO, upgrade)).await;
    assert_eq!(author().await, "operator/ann");
}
