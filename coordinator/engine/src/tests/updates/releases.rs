//! Tests the rules that depend on the releases of Kubernetes and etcd.

use super::*;

async fn with_etcd(kubernetes: &str, members: [&str; 3]) -> Cluster {
    let formed = bootstrap(World::new(&NODES), cluster(kubernetes, 1, "")).await;
    for (node, version) in THREE.into_iter().zip(members) {
        edit_node(&formed.0, node, |it| it.etcd.pod_version = version.into());
    }
    sleep_secs(5).await;
    formed.0.state().done.clear();
    formed
}

fn etcd_versions(world: &World) -> [String; 3] {
    THREE.map(|it| world.state().nodes[it].etcd.pod_version.clone())
}

#[tokio::test(start_paused = true)]
async fn every_member_runs_etcds_patch_release_before_the_first_server_is_upgraded() {
    for (from, etcd, to, tag) in [
        ("v1.33.13", "3.5.24", "v1.34.3", "3.5.32-0"),
        ("v1.36.8", "3.6.8", "v1.37.4", "3.6.11-0"),
    ] {
        let (world, _, engine) = with_etcd(from, [etcd; 3]).await;
        let plan = plan_file(&engine, cluster(to, 1, "")).await;
        assert_eq!(planned_for(&plan.stages, "update-etcd"), THREE);
        assert_contains(&plan.warnings.concat(), "cannot go back once all members");
        let actions = actions_of(&engine, cluster(to, 1, "")).await;
        let image = format!("registry.k8s.io/etcd:{tag}");
        let pulls = |it: &Action| matches!(it, Action::PrepareUpdate(it) if it.etcd_image == image);
        assert!(actions.iter().any(pulls));
        let patches = actions.iter().filter_map(|it| {
            let Action::UpdateControlPlane(order) = it else {
                return None;
            };
            Some(order.etcd_image == image)
        });
        assert!(patches.rev().is_sorted());
        assert_eq!(changes(&world)[0], "take-snapshot");
        assert_eq!(recipients(&world, "update-control-plane"), THREE.repeat(2));
        assert_eq!(etcd_versions(&world), [tag; 3]);
        assert_eq!(world.state().updated_in_service, [""; 0]);
        assert!(plan_file(&engine, cluster(to, 1, "")).await.nothing_to_do);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_member_that_is_too_old_or_unknown_is_patched_and_the_users_tag_wins() {
    let (_world, _, engine) = with_etcd(NEW, ["3.5.30", "3.5.16", ""]).await;
    let patched = async |version, more| {
        let plan = plan_file(&engine, cluster(version, 1, more)).await;
        assert_eq!(plan.refusals, []);
        planned_for(&plan.stages, "update-etcd")
    };
    assert_eq!(patched("v1.34.3", "").await, ["n2", "n3"]);
    assert_eq!(patched("v1.33.5", "").await, [""; 0]);
    let tag = "kubernetes: {config: {apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, etcd: {local: {imageTag: 3.5.24-0}}}}";
    assert_eq!(patched("v1.34.3", tag).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_patch_upgrades_no_server_and_the_next_apply_continues_it() {
    let (world, store, engine) = with_etcd(NEW, ["3.5.21"; 3]).await;
    edit_node(&world, "n2", |it| it.refuses = Some("update-control-plane"));
    let file = cluster("v1.34.3", 1, "");
    fail_to_converge(&engine, file.clone()).await;
    assert_eq!(etcd_versions(&world), ["3.5.32-0", "3.5.21", "3.5.21"]);
    assert_eq!(recipients(&world, "update-control-plane"), ["n1"]);
    edit_node(&world, "n2", |it| it.refuses = None);
    let operation = begin_apply(&engine, file).await;
    until("n2", || etcd_versions(&world)[1] == "3.5.32-0").await;
    let engine = restart(&world, &store, &engine, &NODES).await;
    done(&engine, &operation).await;
    assert_eq!(recipients(&world, "update-control-plane"), THREE.repeat(2));
}

#[test]
fn a_release_is_out_of_support_after_its_last_day() {
    const LAST_DAY_OF_1_31_MS: u64 = 1_762_819_200_000;
    for (version, days, warns) in [
        ("v1.31.4", 0, false),
        ("v1.31.4", 1, true),
        ("v1.99.0", 1, false),
    ] {
        let spec = quorate_spec::resolve::valid(&cluster(version, 1, ""));
        let now = quorate_planner::model::Time(LAST_DAY_OF_1_31_MS + days * 86_400_000);
        let found = crate::observe::versions::support_ended(&spec, now);
        assert_eq!(
            found.is_some_and(|it| it.what.contains("2025-11-11")),
            warns,
            "{version} {days}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_minor_upgrade_is_refused_on_an_external_etcd_that_is_too_old() {
    let file = |version, more| {
        let etcd = "  - {name: n6, address: 10.0.0.6, roles: [etcd]}\n";
        cluster(version, 1, &format!("{etcd}{more}"))
    };
    let (world, _, engine) = bootstrap(World::new(&NODES), file(OLD, "")).await;
    edit_node(&world, "n6", |it| it.etcd.version = "3.4.23".into());
    sleep_secs(5).await;
    let refusals = plan_file(&engine, file(NEW, "")).await.refusals;
    assert_contains(&refusals[0].what, "n6 runs etcd 3.4.23");
    for file in [
        file("v1.32.4", ""),
        file(NEW, "ignorePreflightErrors: [ExternalEtcdVersion]"),
    ] {
        assert_eq!(plan_file(&engine, file).await.refusals, []);
    }
}
