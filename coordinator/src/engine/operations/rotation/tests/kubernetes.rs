//! Tests rotations of a Kubernetes cluster, where kubeconfigs, API objects and kube-proxy also refer to the endpoint.

use super::*;
use crate::engine::tests::{Cluster, bootstrap, done};

const NODES: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "lb"];

/// Three control planes, two workers and a load balancer. The endpoint is the first control plane's address.
async fn formed() -> Cluster {
    let world = World::new(&NODES);
    let mut text = format!(
        "name: c\ndistribution: kubeadm\nversion: v1.33.13\nendpoint: {OLD}:6443\nloadBalancer: {{mode: managed}}\nnodes:\n"
    );
    for n in 1..=5 {
        let role = if n <= 3 { "control-plane" } else { "worker" };
        text.push_str(&format!(
            "  - {{name: n{n}, address: 10.0.0.{n}, roles: [{role}]}}\n"
        ));
    }
    text.push_str(&format!(
        "  - {{name: lb, address: {NEW}, roles: [load-balancer]}}\n"
    ));
    bootstrap(world, text).await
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
        while world.state().done.len() < before + kill_after
            && show(&engine).await.rotation.is_some()
        {
            tokio::time::sleep(TICK).await;
        }
        let finished = show(&engine).await.rotation.is_none();
        let engine = restarted(&world, &store, &engine, &NODES).await;
        let record = end(&engine, &operation).await;
        let problem = record.problem;
        assert_eq!(record.state.as_str(), "done", "{kill_after}: {problem:?}");
        assert_at(&world, &show(&engine).await, NEW, OLD);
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
    let tokens = |ids: &[&str]| {
        let ids = ids.iter().map(|it| (*it).to_owned()).collect();
        world.state().kubernetes.objects.join_tokens = ids;
    };
    tokens(&["before", "ending"]);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let plan = engine.plan_rotation(WHO, to_new(0)).await.expect("a plan");
    let named = |it: &String| it.contains("before, ending");
    assert!(plan.warnings.iter().any(named), "{plan:?}");
    let operation = rotate(&engine, 1).await;
    end(&engine, &operation).await;
    tokens(&["before", "since"]);
    tokio::time::sleep(Duration::from_secs(1)).await;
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
    let delete_cluster_info = |objects: &mut ClusterObjects| {
        objects.info_endpoint.clear();
        objects.info_signed = false;
    };
    delete_cluster_info(&mut world.state().kubernetes.objects);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let status = show(&engine).await.references;
    let outdated: Vec<_> = status.iter().filter(|it| it.state == "stray").collect();
    assert!(outdated.is_empty() && !status.is_empty(), "{outdated:?}");
}

#[tokio::test(start_paused = true)]
async fn check_reports_outdated_references_and_silent_nodes() {
    let (world, _store, engine) = formed().await;
    // The endpoint's address is only a prefix of this one.
    world.state().kubernetes.objects.info_endpoint = format!("{OLD}0:6443");
    world.state().nodes.get_mut("n5").expect("n5").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let answer = engine.check(WHO, CheckRequest::default()).await;
    let lines = answer.expect("check").lines.into_iter();
    let problems: Vec<Problem> = lines.filter_map(|line| line.finding?.problem).collect();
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
    rotate(&engine, 600).await;
    until_stage(&engine, "soak").await;
    for (refused, expected) in [(vec!["set-node-endpoint"], "failed"), (vec![], "done")] {
        world.state().refused = refused.into_iter().collect();
        let request = RollBackEndpointRequest {
            cluster: "c".into(),
        };
        let begun = engine.roll_back_endpoint(WHO, request).await;
        let record = end(&engine, &begun.expect("begun").operation).await;
        assert_eq!(record.state.as_str(), expected, "{:?}", record.problem);
    }
    assert_at(&world, &show(&engine).await, OLD, NEW);
}

/// The rotation fails before it restarts kube-proxy. One kube-proxy then restarts on its own and picks up the new endpoint.
#[tokio::test(start_paused = true)]
async fn a_rollback_restarts_a_kube_proxy_that_switched_on_its_own() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("restart-kube-proxy");
    let operation = rotate(&engine, 600).await;
    assert_eq!(end(&engine, &operation).await.state.as_str(), "failed");
    {
        let mut state = world.state();
        state.refused.clear();
        let old_endpoint = format!("{OLD}:6443");
        state
            .kubernetes
            .objects
            .proxies
            .insert("n4".into(), old_endpoint);
        state
            .nodes
            .get_mut("n4")
            .expect("n4")
            .kubeadm
            .proxy_endpoint = format!("{NEW}:6443");
    }
    let request = RollBackEndpointRequest {
        cluster: "c".into(),
    };
    let begun = engine.roll_back_endpoint(WHO, request).await;
    done(&engine, &begun.expect("begun").operation).await;
    assert_at(&world, &show(&engine).await, OLD, NEW);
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
    let service = || vec!["10.96.0.1".to_owned()];
    let names = |add: Vec<String>, drop: Vec<String>| SetNamesRequest {
        cluster: "c".into(),
        add,
        drop,
    };
    let refused = engine.set_names(WHO, names(vec![], service())).await;
    assert_eq!(refused.expect_err("it is kept").code, "refused-name");
    // It can still be added to and removed from `certificateNames`.
    for request in [names(service(), vec![]), names(vec![], service())] {
        let begun = engine.set_names(WHO, request).await.expect("begun");
        done(&engine, &begun.operation).await;
        assert!(serving(&world, "n2").contains(&service()[0]));
    }
}
