//! Removals and replacements over a small world, in virtual time.

use crate::engine::api::Engine;
use crate::engine::state::SlotRecord;
use crate::engine::testing::World;
use crate::engine::tests::{
    Cluster, apply, bootstrap, converge, done, end, etcd_nodes, start, until, voters,
};
use crate::store::{Key, Store, Transaction};
use quorate_planner::model::{Change, ChangeKind, NodeName, Time};
use quorate_proto::limits::REPORT_AT_WORK_MS;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

mod kubernetes;
mod recalled;
mod replaced;
mod settings;
mod shown;
mod shut_out;

const WHO: &str = "admin/test";
const TICK: Duration = Duration::from_millis(20);

const THREE: [&str; 3] = ["n1", "n2", "n3"];

fn file(members: &[&str]) -> String {
    let head = "name: c\ndistribution: etcd\nendpoint: 10.0.0.99:2379\nloadBalancer: {mode: managed}\nnodes:\n";
    head.to_owned()
        + &etcd_nodes(members)
        + "  - {name: lb, address: 10.0.0.99, roles: [load-balancer]}\n"
}

async fn formed(members: &[&str]) -> Cluster {
    let names: Vec<&str> = members.iter().copied().chain(["lb"]).collect();
    bootstrap(World::new(&names), file(members)).await
}

fn removal(node: &str) -> RemovalRequest {
    RemovalRequest {
        node: node.into(),
        ..RemovalRequest::default()
    }
}

fn replacement(node: &str, successor: &str, address: &str) -> RemovalRequest {
    RemovalRequest {
        replace: true,
        successor: successor.into(),
        address: address.into(),
        ..removal(node)
    }
}

async fn begin(engine: &Engine, request: RemovalRequest) -> String {
    let begun = engine.remove_node(WHO, request).await;
    begun.expect("begun").operation
}

async fn refused(engine: &Engine, request: RemovalRequest) -> Problem {
    let plan = engine.plan_removal(WHO, request.clone()).await;
    let shown = plan.expect("a plan").refusals;
    let problem = engine.remove_node(WHO, request).await.expect_err("refused");
    assert!(shown.iter().any(|it| it.code == problem.code), "{shown:?}");
    problem
}

async fn power_off(world: &World, node: &str) {
    world.state().nodes.get_mut(node).expect("node").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
}

/// Names of the stored wish.
fn cached_cluster(engine: &Engine) -> Vec<String> {
    let record = engine.shared.cluster("c").expect("store").expect("cluster");
    assert!(
        record.active.removal().is_none(),
        "{:?}",
        record.active.removal()
    );
    let nodes = record.spec.nodes.iter();
    nodes.map(|node| node.config.name.clone()).collect()
}

/// Orders since then, as "kind node".
fn orders(world: &World, since: usize) -> Vec<String> {
    let state = world.state();
    let done = state.done[since..].iter();
    done.map(|(node, kind)| format!("{kind} {node}")).collect()
}

fn in_pool(world: &World, node: &str) -> bool {
    let view = world.state().nodes["lb"].balancer.clone();
    let backends = view.unwrap_or_default().backends;
    backends.iter().any(|it| it.name == node)
}

