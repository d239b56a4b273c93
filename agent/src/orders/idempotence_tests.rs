//! Checks that every order leaves the same state when it runs twice, or is killed at any point and runs again.
//!
//! [`harness`] runs an order against [`fake_machine`] and a fake API server. [`etcd`], [`kubeadm`] and [`objects`] hold the cases.

mod claims;
mod coordinator;
mod etcd;
mod fake_machine;
mod harness;
mod kubeadm;
mod objects;
mod repair;
mod services;
mod update;

use super::{membership, snapshot};
use crate::kubernetes::testing::FakeApi;
use crate::net::traffic_pause;
use crate::runner::recover::{HostState, Recovery, recover};
use crate::state::journal::{self, Entry};
use Proof::{NeverRestarted, ReadOnly, Run, Test};
use harness::{Case, RunResult, State, TestEnv, differences};
use quorate_proto::v1::Order;
use quorate_proto::v1::order::Action;
use std::collections::BTreeSet;
use std::time::Duration;

/// How a kind of order is shown to be idempotent.
enum Proof {
    /// The harness runs these cases.
    Run(Vec<Case>),
    /// The harness has no etcd API and no packet filter. This test repeats or interrupts the order's work.
    Test(fn()),
    /// The table of order properties says that it changes nothing.
    ReadOnly,
    /// The runner reports it as interrupted instead of starting it a second time.
    NeverRestarted,
}

/// Declares one test for each row.
macro_rules! tests {
    ($($name:ident: $($kind:ident)|+ => $proof:expr,)+) => {
        // Fails to compile while a kind of order has no row.
        const _: fn(Action) = |action| match action {
            $($(Action::$kind(_))|+ => {})+
        };

        $(#[test]
        fn $name() {
            verify(&[$(Action::$kind(Default::default())),+], $proof);
        })+
    };
}

