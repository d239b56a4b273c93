use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;

const FOUR: [&str; 4] = ["n1", "n2", "n3", "n4"];

async fn cluster(settings: &str) -> Cluster {
    let nodes = kubeadm_nodes(3, 1).replace("[control-plane]", "[control-plane, load-balancer]");
    let endpoint =
        "endpoint: 10.0.0.100:8443\nloadBalancer: {mode: managed, virtualIP: 10.0.0.100}";
    let file = kubeadm_cluster("v1.33.4", &nodes, &format!("{endpoint}\n{settings}\n"));
    bootstrap(World::new(&FOUR), file).await
}

fn request(checks: &[&str]) -> RepairRequest {
    RepairRequest {
        cluster: "c".into(),
        checks: owned(checks),
        ..RepairRequest::default()
    }
}

async fn repair(engine: &Engine, request: RepairRequest) -> Vec<PlannedRepair> {
    let started = engine.repair(WHO, request).await.expect("admitted");
    done(engine, &started.operation).await;
    started.remaining
}

fn confirming(confirmed: Vec<PlannedRepair>) -> RepairRequest {
    RepairRequest {
        confirmed,
        ..request(&[])
    }
}

fn add_finding(world: &World, name: &str, check: CheckName, repair: RepairKind) {
    edit_node(world, name, |node| node.wear.add_finding(check, repair));
}

fn leader(world: &World) -> String {
    let state = world.state();
    let etcd = state.etcd().expect("a cluster");
    etcd.member(etcd.leader.expect("a leader"))
        .expect("a member")
        .name
        .clone()
}

#[tokio::test(start_paused = true)]
async fn members_are_defragmented_by_themselves_out_of_service_and_the_leader_last() {
    let (world, _, engine) = cluster("").await;
    let leader = leader(&world);
    let since = world.state().done.len();
    edit_nodes(&world, &THREE, |it| it.wear.fragmented = true);
    until("all are defragmented", || {
        count_orders(&world, "repair") == 3
    })
    .await;
    let last = &list_operations(&engine).await[0];
    done(&engine, &last.id).await;
    assert_eq!((&*last.kind, &*last.ordered_by), ("repair", "coordinator"));
    assert_eq!(recipients(&world, "repair")[2], leader);
    assert_eq!(
        count_orders(&world, "hand-over"),
        3,
        "one transfer, in which each voter takes part"
    );
    let changes = orders_since(&world, since)
        .into_iter()
        .filter(|it| it == "configure-load-balancer n1");
    assert_eq!(changes.count(), 6, "each leaves and returns once");
}

#[tokio::test(start_paused = true)]
async fn a_full_etcd_is_repaired_even_while_a_member_is_down() {
    let (world, _, _engine) = cluster("").await;
    power_off(&world, &["n3"]).await;
    edit_node(&world, "n2", |it| it.wear.fragmented = true);
    sleep_secs(120).await;
    assert_eq!(
        count_orders(&world, "repair"),
        0,
        "a defragmentation would cost the quorum"
    );
    edit_node(&world, "n2", |it| it.wear.full = true);
    until("the alarm is gone", || !world.state().nodes["n2"].wear.full).await;
}

#[tokio::test(start_paused = true)]
async fn a_repair_that_fails_is_started_three_times() {
    let (world, _, engine) = cluster("").await;
    edit_node(&world, "n4", |it| {
        (it.wear.kubelet_expired, it.refuses) = (true, Some("repair"))
    });
    sleep_secs(3 * 3_600).await;
    let all = list_operations(&engine)
        .await
        .into_iter()
        .filter(|it| it.kind == "repair");
    assert_eq!(Vec::from_iter(all.map(|it| it.state)), ["failed"; 3]);

    edit_node(&world, "n4", |it| {
        (it.wear.kubelet_expired, it.refuses) = (false, None)
    });
    until("the attempts are forgotten", || {
        cluster_record(&engine).upkeep.attempts.is_empty()
    })
    .await;
    edit_node(&world, "n4", |it| it.wear.kubelet_expired = true);
    until("it is renewed", || {
        !world.state().nodes["n4"].wear.kubelet_expired
    })
    .await;
    let state = world.state();
    let is_for_n4 = |it: &Order| matches!(&it.action, Some(Action::SignClient(it)) if it.common_name == "system:node:n4");
    assert!(state.deliveries.iter().any(|it| is_for_n4(&it.0)));
}

