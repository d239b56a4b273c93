//! Every order may be run twice and killed anywhere: what is there in the end is the same.
//!
//! - the table: how that is tried for each kind of order, or which other test does it;
//! - [`world`]: where an order is run, and what it leaves; [`machine`]: the programs there;
//! - [`etcd`], [`kubeadm`], [`objects`]: the orders, each with what it finds.

mod etcd;
mod kubeadm;
mod machine;
mod objects;
mod world;

use crate::kube::testing::FakeApi;
use quorate_proto::v1::order::Action;
use std::path::Path;
use world::{Case, State, Told, World, differences};

enum Tried {
    Here(Vec<Case>),
    /// It changes nothing.
    Asks,
    /// It needs servers that nobody plays here. A file of the repository, and words of the test there.
    Elsewhere(&'static str, &'static str),
}
use Tried::{Asks, Elsewhere, Here};

macro_rules! table {
    ($($kind:ident => $tried:expr,)+) => {
        /// Asks for a row for each kind of order: without it this does not compile.
        fn row(action: &Action) -> &'static str {
            match action {
                $(Action::$kind(_) => stringify!($kind),)+
            }
        }

        fn table() -> Vec<(&'static str, Tried)> {
            vec![$((stringify!($kind), $tried),)+]
        }
    };
}

const FAULTS: &str = "tests/src/faults/strike.rs";
const MEMBERSHIP: &str = "agent/src/orders/membership/tests.rs";
const PAIRS: &str = "agent/src/host/pair.rs";
/// Orders inside the agent are not gone on with: who has sent them looks first.
const NOT_AGAIN: &str = "agent/src/runner/recover.rs";

table! {
    // But for its mark, which is one write.
    Preflight => Asks,
    Install => Here(vec![
        kubeadm::install_beside_packages(),
        kubeadm::install_beside_swap_that_is_off(),
        kubeadm::install_artifacts(),
    ]),
    CreateAuthority => Here(vec![etcd::create_authority(), kubeadm::create_authority()]),
    Init => Elsewhere(FAULTS, "AgentKilledAtSyncs"),
    ExportJoinMaterial => Here(vec![etcd::export()]),
    PrepareMember => Here(vec![etcd::prepare_member(), kubeadm::prepare_member()]),
    AddMember => Elsewhere(MEMBERSHIP, "a_second_member_joins_and_leaves"),
    StartMember => Elsewhere(FAULTS, "AgentKilledAtSyncs"),
    PromoteMember => Elsewhere(MEMBERSHIP, "a_second_member_joins_and_leaves"),
    RemoveMember => Elsewhere(MEMBERSHIP, "a_second_member_joins_and_leaves"),
    FinishMember => Elsewhere(FAULTS, "AgentKilledAtSyncs"),
    JoinWorker => Here(vec![kubeadm::join_worker()]),
    ConfigureLoadBalancer => Here(vec![etcd::configure_load_balancer()]),
    ApplyManifests => Here(vec![objects::apply_manifests()]),
    // Each of its kubeadm phases creates or updates an object.
    UploadConfig => Elsewhere("agent/src/orders/kubeadm/upload_config.rs", "only_objects_whose_documents_changed_are_written"),
    ConfigureNode => Here(vec![objects::configure_node()]),
    DeleteNode => Here(vec![objects::delete_node()]),
    Reset => Here(vec![etcd::reset(), kubeadm::reset()]),
    SignClient => Here(vec![etcd::sign_client()]),
    Check => Asks,
    SetServingNames => Elsewhere(PAIRS, "killed_ahead_of_each_effect_the_pair_is_whole_again"),
    ProbeEndpoint => Asks,
    SetClusterEndpoint => Here(vec![objects::set_cluster_endpoint()]),
    SetNodeEndpoint => Here(vec![kubeadm::set_node_endpoint()]),
    RestartKubeProxy => Here(vec![objects::restart_kube_proxy()]),
    RenewCertificates => Elsewhere(PAIRS, "killed_ahead_of_each_effect_the_pair_is_whole_again"),
    ApproveServing => Elsewhere(NOT_AGAIN, "the agent stopped while it ran"),
    DrainNode => Here(vec![objects::drain_node()]),
    StopServing => Here(vec![etcd::stop_serving(), kubeadm::stop_serving()]),
    TakeSnapshot => Elsewhere("agent/src/orders/snapshot/tests.rs", "saved_once_and_whole"),
    SendSnapshot => Asks,
    TaintNode => Here(vec![objects::taint_node()]),
    UntaintNode => Here(vec![objects::untaint_node()]),
    RecoverMember => Elsewhere("agent/src/orders/etcd/tests.rs", "a_survivor_forms_a_cluster_of_one"),
    StopNode => Here(vec![etcd::stop_node(), kubeadm::stop_node()]),
    StartNode => Here(vec![etcd::start_node()]),
    CheckStorage => Here(vec![etcd::check_storage()]),
    // The kernel ends each hold by itself.
    HandOver => Elsewhere("agent/src/host/hold.rs", "the_kernel_ends_every_hold"),
    TakeDown => Here(vec![etcd::take_down()]),
    Measure => Elsewhere(NOT_AGAIN, "the agent stopped while it ran"),
    ReplacePod => Elsewhere(NOT_AGAIN, "the agent stopped while it ran"),
    TryPorts => Asks,
}