tests! {
    read_only: Preflight | TryPorts | Check | ProbeEndpoint | ProbeVirtualIp | SendSnapshot | SendVolume | Discover | Collect | SurveyNetwork | ProbeNetwork | VerifySnapshot | ListMissing | PreviewCharts | SurveyKeys | ExportKeys | SurveyEntrances | TryEntrances => ReadOnly,
    trial: StartTrial | EndTrial => Test(super::pod_network::tests::a_repeated_trial_quotes_each_node_and_removes_only_its_own),
    adopt: Adopt => Test(super::kubeadm::adoption::tests::adopting_twice_records_the_same_markers),
    drills_and_transfers: Measure | ReplacePod | ReceiveSnapshot => NeverRestarted,
    run_command: RunCommand => NeverRestarted,
    send_backup: SendBackup => Test(super::volumes::tests::a_backup_whose_transfer_has_ended_does_nothing),
    change_membership: AddMember | PromoteMember | RemoveMember => Test(membership::tests::a_second_member_joins_and_leaves),
    take_snapshot: TakeSnapshot => Test(snapshot::tests::a_snapshot_is_verified_and_saved_once),
    recover_member: RecoverMember => Test(super::etcd::tests::a_survivor_forms_a_cluster_of_one_from_its_data),
    transfer_leadership: TransferLeadership => Test(traffic_pause::tests::the_kernel_ends_every_hold),
    install: Install => Run(vec![
        kubeadm::install_beside_packages(),
        kubeadm::install_beside_swap_that_is_off(),
        kubeadm::install_artifacts(),
    ]),
    create_ca: CreateCa => Run(vec![etcd::create_ca(), kubeadm::create_ca()]),
    // For a standalone etcd, Init, StartMember and FinishMember need the real process, so only the host tests interrupt them.
    init: Init => Run(vec![kubeadm::init()]),
    export_join_material: ExportJoinMaterial => Run(vec![etcd::export()]),
    prepare_member: PrepareMember => Run(vec![etcd::prepare_member(), kubeadm::prepare_member(), kubeadm::prepare_first_control_plane()]),
    start_member: StartMember => Run(vec![kubeadm::start_member()]),
    finish_member: FinishMember => Run(vec![kubeadm::finish_member()]),
    set_etcd_servers: SetEtcdServers => Run(vec![kubeadm::set_etcd_servers()]),
    join_worker: JoinWorker => Run(vec![kubeadm::join_worker()]),
    configure_load_balancer: ConfigureLoadBalancer => Run(vec![etcd::configure_load_balancer()]),
    configure_local_proxy: ConfigureLocalProxy => Run(vec![kubeadm::configure_local_proxy(), kubeadm::remove_local_proxy()]),
    spread_dns: SpreadDns => Run(vec![objects::spread_dns()]),
    update_services: UpdateServices => Run(vec![services::update()]),
    write_certificate: WriteCertificate => Run(vec![services::write_certificate()]),
    fit_traefik: FitTraefik => Run(vec![services::fit_traefik()]),
    apply_manifests: ApplyManifests => Run(vec![objects::apply_manifests()]),
    interrupt_jobs: InterruptJobs => Run(vec![objects::interrupt_jobs()]),
    upload_config: UploadConfig => Run(vec![objects::upload_config()]),
    configure_node: ConfigureNode => Run(vec![objects::configure_node()]),
    delete_node: DeleteNode => Run(vec![objects::delete_node()]),
    reset: Reset => Run(vec![etcd::reset(), kubeadm::reset()]),
    sign_client: SignClient => Run(vec![etcd::sign_client()]),
    set_serving_names: SetServingNames => Run(vec![etcd::set_serving_names()]),
    set_cluster_endpoint: SetClusterEndpoint => Run(vec![objects::set_cluster_endpoint()]),
    set_node_endpoint: SetNodeEndpoint => Run(vec![kubeadm::set_node_endpoint()]),
    restart_kube_proxy: RestartKubeProxy => Run(vec![objects::restart_kube_proxy()]),
    renew_certificates: RenewCertificates => Run(vec![etcd::renew_certificates()]),
    approve_serving: ApproveServing => Run(vec![objects::approve_serving()]),
    drain_node: DrainNode => Run(vec![objects::drain_node()]),
    uncordon_node: UncordonNode => Run(vec![objects::uncordon_node()]),
    write_files: WriteFiles => Run(vec![update::write_files()]),
    repair: Repair => Run(vec![repair::start_services(), repair::prepare_host()]),
    request_kubelet_certificate: RequestKubeletCertificate => Test(super::certificates::kubelet::tests::expired_certificates_are_replaced_once),
    // The fake machine does not replace containers, so only the host tests interrupt the restarts.
    rotate_keys: CreateKeys | InstallKeys | PublishKeys | InstallKubeletCa => Test(super::keys::tests::every_stage_is_safe_to_repeat),
    restart_pods: RestartPods => Test(super::nodes::restart::tests::a_controller_loses_one_ready_pod_at_a_time),
    discard_member: DiscardMember => Run(vec![repair::discard_member()]),
    patch_node: PatchNode => Run(vec![repair::patch_node()]),
    reboot: Reboot => Run(vec![update::reboot()]),
    // The fake machine has no dry run of kubeadm and does not replace containers, so only the host tests interrupt these orders.
    updates: PrepareUpdate | UpdateControlPlane | UpdateCluster | UpdateNode => Test(crate::state::rollback::tests::a_resumed_update_goes_back_to_the_original_files),
    stop_serving: StopServing => Run(vec![etcd::stop_serving(), kubeadm::stop_serving()]),
    taint_node: TaintNode => Run(vec![objects::taint_node()]),
    untaint_node: UntaintNode => Run(vec![objects::untaint_node()]),
    stop_node: StopNode => Run(vec![etcd::stop_node(), kubeadm::stop_node()]),
    start_node: StartNode => Run(vec![etcd::start_node()]),
    tidy_ceph: TidyCeph => Test(super::storage::tidy::tests::tidying_stops_at_a_refusal_and_keeps_the_rest_in_the_ledger),
    check_storage: CheckStorage => Run(vec![etcd::check_storage()]),
    coordinator: PrepareCoordinator | StartCoordinator | RemoveCoordinator | RenewContext => Run(coordinator::cases()),
    uninstall: Uninstall | PurgeAgent => Test(super::uninstall::tests::a_second_removal_finds_the_same),
    change_claims: ChangeClaims => Run(claims::cases()),
    change_directories: ChangeDirectories => Test(super::volumes::tests::directories_are_made_marked_and_deleted_across_kills),
    fill_directories: CopyVolumes | ReceiveVolume => Test(super::volumes::tests::an_interrupted_fill_is_abandoned_and_a_whole_one_is_kept),
    take_down: TakeDown => Run(vec![etcd::take_down()]),
}

