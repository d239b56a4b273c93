//! A machine gets no more than the cluster and the roles of its join token.

use super::*;
use quorate_spec::file::Role;

const SCOPE: &str = "refused-token-scope";

async fn formed() -> Cluster {
    bootstrap(World::new(&["n1", "n2", "n3"]), kubeadm_file(1, "")).await
}

#[tokio::test(start_paused = true)]
async fn no_file_and_no_replacement_gives_a_machine_more() {
    let (_world, _, engine) = formed().await;
    enrolled_for(&engine, "n3", "c", Role::Worker).await;
    let with = |roles: &str| {
        kubeadm_file(
            1,
            &format!("  - {{name: n3, address: 10.0.0.3, roles: [{roles}]}}\n"),
        )
    };
    let balancing = with("worker, load-balancer") + "loadBalancer: {mode: managed}\n";
    let elsewhere =
        "{name: d, distribution: etcd, nodes: [{name: n3, address: 10.0.0.3, roles: [etcd]}]}";
    for file in [
        with("control-plane"),
        with("control-plane, worker"),
        balancing,
        elsewhere.into(),
    ] {
        let refusals = plan_file(&engine, file.clone()).await.refusals;
        assert!(
            refusals.iter().any(|it| it.code == SCOPE),
            "{file}{refusals:?}"
        );
    }
    assert_code(apply(&engine, with("control-plane")).await, SCOPE);
    assert_code(
        engine.remove_node(WHO, replace_with("n1", "n3")).await,
        SCOPE,
    );
    converge(&engine, with("worker")).await;
}

#[tokio::test(start_paused = true)]
async fn a_control_plane_may_get_further_roles_in_its_own_cluster() {
    let (_world, _, engine) = formed().await;
    let file = kubeadm_file(
        1,
        "  - {name: n3, address: 10.0.0.3, roles: [control-plane, worker]}\n",
    );
    enrolled_for(&engine, "n3", "other", Role::ControlPlane).await;
    assert_code(apply(&engine, file.clone()).await, SCOPE);
    enrolled_for(&engine, "n3", "c", Role::ControlPlane).await;
    assert_eq!(plan_file(&engine, file).await.refusals, []);
}

#[tokio::test(start_paused = true)]
async fn no_order_reaches_a_machine_that_has_passed_the_checks_in_a_race() {
    let (world, _, engine) = formed().await;
    enrolled_for(&engine, "n1", "c", Role::Worker).await;
    let received = world.state().received.len();
    assert_code(
        engine.shared.deliver("n1", Default::default(), Vec::new()),
        SCOPE,
    );
    assert_eq!(world.state().received.len(), received);
}
