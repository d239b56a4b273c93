//! Tests the reported health when a member is silent or a component is down.

use crate::testing::finding;
use crate::tests::*;
use quorate_proto::check::fatal;
use quorate_proto::v1::{CheckName, Finding, Problem, RepairKind, Severity};

/// The machine loses power, but its session stays open for another half minute.
#[tokio::test(start_paused = true)]
async fn a_dead_member_does_not_look_healthy_for_long() {
    let (world, _, engine) = three_members().await;
    if let Some(node) = world.state().nodes.get_mut("n3") {
        assert_eq!(node.beats_ms, 2_000, "the test needs heartbeats");
        (node.alive, node.lingers) = (false, true);
    }
    assert_eq!(
        status(&engine).await.health,
        "healthy",
        "not detectable yet"
    );
    sleep_secs(7).await;

    let reported = status(&engine).await;
    assert_eq!(reported.health, "degraded", "{reported:#?}");
    let node = reported.nodes.iter().find(|it| it.name == "n3");
    let node = node.expect("n3 is shown");
    assert!(!node.connected && !node.ready, "{node:?}");
    let now_ms = i64::try_from(world.now_ms()).expect("a time");
    let silent_ms = now_ms - node.last_seen_unix_ms;
    assert!((7_000..8_000).contains(&silent_ms), "{silent_ms}");
    let etcd = reported.etcd.unwrap_or_default();
    assert_eq!((etcd.healthy_voters, etcd.voters), (2, 3));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_degraded_while_a_component_is_down() {
    let (world, _, engine) = unformed(&THREE);
    apply_and_wait(&engine, three_control_planes()).await;
    assert_eq!(status(&engine).await.health, "healthy");

    let problem = Problem::unlisted("x", "it crashes").because("bad flag");
    let finding = |name: &str, severity| finding(name, severity, Some(problem.clone()));
    let up = Severity::Ok;
    let down = Severity::Fatal;
    for (dns, scheduler_of_n2, expected) in [
        ([up, down, down], up, None),
        ([down, down, down], up, Some("DNS")),
        ([up, up, up], down, Some("Scheduler")),
    ] {
        for ((name, node), dns) in world.state().nodes.iter_mut().zip(dns) {
            let scheduler = if name == "n2" { scheduler_of_n2 } else { up };
            node.components = (
                vec![finding("DNS", dns)],
                vec![finding("Scheduler", scheduler)],
            );
        }
        sleep_secs(20).await;
        let reported = status(&engine).await;
        assert_eq!(reported.health, expected.map_or("healthy", |_| "degraded"));
        let conditions = reported.conditions.iter().flat_map(|it| it.finding.clone());
        let failure = expected.map(|name| finding(name, down));
        assert_eq!(Vec::from_iter(conditions), Vec::from_iter(failure));

        let checked = check_lines(&engine).await;
        let findings = checked.into_iter().filter_map(|it| it.finding);
        let findings: Vec<Finding> = findings
            .filter(|it| it.name == "DNS" || it.name == "Scheduler")
            .collect();
        assert_eq!(findings.len(), 4);
        let failed = findings.iter().find(|it| it.severity() == down);
        assert_eq!(failed.map(|it| it.name.as_str()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_point_of_failure_is_named_but_does_not_degrade() {
    let (_world, _, engine) = unformed(&THREE);
    let plan = plan_file(&engine, file(3, false)).await;
    apply_and_wait(&engine, file(3, false)).await;
    let reported = status(&engine).await;
    assert_eq!(reported.health, "healthy");
    assert_eq!(reported.availability, plan.availability);
    let availability = reported.availability.unwrap_or_default();
    let [problem] = &availability.single_points_of_failure[..] else {
        panic!("{availability:#?}");
    };
    assert_eq!(problem.what, "the loss of n1 takes down the endpoint");
    assert!(problem.next.contains("loadBalancer.virtualIP"), "{problem}");
    assert_eq!(
        (availability.tolerates, availability.other_machines),
        (0, 2)
    );
    let (assessed, _) = engine.assess(&reported.name).unwrap();
    assert_eq!(assessed.availability, plan.availability);
}

#[tokio::test(start_paused = true)]
async fn a_failed_check_degrades_until_a_repetition_passes() {
    let (world, store, engine) = three_members().await;
    let full = fatal(CheckName::DiskSpace, Problem::unlisted("x", "full"));
    edit_node(&world, "n2", |node| node.wear.findings.push(full));
    check_problems(&engine).await;
    let engine = restart(&world, &store, &engine, &THREE).await;
    sleep_secs(600).await;
    let reported = status(&engine).await;
    assert_eq!(reported.health, "degraded");
    assert_eq!(reported.conditions[0].key(), "n2/DiskSpace");
    assert!(count_orders(&world, "check") < 30);

    edit_node(&world, "n2", |node| node.wear.findings.clear());
    sleep_secs(65).await;
    assert_eq!(status(&engine).await.health, "healthy");
    let checks = count_orders(&world, "check");
    sleep_secs(120).await;
    assert_eq!(count_orders(&world, "check"), checks);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_node_object_degrades_and_has_a_repair() {
    let (world, _, engine) = unformed(&THREE);
    converge(&engine, kubeadm_file(2, "")).await;
    world.state().kubernetes.nodes.remove("n3");
    sleep_secs(10).await;
    let reported = status(&engine).await;
    assert_eq!(
        (reported.health.as_str(), reported.nodes[2].ready),
        ("degraded", false)
    );
    let first = check_lines(&engine).await.remove(0);
    assert_eq!(
        (first.key().as_str(), &first),
        ("n3/NodeReady", &reported.conditions[0])
    );
    assert_eq!(
        first.finding.unwrap().repair(),
        Some(RepairKind::RestartKubelet)
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_without_its_kubelet_is_not_ready_before_kubernetes_notices() {
    let (world, _, engine) = unformed(&THREE);
    converge(&engine, kubeadm_file(2, "")).await;
    edit_node(&world, "n3", |node| node.kubeadm.run_kubelet(false));
    sleep_secs(7).await;
    let reported = status(&engine).await;
    let states = Vec::from_iter(reported.nodes.iter().map(|it| (it.ready, it.failing)));
    assert_eq!(states, [(true, false), (true, false), (false, true)]);
    let cause = reported.conditions[0].problem().unwrap();
    assert_eq!(reported.nodes[2].detail, cause.what);
    assert_eq!(engine.node_statuses("c").unwrap()["n3"], reported.nodes[2]);
}