fn verify(actions: &[Action], proof: Proof) {
    match proof {
        Run(cases) => run(actions, &cases),
        Test(test) => test(),
        ReadOnly => assert!(actions.iter().all(|it| it.properties().read_only)),
        NeverRestarted => assert!(actions.iter().all(is_interrupted_by_a_restart)),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run(actions: &[Action], cases: &[Case]) {
    let kinds: BTreeSet<_> = cases.iter().map(|it| it.action.kind()).collect();
    assert_eq!(kinds, actions.iter().map(Action::kind).collect());
    let api = FakeApi::start().await;
    for case in cases {
        let wrong = violations(&api, case).await;
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

fn is_interrupted_by_a_restart(action: &Action) -> bool {
    let order = Order {
        action: Some(action.clone()),
        ..Order::default()
    };
    let entry = Entry::new(order, journal::State::Running { unit: "u".into() });
    let found = HostState {
        unit_active: false,
        sealed_exists: true,
        now_ms: entry.at,
    };
    matches!(
        recover(&entry, Duration::MAX, found),
        Recovery::Interrupted(_)
    )
}

#[tokio::test]
async fn the_kubelet_is_enabled_by_a_join_and_disabled_by_a_reset() {
    let api = FakeApi::start().await;
    for (case, enabled) in [
        (kubeadm::join_worker(), true),
        (kubeadm::prepare_member(), true),
        (kubeadm::reset(), false),
    ] {
        let env = TestEnv::new(&api, case.setup);
        env.run(&case, None).await.1.expect("the order succeeds");
        let found = env.machine().unit("kubelet.service").enabled;
        assert_eq!(found, enabled, "{}", case.action.kind());
    }
}

/// Runs the case twice, then kills it before each of its effects and runs it again. Returns every difference from a single run.
async fn violations(api: &FakeApi, case: &Case) -> Vec<String> {
    let name = format!("{} ({:?})", case.action.kind(), case.distribution);
    let env = TestEnv::new(api, case.setup);
    let (whole, result) = env.run(case, None).await;
    if let Err(problem) = &result {
        return vec![format!("{name}: {problem}")];
    }
    let state = env.state();
    let mut wrong = Vec::new();
    let mut compare = |after: &str, again: RunResult, found: State| {
        if again != result {
            wrong.push(format!(
                "{name}, {after}: got {again:?}, expected {result:?}"
            ));
        }
        let differences = differences(&state, &found);
        wrong.extend(
            differences
                .iter()
                .map(|it| format!("{name}, {after}: {it}")),
        );
    };
    let (_, again) = env.run(case, None).await;
    compare("run twice", again, env.state());
    for number in 0..whole.effects.len() {
        let env = TestEnv::new(api, case.setup);
        let (killed, _) = env.run(case, Some(number)).await;
        assert!(killed.killed, "{name}: {:?}", killed.effects);
        let (_, again) = env.run(case, None).await;
        let ahead = killed.effects.last().map_or("", String::as_str);
        compare(&format!("killed before {ahead:?}"), again, env.state());
    }
    wrong
}
