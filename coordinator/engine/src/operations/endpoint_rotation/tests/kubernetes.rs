//! Tests rotations of a Kubernetes cluster, where kubeconfigs, API objects and kube-proxy also refer to the endpoint.

use super::*;

const NODES: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "lb"];

/// Three control planes, two workers and a load balancer. The endpoint is the first control plane's address.
async fn formed() -> Cluster {
    let endpoint = format!("endpoint: {OLD}:6443\n");
    let file = balanced_cluster("v1.33.13", &kubeadm_nodes(3, 2), &endpoint);
    bootstrap(World::new(&NODES), file).await
}

/// Asserts that every endpoint reference uses the new address, and that no object names the old one.
fn assert_references_updated(world: &World) {
    let state = world.state();
    let new = format!("{NEW}:6443");
    let objects = &state.kubernetes.objects;
    let references = [
        &objects.kubeadm_endpoint,
        &objects.info_endpoint,
        &objects.proxy_endpoint,
    ];
    assert_eq!(references, [&new; 3]);
    assert!(objects.kubeadm_names.contains(&NEW.to_owned()));
    assert!(
        !objects.kubeadm_names.contains(&OLD.to_owned()),
        "{objects:?}"
    );
    for node in ["n1", "n2", "n3", "n4", "n5"] {
        assert_eq!(state.nodes[node].kubeadm.endpoint, new, "{node}");
        assert_eq!(objects.proxies[node], new, "{node}");
    }
}

/// Kills the engine after each order in turn, up to the last one.
#[tokio::test(start_paused = true)]
async fn a_kubernetes_rotation_finishes_after_an_engine_restart() {
    let mut kill_after = 0;
    loop {
        kill_after += 1;
        let (world, store, engine) = formed().await;
        let before = world.state().done.len();
        let pools = pools_changed(&world);
        let operation = rotate(&engine, 1).await;
        until_orders(&world, &engine, before + kill_after).await;
        let finished = show(&engine).await.rotation.is_none();
        let engine = restart(&world, &store, &engine, &NODES).await;
        done_in_case(&engine, &operation, &format!("killed after {kill_after}")).await;
        assert_at(&world, &engine, NEW, OLD).await;
        assert_references_updated(&world);
        assert_eq!(pools_changed(&world), pools, "killed after {kill_after}");
        engine.stop();
        if finished {
            break;
        }
    }
    // The orders: SANs, probes, objects, kubeconfigs, kube-proxy, then SANs and objects again.
    assert!(kill_after > 3 + 5 + 1 + 5 + 1 + 2, "{kill_after}");
}

#[tokio::test(start_paused = true)]
async fn old_join_commands_are_listed_while_their_tokens_are_valid() {
    let (world, _store, engine) = formed().await;
    let tokens = |ids: &[&str]| world.state().kubernetes.objects.join_tokens = owned(ids);
    tokens(&["before", "ending"]);
    sleep_secs(1).await;
    let plan = engine.plan_rotation(WHO, to_new(0)).await.expect("a plan");
    let named = |it: &String| it.contains("before, ending");
    assert!(plan.warnings.iter().any(named), "{plan:?}");
    let operation = rotate(&engine, 1).await;
    end(&engine, &operation).await;
    tokens(&["before", "since"]);
    sleep_secs(1).await;
    let status = show(&engine).await;
    let lines = status
        .references
        .iter()
        .filter(|it| it.location.contains("token"));
    let lines: Vec<_> = lines
        .map(|it| (it.location.as_str(), it.state.as_str()))
        .collect();
    assert_eq!(lines, [("join commands with the token before", "outside")]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_cluster_info_is_not_reported_as_outdated() {
    let (world, _store, engine) = formed().await;
    world.state().kubernetes.objects.info_endpoint.clear();
    world.state().kubernetes.objects.info_signed = false;
    sleep_secs(1).await;
    let status = show(&engine).await.references;
    let outdated: Vec<_> = status.iter().filter(|it| it.state == "stray").collect();
    assert!(outdated.is_empty() && !status.is_empty(), "{outdated:?}");
}

#[tokio::test(start_paused = true)]
async fn check_reports_outdated_references_and_silent_nodes() {
    let (world, _store, engine) = formed().await;
    // The endpoint's address is only a prefix of this one.
    world.state().kubernetes.objects.info_endpoint = format!("{OLD}0:6443");
    power_off(&world, &["n5"]).await;
    let problems = check_problems(&engine).await;
    for code in ["endpoint-stray", "endpoint-unknown"] {
        let explained = |it: &&Problem| !it.cause.is_empty() && !it.next.is_empty();
        let reported = problems.iter().find(|it| it.code == code);
        assert!(
            reported.filter(explained).is_some(),
            "{code}: {problems:#?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_rollback_resumes_when_it_is_requested_again() {
    let (world, _store, engine) = formed().await;
    soaking(&engine, 600).await;
    for (refused, expected) in [(vec!["set-node-endpoint"], "failed"), (vec![], "done")] {
        world.state().refused = refused.into_iter().collect();
        let rollback = roll_back(&engine).await;
        ends(&engine, &rollback, expected).await;
    }
    assert_at(&world, &engine, OLD, NEW).await;
}

/// The rotation fails before it restarts kube-proxy. One kube-proxy then restarts on its own and picks up the new endpoint.
#[tokio::test(start_paused = true)]
async fn a_rollback_restarts_a_kube_proxy_that_switched_on_its_own() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("restart-kube-proxy");
    let operation = rotate(&engine, 600).await;
    ends(&engine, &operation, "failed").await;
    let old = format!("{OLD}:6443");
    let new = format!("{NEW}:6443");
    {
        let mut state = world.state();
        state.refused.clear();
        state.kubernetes.objects.proxies.insert("n4".into(), old);
    }
    edit_node(&world, "n4", |it| it.kubeadm.proxy_endpoint = new);
    let rollback = roll_back(&engine).await;
    done(&engine, &rollback).await;
    assert_at(&world, &engine, OLD, NEW).await;
    let state = world.state();
    assert_eq!(
        state.nodes["n4"].kubeadm.proxy_endpoint,
        format!("{OLD}:6443")
    );
    assert_eq!(
        state.kubernetes.objects.proxies["n5"], "",
        "kube-proxy on n5 never switched"
    );
}

#[tokio::test(start_paused = true)]
async fn the_address_of_the_kubernetes_service_cannot_be_dropped() {
    let (world, _store, engine) = formed().await;
    let service = "10.96.0.1";
    let refused = engine.set_names(WHO, set_names(&[], &[service])).await;
    assert_eq!(refused.expect_err("it is kept").code, "refused-name");
    // It can still be added to and removed from `certificateNames`.
    for request in [set_names(&[service], &[]), set_names(&[], &[service])] {
        change_names(&engine, request).await;
        assert!(serves(&world, "n2", service));
    }
}
