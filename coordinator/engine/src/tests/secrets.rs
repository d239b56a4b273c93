//! Tests how secrets reach nodes and leave them, and that kubelets' requests for certificates keep being reviewed.

use super::*;
use prost::Message;
use quorate_proto::v1::JoinMaterial;
use quorate_proto::v1::order::Action;

const NODES: [&str; 2] = ["n1", "n2"];
const SECRET: &str = "hunter2";

/// Forms a cluster with a secret in each place that is withheld, and returns what its installations and add-ons were sent as.
async fn deliveries() -> (Arc<Engine>, Vec<(Action, JoinMaterial)>) {
    let (world, _, engine) = unformed(&NODES);
    let more = format!(
        "install: {{apt: {{uri: 'https://me:{SECRET}@apt.example/', suite: /, key: key}}}}
kubernetes: {{addons: [secret.yaml], containerd: {{dropIns: {{auth: auth.toml}}}}}}
security: false\n"
    );
    let mut request = plan_request(kubeadm_file(0, &more));
    let attachments = [
        ("key", "-----BEGIN PGP PUBLIC KEY BLOCK-----".to_owned()),
        (
            "secret.yaml",
            format!("{{apiVersion: v1, kind: Secret, stringData: {{a: {SECRET}}}}}"),
        ),
        ("auth.toml", format!("password = '{SECRET}'")),
    ];
    request
        .attachments
        .extend(attachments.map(|(name, text)| (name.to_owned(), text)));
    let (operation, _) = accepted(apply_with_attachments(&engine, request)).await;
    done(&engine, &operation).await;
    let all = world.state().deliveries.clone().into_iter();
    let all = all
        .filter_map(|(order, sealed)| Some((order.action?, JoinMaterial::decode(&*sealed).ok()?)));
    let wanted = all.filter(|(it, _)| matches!(it, Action::Install(_) | Action::ApplyManifests(_)));
    (engine, wanted.collect())
}

fn secrets_in(action: &Action) -> usize {
    serde_json::json!(action)
        .to_string()
        .matches(SECRET)
        .count()
}

#[tokio::test(start_paused = true)]
async fn add_ons_drop_ins_and_the_apt_login_are_sent_beside_their_orders() {
    let (engine, sent) = deliveries().await;
    let restored = sent.into_iter().map(|(mut action, material)| {
        assert_eq!(secrets_in(&action), 0, "{}", action.kind());
        action.restore(&material.withheld.expect("the parts"));
        secrets_in(&action)
    });
    assert_eq!(Vec::from_iter(restored), [2, 1]);
    assert_code(export_as(&engine, "operator/ann").await, "denied-export");
}

/// A cluster whose worker has failed at this kind of order.
async fn failed_join(kind: &'static str) -> Cluster {
    let (world, store, engine) = bootstrap(World::new(&NODES), kubeadm_file(0, "")).await;
    edit_node(&world, "n2", |it| it.refuses = Some(kind));
    fail_to_converge(&engine, kubeadm_file(1, "")).await;
    (world, store, engine)
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_join_has_failed_is_reset_when_it_is_removed() {
    for kind in ["install", "join-worker"] {
        let (world, _, engine) = failed_join(kind).await;
        remove(&engine, removal("n2")).await;
        assert_eq!(recipients(&world, "reset"), ["n2"], "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_join_has_failed_is_reset_with_its_cluster() {
    let (world, _, engine) = failed_join("join-worker").await;
    let begun = engine.set_power(WHO, forgetting(true)).await;
    begun.expect("begun");
    until("both are reset", || count_orders(&world, "reset") == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_kubelets_request_is_approved_at_rest_however_often_that_has_failed() {
    let (world, _, _engine) = bootstrap(World::new(&NODES), kubeadm_file(1, "")).await;
    world.state().refused.insert("approve-serving");
    world
        .state()
        .kubernetes
        .objects
        .serving_requests
        .push("n2".into());
    sleep_secs(900).await;
    let attempts = count_received(&world, "approve-serving");
    assert!((4..=20).contains(&attempts), "{attempts}");
    world.state().refused.clear();
    until("it is approved", || {
        world.state().kubernetes.objects.serving_requests.is_empty()
    })
    .await;
}
