//! A crash loop fails the operation, a cancel ends the wait for the component, and a corrected file then succeeds.

use super::*;
use quorate_model::kubernetes::StaticPod;

const ALL: [&str; 5] = ["n1", "n2", "n3", "n4", "w1"];
const QUIET: Duration = Duration::from_secs(120);

/// The control planes n1 and up, optionally the worker w1, and a `kubernetes.config` that contains `setting`.
fn kubernetes(members: usize, worker: bool, setting: &str) -> PlanRequest {
    let worker = worker.then_some("  - {name: w1, address: 10.0.0.50, roles: [worker]}\n");
    let nodes = kubeadm_nodes(members, 0) + worker.unwrap_or_default();
    let more = "endpoint: 10.0.0.1:6443\nkubernetes: {configFiles: [kubeadm.yaml]}\n";
    let config = format!(
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nresolvConf: /etc/{setting}\n"
    );
    PlanRequest {
        file: kubeadm_cluster("v1.33.13", &nodes, more),
        attachments: [("kubeadm.yaml".to_owned(), config)].into(),
        ..PlanRequest::default()
    }
}

async fn begin(engine: &Engine, plan: PlanRequest) -> String {
    let applied = apply_with_attachments(engine, plan).await;
    applied.expect("applied").0
}

async fn apply_ends(engine: &Engine, plan: PlanRequest, state: &str) -> Problem {
    ends(engine, &begin(engine, plan).await, state).await
}

/// How many orders of this kind the node received, whatever their result.
fn attempts(world: &World, node: &str, kind: &str) -> usize {
    let state = world.state();
    let all = state.received.iter();
    all.filter(|it| it.0 == node && it.1 == kind).count()
}

