//! Tests the apt source and the further packages of the cluster file.

use super::*;
use quorate_proto::v1::Install;
use quorate_spec::apt::testing::{EXPIRED, RENEWED};
use std::collections::BTreeSet;

const NODES: [&str; 2] = ["n1", "n2"];

/// The source is as release 0.2.0's starter wrote it.
fn request(version: &str, key: &str, packages: &str) -> PlanRequest {
    let file = format!(
        "name: c\ndistribution: kubeadm\nversion: {version}\nnodes:\n{}install:\n  packages: [{packages}]\n  \
         apt: {{uri: 'https://a.example/core:/stable:/v1.32/deb/', suite: /, key: k.asc}}\n",
        kubeadm_nodes(1, 1)
    );
    PlanRequest {
        attachments: [("k.asc".to_owned(), key.to_owned())].into(),
        ..plan_request(file)
    }
}

/// Applies the request, and returns the installations in its orders.
async fn installs(engine: &Engine, request: PlanRequest) -> Vec<Install> {
    let actions = actions_during(engine, request).await;
    actions
        .iter()
        .filter_map(|action| action.install().cloned())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn the_repository_follows_the_version() {
    let (_world, _, engine) = unformed(&NODES);
    for (version, minor) in [("v1.32.3", "v1.32"), ("v1.33.4", "v1.33")] {
        let all = installs(&engine, request(version, RENEWED, "")).await;
        let uris = BTreeSet::from_iter(all.iter().filter_map(|it| it.apt.as_ref()?.uri()));
        let expected = format!("https://a.example/core:/stable:/{minor}/deb/");
        assert_eq!(Vec::from_iter(uris), [expected]);
    }
    let stored = cluster_record(&engine).spec.apt.expect("a source");
    assert_contains(&stored.line, "/v1.32/");
}

#[tokio::test(start_paused = true)]
async fn plan_and_check_show_when_the_key_expires() {
    let (_world, _, engine) = unformed(&NODES);
    for (key, text) in [
        (EXPIRED, "expired on 2022-01-01"),
        (RENEWED, "expires on 2080-01-01"),
    ] {
        let request = request("v1.32.3", key, "");
        let plan = engine.plan(WHO, request.clone()).await.expect("a plan");
        let is_warned = plan.warnings.iter().any(|it| it.contains(text));
        assert_eq!(is_warned, key == EXPIRED, "{:?}", plan.warnings);
        installs(&engine, request).await;
        let problems = check_problems(&engine).await;
        assert!(
            problems.iter().any(|it| it.what.ends_with(text)),
            "{problems:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn further_packages_reach_new_and_running_nodes_without_an_update() {
    let (world, _, engine) = unformed(&NODES);
    let first = installs(&engine, request("v1.32.3", RENEWED, "nfs-common")).await;
    assert!(first[0].packages.contains(&"nfs-common".to_owned()));
    world.state().done.clear();

    let more = request("v1.32.3", RENEWED, "open-iscsi, socat, nfs-common");
    let added = installs(&engine, more).await;
    let mut orders = orders_since(&world, 0);
    orders.sort();
    assert_eq!(orders, ["install n1", "install n2"]);
    assert!(added[0].packages_only);
    assert_eq!(added[0].packages, ["nfs-common", "open-iscsi"]);
    assert_eq!(added[0].unheld_packages, added[0].packages);

    for name in ["kubelet", "'-o'", "open-iscsi-", "a=1", "Big"] {
        let plan = engine.plan(WHO, request("v1.32.3", RENEWED, name)).await;
        let place = &plan.expect("a plan").refusals[0].r#where;
        assert_eq!(place, "cluster file, install.packages");
    }
}