#[tokio::test(start_paused = true)]
async fn a_living_member_leaves_in_order_and_may_come_back() {
    let (world, _store, engine) = formed(&THREE).await;
    let before = world.state().done.len();
    let plan = engine.plan_removal(WHO, removal("n1")).await.expect("plan");
    let numbers = |it: &QuorumEffect| (it.voters, it.quorum, it.tolerance);
    let effects: Vec<_> = plan.quorum.iter().map(numbers).collect();
    assert_eq!(effects, [(3, 2, 1), (2, 2, 0)], "{plan:#?}");
    assert!(
        plan.warnings[0].contains("3 voters tolerate 1"),
        "{plan:#?}"
    );

    // The founder and leader, too.
    let operation = begin(&engine, removal("n1")).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n2", "n3"]);
    assert_eq!(cached_cluster(&engine), ["n2", "n3", "lb"]);
    let orders = orders(&world, before);
    let removed = orders.iter().position(|it| it.starts_with("remove-member"));
    let at = |order: &str| orders.iter().position(|it| it == order);
    let (out, stop, reset) = (
        at("configure-load-balancer lb"),
        at("stop-serving n1"),
        at("reset n1"),
    );
    assert!(
        out < stop && stop < removed && removed < reset && out.is_some(),
        "{orders:?}"
    );
    let drained: Vec<&String> = orders.iter().filter(|it| it.starts_with("drain")).collect();
    assert!(drained.is_empty(), "etcd has no pods: {drained:?}");
    assert_eq!(world.state().revoked, ["n1"]);

    // A file without it changes nothing; with it, it joins again.
    let (_, nothing) = apply(&engine, file(&["n2", "n3"])).await.expect("applied");
    assert!(nothing);
    world.enroll("n1", "n1-again");
    let (operation, _) = apply(&engine, file(&THREE)).await.expect("applied");
    // Its session is another one, which was told nothing of the last.
    let paced = || world.state().nodes["n1"].paced_ms;
    until("n1 to report as at work", || paced() == REPORT_AT_WORK_MS).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), THREE);
    let again = |kind: &str| world.state().done.iter().filter(|it| it.1 == kind).count();
    assert_eq!((again("init"), again("create-authority")), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn connections_have_time_to_end_before_it_stops() {
    let (world, _store, engine) = formed(&THREE).await;
    begin(&engine, removal("n3")).await;
    until("out of the pool", || !in_pool(&world, "n3")).await;
    let out = world.now_ms();
    until("stopped", || !world.state().nodes["n3"].etcd.runs()).await;
    let given = world.now_ms() - out;
    let least = quorate_planner::leaving::CONNECTIONS_END_MS;
    assert!(given >= least, "{given} ms");
}

#[tokio::test(start_paused = true)]
async fn a_dead_member_goes_on_the_operators_word() {
    let (world, _store, engine) = formed(&THREE).await;
    let dead = |node: &str| RemovalRequest {
        dead: true,
        ..removal(node)
    };
    assert_eq!(refused(&engine, dead("n3")).await.code, "refused-alive");
    power_off(&world, "n3").await;
    let away = refused(&engine, removal("n3")).await;
    assert_eq!(away.code, "refused-away");
    assert!(away.next.contains("--dead"), "{away}");
    let before = world.state().done.len();
    let operation = begin(&engine, dead("n3")).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
    assert_eq!(cached_cluster(&engine), ["n1", "n2", "lb"]);
    let orders = orders(&world, before);
    assert!(!orders.iter().any(|it| it.ends_with("n3")), "{orders:?}");
    assert_eq!(world.state().revoked, ["n3"]);
}

/// Its join holds the membership change until it serves, which it never will.
#[tokio::test(start_paused = true)]
async fn a_joiner_that_died_with_its_vote_goes_on_the_operators_word() {
    let (world, store, engine) = formed(&THREE).await;
    power_off(&world, "n3").await;
    let change = Change {
        kind: ChangeKind::Join,
        node: NodeName("n3".into()),
        peer_url: "https://10.0.0.3:2380".into(),
        since: Time(0),
        started: true,
    };
    let slot = Transaction::new().put(Key::slot("c"), &SlotRecord { change });
    store.commit(slot).await.expect("written");
    let request = RemovalRequest {
        dead: true,
        ..removal("n3")
    };
    let operation = begin(&engine, request).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_quorum_is_refused_with_the_numbers() {
    let (world, _store, engine) = formed(&THREE).await;
    power_off(&world, "n2").await;
    let refused_living = refused(&engine, removal("n3")).await;
    assert_eq!(refused_living.code, "refused-quorum-loss");
    let numbers = "1 of 2 voters would be healthy; 2 are needed";
    assert!(refused_living.what.contains(numbers), "{refused_living}");
    power_off(&world, "n3").await;
    let request = RemovalRequest {
        dead: true,
        ..removal("n3")
    };
    let two_down = refused(&engine, request).await;
    assert_eq!(two_down.code, "refused-quorum-loss");
    let numbers = "1 of 3 voters answer; 2 have to agree";
    assert!(two_down.what.contains(numbers), "{two_down}");
    assert_eq!(voters(&world).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_done_is_refused_before_anything_changes() {
    let (world, _store, engine) = formed(&THREE).await;
    let before = world.state().done.len();
    for (request, code) in [
        (removal("n9"), "not-found-node"),
        (removal("lb"), "refused-endpoint"),
        (replacement("n1", "N 9", "10.0.0.9"), "invalid-name"),
        (replacement("n1", "n2", "10.0.0.9"), "invalid-name"),
        (replacement("n1", "n9", "10.0.0.2"), "invalid-address"),
        (replacement("n1", "n9", "127.0.0.1"), "invalid-address"),
        (replacement("n1", "n9", ""), "invalid-address"),
        (replacement("n1", "", "10.0.0.9"), "invalid-address"),
    ] {
        let problem = engine.remove_node(WHO, request.clone()).await;
        let problem = problem.expect_err(code);
        let found = problem.code == code || problem.cause.contains("own address");
        assert!(found, "{request:?}: {problem}");
    }
    assert_eq!(world.state().done.len(), before, "nothing was ordered");
}

#[tokio::test(start_paused = true)]
async fn everything_else_waits_for_a_removal() {
    let (world, _store, engine) = formed(&THREE).await;
    let operation = begin(&engine, removal("n3")).await;
    let asked_again = begin(&engine, removal("n3")).await;
    assert_eq!(asked_again, operation, "the same word begins nothing new");
    let other = engine.remove_node(WHO, removal("n2")).await;
    assert_eq!(other.expect_err("one at a time").code, "refused-busy");
    let applied = apply(&engine, file(&THREE)).await.expect_err("apply");
    assert_eq!(applied.code, "refused-busy");
    let rotation = RotateEndpointRequest {
        cluster: "c".into(),
        to: Some(Endpoint {
            host: "10.0.0.99".into(),
            port: 7379,
        }),
        ..RotateEndpointRequest::default()
    };
    let rotated = engine.rotate_endpoint(WHO, rotation.clone()).await;
    assert_eq!(rotated.expect_err("rotation").code, "refused-busy");
    let renewal = RenewClusterCertificatesRequest {
        cluster: "c".into(),
        nodes: Vec::new(),
    };
    let renewed = engine.renew_cluster_certificates(WHO, renewal).await;
    assert_eq!(renewed.expect_err("renewal").code, "refused-busy");
    done(&engine, &operation).await;

    // And the other way round.
    let begun = engine.rotate_endpoint(WHO, rotation).await.expect("begun");
    let busy = engine.remove_node(WHO, removal("n2")).await;
    assert_eq!(busy.expect_err("rotating").code, "refused-busy");
    done(&engine, &begun.operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_fails_early_leaves_the_member_in_place() {
    let (world, _store, engine) = formed(&THREE).await;
    world.state().refused.insert("stop-serving");
    let operation = begin(&engine, removal("n3")).await;
    let record = end(&engine, &operation).await;
    assert_eq!(record.state.word(), "failed");
    assert_eq!(voters(&world), THREE);
    assert_eq!(cached_cluster(&engine), ["n1", "n2", "n3", "lb"]);
    until("back in the pool", || in_pool(&world, "n3")).await;
    world.state().refused.clear();
    let operation = begin(&engine, removal("n3")).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_etcd_refuses_gives_the_slot_back_and_is_gone_on_with() {
    let (world, _store, engine) = formed(&THREE).await;
    world.state().refused.insert("remove-member");
    let operation = begin(&engine, removal("n3")).await;
    let record = end(&engine, &operation).await;
    assert_eq!(record.state.word(), "failed");
    assert!(engine.shared.slot("c").expect("store").is_none());
    let record = engine.shared.cluster("c").expect("store").expect("cluster");
    assert!(
        record.active.removal().is_some_and(|it| it.stopped),
        "it serves no more"
    );
    world.state().refused.clear();
    let operation = begin(&engine, removal("n3")).await;
    done(&engine, &operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

/// It dies after it was taken out of etcd: said to be dead, the same removal ends.
#[tokio::test(start_paused = true)]
async fn a_machine_that_dies_on_its_way_out_is_given_up_by_the_operator() {
    let (world, _store, engine) = formed(&THREE).await;
    world.state().nodes.get_mut("n3").expect("n3").dies_at = Some("reset");
    begin(&engine, removal("n3")).await;
    until("removed", || voters(&world) == ["n1", "n2"]).await;
    until("dead", || !world.state().nodes["n3"].alive).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let request = RemovalRequest {
        dead: true,
        ..removal("n3")
    };
    let operation = begin(&engine, request).await;
    done(&engine, &operation).await;
    assert_eq!(cached_cluster(&engine), ["n1", "n2", "lb"]);
    assert_eq!(engine.shared.pending("c").expect("store").len(), 0);
}

/// What storage says holds the removal back, with the reason; a yes lets it go on.
#[tokio::test(start_paused = true)]
async fn storage_holds_a_removal_back_until_it_is_well() {
    let with_check = |members: &[&str]| {
        let check = "storage: {check: {command: [/usr/local/sbin/storage-ok]}}\n";
        format!("{}{check}", file(members))
    };
    for waived in [false, true] {
        let world = World::new(&["n1", "n2", "n3", "lb"]);
        let store = Arc::new(Store::in_memory());
        let engine = start(&world, &store);
        let text = with_check(&["n1", "n2", "n3"]);
        converge(&engine, text.clone()).await;
        let plan = PlanRequest {
            file: text.replace("storage-ok", "anything"),
            ..PlanRequest::default()
        };
        let shown = engine.plan(WHO, plan.clone()).await.expect("a plan");
        let request = ApplyRequest {
            plan: Some(plan),
            expected_revision: shown.revision,
        };
        let denied = engine.apply("operator/bob", request).await;
        assert_eq!(denied.expect_err("denied").code, "denied-storage-command");
        world.state().storage = Some("1 of 3 copies".to_owned());
        let request = RemovalRequest {
            node: "n3".into(),
            without_storage: waived,
            ..RemovalRequest::default()
        };
        let operation = begin(&engine, request).await;
        if !waived {
            tokio::time::sleep(Duration::from_secs(120)).await;
            assert_eq!(voters(&world), ["n1", "n2", "n3"]);
            let status = engine.status("admin/test", StatusRequest::default()).await;
            let waits = status.expect("a status").clusters[0].waiting_on.join("; ");
            assert!(
                waits.contains("cannot do without n3: 1 of 3 copies"),
                "{waits}"
            );
            let stopped = world.state().done.iter().any(|it| it.1 == "stop-serving");
            assert!(!stopped, "taken down against its word");
            world.state().storage = None;
        }
        done(&engine, &operation).await;
        assert_eq!(voters(&world), ["n1", "n2"]);
        let asked = world.state().done.iter().any(|it| it.1 == "check-storage");
        assert_eq!(asked, !waived);
    }
}