#[tokio::test(start_paused = true)]
async fn a_crash_loop_ends_the_operation_and_the_corrected_file_goes_through() {
    for (running, name, kind) in [
        (0, "n1", "init"),
        (0, "n1", "finish-member"),
        (3, "n4", "start-member"),
        (3, "n4", "finish-member"),
        (3, "w1", "join-worker"),
    ] {
        let (world, _, engine) = unformed(&ALL);
        if running > 0 {
            apply_ends(&engine, kubernetes(running, false, "broken"), "done").await;
        }
        edit_node(&world, name, |it| it.crashes_at = Some(kind));
        let started = world.now_ms();
        let problem = apply_ends(&engine, kubernetes(4, true, "broken"), "failed").await;
        assert!(
            problem.cause.contains(World::LAST_LINE),
            "{kind}: {problem}"
        );
        assert_eq!(problem.r#where, name);
        assert!(
            world.now_ms() - started < 20_000,
            "{name} {kind} ended late"
        );
        tokio::time::sleep(QUIET).await;
        assert_eq!(attempts(&world, name, kind), 1, "{name} {kind} was retried");

        apply_ends(&engine, kubernetes(4, true, "fixed"), "done").await;
        assert_eq!(voters(&world), ALL[..4]);
        let state = world.state();
        assert!(state.kubernetes.config.contains("fixed"), "{name} {kind}");
        let kubelet = state.nodes[name].kubeadm.kubelet.as_ref().expect("kubelet");
        assert!(kubelet.config.contains("fixed"), "{name} {kind}");
        if running == 0 {
            let etcds = ALL[..4]
                .iter()
                .map(|it| &state.nodes[*it].kubeadm.static_pods[&StaticPod::Etcd].config);
            assert!(etcds.skip(1).all(|it| it.contains("fixed")), "{kind}");
        }
        let resets = state.done.iter().filter(|it| it.1 == "reset");
        let mut served = resets.filter(|it| ALL[..running.max(1)].contains(&it.0.as_str()));
        assert_eq!(served.next(), None);
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_does_not_wait_for_a_node_that_is_away() {
    let (world, _, engine) = unformed(&ALL);
    edit_node(&world, "n2", |it| it.crashes_at = Some("finish-member"));
    edit_node(&world, "n3", |it| it.dies_at = Some("install"));
    let started = world.now_ms();
    apply_ends(&engine, kubernetes(3, false, "broken"), "failed").await;
    assert!(world.now_ms() - started < 20_000);
}

#[tokio::test(start_paused = true)]
async fn the_bootstrap_node_is_installed_again_while_it_holds_the_lock() {
    let (world, _, engine) = unformed(&ALL);
    edit_node(&world, "n1", |it| it.crashes_at = Some("init"));
    apply_ends(&engine, kubernetes(1, false, "broken"), "failed").await;
    edit_node(&world, "n1", |it| {
        it.crashes_at = None;
        it.markers.install = "other artifacts".to_owned();
    });
    tokio::time::sleep(QUIET).await;
    let before = world.state().done.len();
    apply_ends(&engine, kubernetes(1, false, "broken"), "done").await;
    let state = world.state();
    let kinds: Vec<&str> = state.done[before..].iter().map(|it| &*it.1).collect();
    assert_eq!(kinds[..3], ["install", "init", "finish-member"]);
}

#[tokio::test(start_paused = true)]
async fn an_etcd_that_stops_after_its_order_succeeded_is_diagnosed() {
    let (world, _, engine) = unformed(&ALL);
    edit_node(&world, "n1", |it| {
        it.etcd_exits = true;
        it.crashes_at = Some("finish-member");
    });
    let started = world.now_ms();
    let problem = apply_ends(&engine, kubernetes(3, false, "broken"), "failed").await;
    assert!(problem.cause.contains(World::LAST_LINE), "{problem}");
    assert!(world.now_ms() - started < 45_000);
}

#[tokio::test(start_paused = true)]
async fn a_cancel_ends_a_running_wait_and_nothing_is_retried() {
    for kind in ["init", "finish-member"] {
        let (world, _, engine) = unformed(&ALL);
        edit_node(&world, "n1", |it| it.hangs_at = Some(kind));
        let id = begin(&engine, kubernetes(3, false, "broken")).await;
        sleep_secs(30).await;
        let asked = world.now_ms();
        let answer = cancel_operation(&engine, &id).await;
        let finishing = answer.finishing;
        assert!(
            finishing
                .iter()
                .all(|it| it.starts_with("n2") || it.starts_with("n3"))
        );
        let problem = ends(&engine, &id, "cancelled").await;
        assert!(problem.cause.starts_with("n1: not finished"), "{problem}");
        assert!(world.now_ms() - asked < 2_000, "{kind}");
        tokio::time::sleep(QUIET).await;
        assert_eq!(attempts(&world, "n1", kind), 1);

        edit_node(&world, "n1", |it| it.hangs_at = None);
        apply_ends(&engine, kubernetes(3, false, "broken"), "done").await;
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancel_names_the_work_that_cannot_be_interrupted() {
    let (world, _, engine) = unformed(&ALL);
    edit_node(&world, "n1", |it| it.hangs_at = Some("install"));
    let id = begin(&engine, kubernetes(1, false, "any")).await;
    sleep_secs(30).await;
    let answer = cancel_operation(&engine, &id).await;
    let expected = "n1: installing packages, binaries and images (time limit 1800 s)";
    assert_eq!(answer.finishing, [expected]);
}

#[tokio::test(start_paused = true)]
async fn a_corrected_file_replaces_a_wait_for_the_old_one() {
    let (world, _, engine) = unformed(&ALL);
    edit_node(&world, "n1", |it| it.hangs_at = Some("finish-member"));
    begin(&engine, kubernetes(3, false, "broken")).await;
    sleep_secs(30).await;
    edit_node(&world, "n1", |it| it.hangs_at = None);
    let started = world.now_ms();
    apply_ends(&engine, kubernetes(3, false, "fixed"), "done").await;
    assert!(world.now_ms() - started < 60_000);
}

#[tokio::test(start_paused = true)]
async fn a_plan_lists_the_step_that_is_running() {
    let (world, _, engine) = unformed(&ALL);
    edit_node(&world, "n1", |it| it.hangs_at = Some("finish-member"));
    begin(&engine, kubernetes(1, false, "any")).await;
    sleep_secs(30).await;
    let plan = engine.plan(WHO, kubernetes(1, false, "any")).await;
    let plan = plan.expect("a plan");
    let mut steps = plan.stages.iter().flat_map(|stage| &stage.steps);
    assert!(steps.any(|step| step.node == "n1"), "{plan:?}");
}

/// Reports that were read before the add arrive after its result.
#[tokio::test(start_paused = true)]
async fn a_member_list_older_than_the_add_does_not_end_the_join() {
    let (world, _, engine) = unformed(&THREE);
    world.state().list_delay_ms = 700;
    converge(&engine, file(3, false)).await;
    let counts = ["add-member", "remove-member", "reset"].map(|it| count_orders(&world, it));
    assert_eq!(counts, [2, 0, 0]);
}