#[tokio::test]
async fn every_order_ends_the_same_run_twice_and_killed_ahead_of_each_effect() {
    let api = FakeApi::start().await;
    let mut wrong = Vec::new();
    for (kind, tried) in table() {
        let Here(cases) = tried else { continue };
        for case in cases {
            assert_eq!(row(&case.action), kind, "it stands in another's row");
            wrong.extend(tried_out(&api, &case).await);
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn the_kubelet_is_enabled_by_a_join_and_disabled_by_a_reset() {
    let api = FakeApi::start().await;
    for (case, enabled) in [
        (kubeadm::join_worker(), true),
        (kubeadm::prepare_member(), true),
        (kubeadm::reset(), false),
    ] {
        let world = World::new(&api, case.there);
        world.run(&case, None).await.1.expect("the order succeeds");
        let found = world.machine().unit("kubelet.service").enabled;
        assert_eq!(found, enabled, "{}", row(&case.action));
    }
}

/// What is wrong with it.
async fn tried_out(api: &FakeApi, case: &Case) -> Vec<String> {
    let name = format!("{} ({:?})", row(&case.action), case.distribution);
    let world = World::new(api, case.there);
    let (whole, told) = world.run(case, None).await;
    if let Err(problem) = &told {
        return vec![format!("{name}: {problem}")];
    }
    let state = world.state();
    let mut wrong = Vec::new();
    let mut compare = |after: &str, again: Told, found: State| {
        if again != told {
            wrong.push(format!("{name}, {after}: {again:?} and not {told:?}"));
        }
        let differences = differences(&state, &found);
        wrong.extend(
            differences
                .iter()
                .map(|it| format!("{name}, {after}: {it}")),
        );
    };
    let (_, again) = world.run(case, None).await;
    compare("run twice", again, world.state());
    for number in 0..whole.effects.len() {
        let world = World::new(api, case.there);
        let (killed, _) = world.run(case, Some(number)).await;
        assert!(killed.killed, "{name}: {:?}", killed.effects);
        let (_, again) = world.run(case, None).await;
        let ahead = killed.effects.last().map_or("", String::as_str);
        compare(&format!("killed ahead of {ahead:?}"), again, world.state());
    }
    wrong
}

#[test]
fn what_is_tried_elsewhere_is_there() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for (kind, tried) in table() {
        if let Elsewhere(file, words) = tried {
            let text = std::fs::read_to_string(repository.join(file)).unwrap_or_default();
            assert!(text.contains(words), "{kind}: no {words:?} in {file}");
        }
    }
}