#[tokio::test(start_paused = true)]
async fn without_auto_repair_only_the_named_and_confirmed_repairs_run() {
    let (world, _, engine) = cluster("maintenance: {autoRepair: false}").await;
    edit_node(&world, "n1", |it| it.wear.fragmented = true);
    add_finding(&world, "n4", CheckName::Swap, RepairKind::PrepareHost);
    // A worker cannot ask for the repair of a control plane.
    add_finding(
        &world,
        "n4",
        CheckName::EtcdMember,
        RepairKind::RebuildMember,
    );
    sleep_secs(120).await;
    assert_eq!(count_orders(&world, "repair"), 0);

    let plan = async |checks| accepted(engine.plan_repair(WHO, request(checks))).await;
    let all = plan(&[]).await;
    assert_eq!(
        Vec::from_iter(all.repairs.iter().map(|it| &it.kind)),
        ["prepare-host", "defragment"]
    );
    assert!(all.unrepaired.iter().any(|it| it.node == "n4"));
    assert_eq!(plan(&["Swapp"]).await.refusals[0].code, Code::InvalidName);
    let confirmed = plan(&["swap"]).await.repairs;
    add_finding(&world, "n2", CheckName::Swap, RepairKind::PrepareHost);
    repair(&engine, confirming(confirmed)).await;
    assert_eq!(recipients(&world, "repair"), ["n4"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_is_rebuilt_without_touching_its_pods_or_its_identity() {
    let (world, _, engine) = cluster("").await;
    let ids = || Vec::from_iter(world.state().members().iter().map(|it| it.id));
    let before = ids();
    edit_node(&world, "n1", |it| {
        it.etcd.stop();
        it.wear
            .add_finding(CheckName::EtcdMember, RepairKind::RebuildMember);
        it.wear
            .add_finding(CheckName::Swap, RepairKind::PrepareHost);
    });
    sleep_secs(60).await;
    let confirmed = repair(&engine, request(&[])).await;
    assert_eq!(count_orders(&world, "discard-member"), 0);
    assert_eq!(repair(&engine, confirming(confirmed)).await, []);
    assert_eq!(
        (
            voters(&world).len(),
            ids().iter().filter(|it| before.contains(it)).count()
        ),
        (3, 2)
    );
    for kind in ["drain-node", "reset", "delete-node"] {
        assert_eq!(count_orders(&world, kind), 0, "{kind}");
    }
    assert!(world.state().revoked.is_empty());
    assert_eq!(status(&engine).await.health, "healthy");
}

#[tokio::test(start_paused = true)]
async fn any_member_is_rebuilt_on_request_while_the_others_are_sound() {
    let (world, _, engine) = cluster("").await;
    let rebuild = |node: &str| RepairRequest {
        rebuild_member: node.to_owned(),
        ..request(&[])
    };
    repair(&engine, rebuild("n2")).await;
    assert_eq!(recipients(&world, "discard-member"), ["n2"]);

    add_finding(
        &world,
        "n3",
        CheckName::EtcdAlarms,
        RepairKind::RebuildMember,
    );
    for node in ["n2", "n4"] {
        let refusal = engine.repair(WHO, rebuild(node)).await.unwrap_err();
        assert_eq!(refusal.code, Code::RefusedRepair);
    }
    power_off(&world, &["n3"]).await;
    sleep_secs(60).await;
    let refusal = engine.repair(WHO, rebuild("n2")).await.unwrap_err();
    assert_eq!(refusal.code, Code::RefusedQuorumLoss);
}

#[tokio::test(start_paused = true)]
async fn the_member_of_a_reset_machine_is_replaced_and_not_rebuilt() {
    let (world, _, engine) = cluster("").await;
    edit_node(&world, "n2", |it| {
        it.etcd.stop();
        it.markers.prepared.clear();
        it.markers.finished.clear();
    });
    sleep_secs(2).await;
    let request = RepairRequest {
        rebuild_member: "n2".into(),
        ..request(&[])
    };
    let refusal = engine.repair(WHO, request).await.unwrap_err();
    assert_eq!(refusal.next, "quorate node replace n2");
}

#[tokio::test(start_paused = true)]
async fn apply_and_repair_put_back_only_what_the_file_asks_for() {
    let config =
        "{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, proxy: {disabled: true}}";
    let file = kubeadm_file(
        1,
        &format!(
            "ignorePreflightErrors: [ClusterObjects-kubeadm-get-nodes]\nkubernetes:\n  config: {config}\n"
        ),
    );
    let (world, _, engine) = bootstrap(World::new(&["n1", "n2"]), file.clone()).await;
    let missing = [
        (
            ObjectOwner::KubeProxy,
            "DaemonSet kube-system/kube-proxy",
            "",
        ),
        (ObjectOwner::Addon, "Deployment default/old", "removed.yaml"),
        (ObjectOwner::Kubeadm, "ClusterRole kubeadm:get-nodes", ""),
        (ObjectOwner::Dns, "Deployment kube-system/coredns", ""),
        (ObjectOwner::Node, "Node n2", "n2"),
    ]
    .map(|(owner, name, of)| MissingObject {
        owner: owner.into(),
        name: name.into(),
        of: of.into(),
        unseen: false,
    });
    let inventory = |objects: &[MissingObject]| {
        Some(Inventory {
            missing: objects.to_vec(),
            known: true,
        })
    };
    for by_apply in [true, false] {
        edit_node(&world, "n1", |node| {
            node.wear.inventory = inventory(&missing)
        });
        sleep_secs(30).await;
        assert_eq!(status(&engine).await.health, "degraded");
        let plan = plan_file(&engine, file.clone()).await;
        assert_eq!((plan.nothing_to_do, plan.stages[0].steps.len()), (false, 2));
        let since = world.state().done.len();
        match by_apply {
            true => converge(&engine, file.clone()).await,
            false => assert_eq!(repair(&engine, request(&[])).await, []),
        }
        let mut orders = orders_since(&world, since);
        orders.retain(|order| order.starts_with("apply-") || order.starts_with("repair"));
        assert_eq!(orders, ["apply-manifests n1", "repair n2"]);
        assert_eq!(
            world.state().nodes["n1"].wear.inventory,
            inventory(&missing[..3])
        );
        assert!(plan_file(&engine, file.clone()).await.nothing_to_do);
    }
}

#[tokio::test(start_paused = true)]
async fn a_kube_proxy_that_no_agent_has_seen_returns_only_by_name() {
    let (world, _, engine) = cluster("").await;
    let missing = vec![MissingObject {
        owner: ObjectOwner::KubeProxy.into(),
        unseen: true,
        ..MissingObject::default()
    }];
    edit_node(&world, "n1", |node| {
        node.wear.inventory = Some(Inventory {
            missing: missing.clone(),
            known: true,
        })
    });
    sleep_secs(30).await;
    for checks in [&[][..], &["KubeProxy"][..]] {
        let plan = engine.plan_repair(WHO, request(checks)).await.unwrap();
        assert_eq!(plan.repairs.len(), checks.len());
    }
}

#[test]
fn a_stored_repair_keeps_its_form() {
    for (kind, stored) in [
        (RepairKind::Defragment, r#"{"Defragment":{"full":true}}"#),
        (RepairKind::GuardEtcd, r#""GuardEtcd""#),
    ] {
        let stored = format!(r#"{{"cure":{stored},"nodes":{{}},"cured":[]}}"#);
        let part: quorate_planner::model::RepairPart = serde_json::from_str(&stored).unwrap();
        assert_eq!(part.repair.kind(), kind);
        assert_eq!(serde_json::to_string(&part).unwrap(), stored);
    }
}
