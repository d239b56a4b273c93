//! The steps of each order, in the sequence in which the agent takes them.

use crate::Change;
use crate::effects::Effect::{self, *};
use crate::keys::KeyEffect;
use crate::kubernetes::StaticPod::{self, ApiServer, ControllerManager, Etcd, Scheduler};
use crate::node::Start;
use Condition::*;
use Step::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    self, ClusterKey, Code, Distribution, KeyStage, MemberAddress, Order, RepairKind,
};

const CONTROL_PLANE: &[StaticPod] = &[ApiServer, ControllerManager, Scheduler];
const ALL_PODS: &[StaticPod] = &[Etcd, ApiServer, ControllerManager, Scheduler];

pub enum Step<'a> {
    /// Takes between so many milliseconds. An order can be interrupted only while it works or waits.
    Work(u64, u64),
    Apply(Effect<'a>),
    /// Lets etcd's processes react: see [`crate::Model::settle`].
    Settle,
    /// Polls until the condition holds.
    Await(Condition<'a>),
    /// Takes these steps if the condition holds: see [`crate::Execution::branch`].
    If(Condition<'a>, Vec<Step<'a>>),
    /// Keeps, discards or refuses the data that is in etcd's data directory.
    CheckDataDirectory(Start),
    ChangeMembership(Change<'a>),
    /// Asks the storage system, which is not part of the model.
    CheckStorage(&'a v1::CheckStorage),
}

#[derive(Clone, Copy, Debug)]
pub enum Condition<'a> {
    EtcdRuns(Start),
    /// A linearizable read through the node's member succeeds.
    EtcdServes,
    IsMember(u64),
    LacksCa,
    RecoveryIsNew(&'a str),
    MayRestartEtcd,
    ApiReady,
    /// etcd's static pod belongs to another minor version of Kubernetes than this one.
    OtherMinorEtcd(&'a str),
    OtherMinorKubelet(&'a str),
    /// The API server does not start with these kubeadm documents.
    CrashesWith(&'a [String]),
    /// The kubelet of this node can confirm that its pods have ended.
    PodsCanEnd(&'a str),
    /// The order may wait this many seconds, and the pods of an earlier drain are starting.
    AwaitsEvicted(u32),
    DrillIsNew(&'a str),
    /// The pods of this held claim have ended.
    ClaimIsUnused(&'a v1::Claim),
}

/// Concatenates steps, effects and lists of steps.
macro_rules! steps {
    ($($part:expr),* $(,)?) => {
        [$(Vec::<Step>::from($part)),*].into_iter().flatten().collect::<Vec<Step>>()
    };
}

// After the macro, which it uses.
mod volumes;

impl<'a> From<Step<'a>> for Vec<Step<'a>> {
    fn from(step: Step<'a>) -> Self {
        vec![step]
    }
}

impl<'a> From<Effect<'a>> for Vec<Step<'a>> {
    fn from(effect: Effect<'a>) -> Self {
        vec![Apply(effect)]
    }
}

fn when(condition: bool, steps: Vec<Step<'_>>) -> Vec<Step<'_>> {
    if condition { steps } else { Vec::new() }
}

#[rustfmt::skip]
pub(crate) fn of<'a>(order: &'a Order, action: &'a Action) -> Vec<Step<'a>> {
    let cluster = order.cluster.as_ref();
    let cluster_id = cluster.map_or("", |it| &it.id);
    let version = cluster.map_or("", |it| &it.version);
    let documents = cluster.map_or(&[][..], |it| &it.kubeadm_documents);
    let is_kubeadm = cluster.is_some_and(|it| it.distribution() == Distribution::Kubeadm);
    let is_external = cluster.is_some_and(|it| !it.etcd_servers.is_empty());
    let is_server = order.node.as_ref().is_some_and(|it| it.member);
    let is_member = is_server && !is_external;
    let kubeadm = |steps| when(is_kubeadm, steps);
    let api = |steps: Vec<Step<'a>>| steps![Work(10, 500), RequireApi, steps];
    match action {
        // Any node
        Action::Preflight(it) => steps![Work(100, 800), Mark(|m| &mut m.preflight, &it.digest)],
        Action::SurveyNetwork(_) | Action::EndTrial(_) | Action::InterruptJobs(_) | Action::PreviewCharts(_) => api(Vec::new()),
        Action::StartTrial(trial) => api(steps![StartPods(&trial.nodes)]),
        Action::ProbeNetwork(_) => steps![Work(1, 50), ProbeFromPod],
        Action::TryPorts(_) | Action::Collect(_) | Action::RunCommand(_) => steps![Work(1, 50)],
        Action::Check(_) => steps![Work(1, 50), Check],
        Action::Discover(it) => steps![Work(100, 3_000), when(it.cluster, steps![RequireApi]), Discover(it)],
        Action::Adopt(it) => steps![Work(100, 3_000), Adopt(it)],
        Action::Install(it) if it.packages_only => steps![Work(300, 3_000), Mark(|m| &mut m.packages, &it.packages_digest)],
        Action::Install(it) => steps![
            Work(300, 3_000), Mark(|m| &mut m.images, &it.images_digest),
            when(!it.images_only, steps![InstallEtcd, Mark(|m| &mut m.install, &it.digest), Mark(|m| &mut m.packages, &it.packages_digest)]),
        ],
        Action::ConfigureLoadBalancer(it) if it.digest.is_empty() => steps![Work(10, 200), RemoveBalancer],
        Action::ConfigureLoadBalancer(it) => steps![Work(10, 200), ConfigureBalancer(it)],
        Action::ConfigureLocalProxy(it) => steps![Work(10, 200), ConfigureLocalProxy(it)],
        Action::ProbeVirtualIp(it) => steps![Work(10, 200), ProbeVirtualIp(it)],
        Action::CheckStorage(it) => steps![CheckStorage(it)],
        Action::Reset(it) => steps![
            Work(10, 200), RemoveServices, Settle,
            Work(5, 50), DeleteData,
            Work(1, 20), DeleteCertificates,
            when(it.load_balancer, steps![RemoveBalancer]),
            Work(1, 20), ClearMarkers,
        ],

        // Bootstrap and join
        Action::CreateCa(it) => steps![
            Claim, Work(10, 100), If(LacksCa, steps![Keys(KeyEffect::Receive)]), CreateCa, IssueCertificates,
            Work(1, 5), Mark(|m| &mut m.ca, &it.digest),
        ],
        Action::Init(it) => steps![
            RequireClaim,
            kubeadm(steps![StartKubelet, WriteManifests(ALL_PODS)]),
            start_etcd(Start::New, &[]), Await(EtcdServes),
            kubeadm(steps![CreateObjects]),
            Work(1, 20), Mark(|m| &mut m.init, &it.digest),
        ],
        Action::ExportJoinMaterial(it) => steps![RequireCa, Work(1, 30), ExportMaterial(it)],
        Action::PrepareMember(it) => steps![
            Claim, Work(50, 400),
            If(LacksCa, steps![RequireMaterial, Keys(KeyEffect::Receive), CreateCa, when(is_external, steps![MarkIfFirst(&it.digest)]), Work(1, 20)]),
            IssueCertificates,
            kubeadm(steps![StartKubelet]),
            Work(1, 20), Mark(|m| &mut m.prepared, &it.digest),
        ],
        Action::AddMember(it) => steps![ChangeMembership(Change::Add(it))],
        Action::StartMember(it) => steps![
            RequireClaim, Mark(|m| &mut m.finished, ""),
            kubeadm(steps![WriteManifests(&[Etcd])]),
            start_etcd(Start::Join(it.member_id), &it.initial_cluster),
        ],
        Action::PromoteMember(it) => steps![ChangeMembership(Change::Promote(it))],
        Action::FinishMember(it) if is_external => steps![
            RequireClaim,
            WriteEtcdServers, WriteManifests(CONTROL_PLANE),
            api(steps![CreateObjectsIfFirst, RegisterNode, MarkEtcdServers(true), Mark(|m| &mut m.finished, &it.digest)]),
        ],
        Action::SetEtcdServers(_) => steps![
            RequireClaim,
            MarkEtcdServers(false), MoveManifestsAside(&[ApiServer]),
            Work(100, 5_000), WriteEtcdServers, RestoreManifests(CONTROL_PLANE),
            api(steps![MarkEtcdServers(true)]),
        ],
        Action::StopServing(it) if it.for_good && is_external => steps![
            RequireClaim,
            MarkEtcdServers(false), Work(1, 100), MoveManifestsAside(CONTROL_PLANE),
        ],
        Action::FinishMember(it) => steps![
            RequireClaim, Await(EtcdServes),
            kubeadm(steps![StartKubelet, WriteManifests(CONTROL_PLANE), UploadInitialConfig, RegisterNode]),
            Work(10, 200), Mark(|m| &mut m.finished, &it.digest),
        ],
        Action::JoinWorker(it) => steps![
            Claim, RequireMaterial, Work(500, 4_000), StartKubelet, RegisterNode,
            Work(1, 20), Mark(|m| &mut m.worker, &it.digest),
        ],

        // Removal
        Action::DrainNode(it) => api(steps![
            If(AwaitsEvicted(it.ready_seconds), steps![Work(100, 10_000), ForgetEvicted, PostponeDrain]),
            Cordon(&it.name), Work(100, 5_000), Await(PodsCanEnd(&it.name)), EvictPods(&it.name),
        ]),
        Action::TransferLeadership(it) => steps![
            Work(1, 50), If(IsMember(it.leader), steps![Settle, TransferLeadership]),
        ],
        Action::StopServing(it) if it.for_good => steps![
            RequireClaim, Work(1, 100), MoveManifestsAside(ALL_PODS), StopEtcd, Settle, DisableEtcd,
        ],
        Action::StopServing(_) if is_kubeadm => steps![
            RequireClaim, Work(1, 100), MoveManifestsAside(&[ApiServer]),
        ],
        Action::StopServing(_) => steps![
            RequireClaim, Settle, RequireQuorumOfOthers, Settle, TransferLeadership,
            Work(1, 50), StopEtcd, Settle,
        ],
        Action::RemoveMember(it) => steps![ChangeMembership(Change::Remove(it))],
        Action::DeleteNode(it) => api(steps![DeleteNode(it)]),

        // Updates
        Action::WriteFiles(it) => steps![Work(1, 50), WriteFiles(Some(it))],
        Action::PrepareUpdate(it) => steps![Work(300, 3_000), Mark(|m| &mut m.prepared_update, &it.digest)],
        Action::UpdateControlPlane(it) if !it.etcd_image.is_empty() => steps![RequireClaim, Work(100, 5_000), SetEtcdImage(&it.etcd_image)],
        Action::UpdateControlPlane(it) if is_kubeadm => steps![
            RequireClaim, WriteFiles(it.files.as_ref()),
            If(OtherMinorEtcd(version), steps![Await(MayRestartEtcd)]),
            MoveManifestsAside(&[ApiServer]), Work(100, 5_000),
            If(CrashesWith(documents), steps![
                Work(1_000, 10_000), RestoreManifests(&[ApiServer]), Await(ApiReady),
                Fail(Code::UpdateRolledBack, "the change failed, and was rolled back"),
            ]),
            If(OtherMinorEtcd(version), restart_etcd()),
            WriteManifests(if is_external { CONTROL_PLANE } else { ALL_PODS }), Await(ApiReady),
        ],
        Action::UpdateControlPlane(it) => steps![
            RequireClaim, WriteFiles(it.files.as_ref()), Settle, RequireQuorumOfOthers, StopEtcd, Settle,
            Work(100, 2_000), InstallEtcd, EnableEtcd, Settle, Await(EtcdServes),
            Mark(|m| &mut m.install, it.install.as_ref().map_or("", |it| &it.digest)),
        ],
        Action::UpdateCluster(_) => api(steps![UploadConfig]),
        Action::UpdateNode(it) => steps![
            RequireClaim, WriteFiles(it.files.as_ref()), Work(500, 4_000),
            when(is_server, steps![If(OtherMinorKubelet(version), steps![
                when(is_member, steps![Await(MayRestartEtcd)]), RunKubelet(false), Work(100, 3_000),
                when(is_member, restart_etcd()), RunKubelet(true), Await(ApiReady),
            ])]),
            UpdateKubelet,
            Mark(|m| &mut m.install, it.install.as_ref().map_or("", |it| &it.digest)),
        ],
        Action::UncordonNode(it) => api(steps![Uncordon(&it.name)]),
        Action::Reboot(it) => steps![Work(10, 10_000), Reboot(&it.boot_id)],

        // Repairs and patches
        Action::Repair(it) => match it.kind.parse() {
            Ok(RepairKind::Defragment) => steps![Await(EtcdServes), Work(100, 5_000), Defragment],
            Ok(RepairKind::RenewKubeletCertificates) => steps![RequireClaim, Work(10, 200), RenewKubeletCertificate, Work(100, 2_000)],
            Ok(RepairKind::GuardEtcd) => steps![
                RequireClaim, Await(MayRestartEtcd), MoveManifestsAside(&[ApiServer]), restart_etcd(),
                RestoreManifests(&[ApiServer]), Await(ApiReady), MendFindings(it),
            ],
            _ => steps![Work(10, 500), MendFindings(it)],
        },
        Action::RequestKubeletCertificate(_) => steps![Work(1, 30), RequestKubeletCertificate],
        Action::DiscardMember(it) => steps![
            RequireClaim, Work(1, 100), MoveManifestsAside(ALL_PODS), StopEtcd, Settle, DisableEtcd,
            Work(5, 50), DiscardData,
            Work(1, 20), Mark(|m| &mut m.prepared, &it.digest),
            Mark(|m| &mut m.ca, ""), Mark(|m| &mut m.init, ""), Mark(|m| &mut m.finished, ""),
        ],
        Action::PatchNode(it) => steps![Work(300, 5_000), Patch(it)],

        // Snapshots and recovery
        Action::TakeSnapshot(it) => steps![Work(50, 2_000), Await(EtcdServes), SaveSnapshot(&it.snapshot)],
        Action::SendSnapshot(_) | Action::ReceiveSnapshot(_) | Action::VerifySnapshot(_) => steps![Work(50, 2_000)],
        Action::PrepareCoordinator(_) | Action::StartCoordinator(_) | Action::RemoveCoordinator(_) | Action::RenewContext(_) | Action::Uninstall(_) | Action::PurgeAgent(_) => steps![Work(50, 2_000)],
        Action::RecoverMember(it) => steps![
            RequireClaim,
            If(RecoveryIsNew(&it.recovery), steps![
                MoveManifestsAside(ALL_PODS), StopEtcd, Settle,
                Work(10, 2_000), if it.snapshot.is_empty() { RequireData } else { RestoreSnapshot(&it.snapshot) },
                Work(1, 20), BeginRecovery(it),
                Work(1, 20),
            ]),
            EnableEtcd, Settle, Await(EtcdServes), EndRecovery, RestoreManifests(ALL_PODS),
        ],

        // Shutdown, start and drills
        Action::StopNode(_) => steps![
            Work(10, 100), RunBalancer(false), RunKubelet(false),
            when(is_member, steps![RequireClaim, Work(10, 300), StopEtcd, Settle, Work(1, 50), DisableEtcd]),
            Work(1, 20), Mark(|m| &mut m.stopped, cluster_id),
        ],
        Action::StartNode(_) => steps![
            when(is_member, steps![RequireClaim, Work(10, 100), EnableEtcd, Settle]),
            Work(10, 1_000), RunKubelet(true), RunBalancer(true),
            Work(1, 20), Mark(|m| &mut m.stopped, ""),
        ],
        Action::TakeDown(it) => {
            let ms = u64::from(it.seconds) * 1_000;
            let down = steps![BeginDrill(&order.id), RunPart(it.part(), false), Settle, Work(ms, ms)];
            steps![If(DrillIsNew(&order.id), down), RunPart(it.part(), true), Settle]
        }
        Action::Measure(_) => steps![Work(10, 500)],
        Action::ReplacePod(_) | Action::TidyCeph(_) => api(Vec::new()),

        // Certificates and the endpoint
        Action::SignClient(_) => steps![RequireCa, Work(1, 30), SignClient],
        Action::RenewCertificates(it) => steps![
            Work(20, 300), RenewCertificates,
            when(is_member && !it.without_quorum, steps![Settle, Await(EtcdServes)]),
        ],
        Action::ApproveServing(it) => api(steps![ApproveServing(it)]),
        Action::SetServingNames(it) => steps![Work(20, 300), SetServingNames(it)],
        Action::ProbeEndpoint(it) => steps![Work(10, 200), Probe(it)],
        Action::SetClusterEndpoint(it) => api(steps![SetClusterEndpoint(it)]),
        Action::SetNodeEndpoint(it) => steps![Work(10, 1_500), SetNodeEndpoint(it)],
        Action::RestartKubeProxy(it) => api(steps![RestartKubeProxy(it)]),

        // Key rotation
        Action::SurveyKeys(_) => api(Vec::new()),
        Action::CreateKeys(it) => steps![RequireCa, Work(10, 500), Keys(KeyEffect::Create(it))],
        Action::ExportKeys(it) => steps![Work(1, 30), Keys(KeyEffect::Export(it))],
        Action::InstallKeys(it) => {
            let restarts_etcd = is_member && it.keys().any(|it| it == ClusterKey::EtcdCa) && it.stage() != KeyStage::Sign;
            steps![
                RequireClaim, when(restarts_etcd, steps![Await(MayRestartEtcd)]), Work(10, 200), Keys(KeyEffect::Install(it)),
                kubeadm(steps![MoveManifestsAside(&[ApiServer]), Work(100, 5_000)]),
                when(restarts_etcd, restart_etcd()),
                kubeadm(steps![RestoreManifests(&[ApiServer]), Await(ApiReady)]),
            ]
        }
        Action::PublishKeys(it) => api(steps![Keys(KeyEffect::Publish(it))]),
        Action::InstallKubeletCa(_) => steps![RequireClaim, Work(10, 200), Keys(KeyEffect::InstallKubeletCa), Work(100, 2_000)],
        Action::RestartPods(it) => api(steps![
            Work(100, 5_000), Uncordon(&it.node),
            If(AwaitsEvicted(it.ready_seconds), steps![Work(100, 10_000), ForgetEvicted]),
            Keys(KeyEffect::RestartPods(&it.node)),
        ]),

        // Volumes
        Action::ChangeDirectories(it) => volumes::change_directories(it),
        Action::ChangeClaims(it) => api(steps![RequireClaim, volumes::change_claims(it)]),
        Action::CopyVolumes(it) => volumes::copy(it),
        Action::SendVolume(_) | Action::SendBackup(_) => steps![Work(50, 2_000)],
        Action::ReceiveVolume(it) => volumes::receive(it),

        // Other objects in the Kubernetes API
        Action::ListMissing(_) => api(steps![ListDeleted]),
        Action::ApplyManifests(v1::ApplyManifests { put_back: Some(wanted), .. }) => api(steps![CreateDeleted(wanted)]),
        Action::ApplyManifests(it) => api(steps![Mark(|m| &mut m.manifests, &it.digest)]),
        Action::UploadConfig(_) => api(steps![UploadConfig]),
        Action::SpreadDns(_) => api(steps![SpreadDns]),
        Action::UpdateServices(it) => api(steps![UpdateServices(it)]),
        Action::WriteCertificate(_) | Action::FitTraefik(_) | Action::SurveyEntrances(_) => api(steps![Work(1, 300)]),
        Action::TryEntrances(_) => steps![Work(1, 300)],
        Action::ConfigureNode(it) => api(steps![ConfigureNode(it)]),
        // The second `Taint` only checks the Lease again.
        Action::TaintNode(it) => api(steps![Taint(it), Work(1, 300), Taint(it), Work(1, 300), RequireApi, ForceDeletePods(&it.name)]),
        Action::UntaintNode(it) => api(steps![Untaint(&it.name)]),
    }
}

fn restart_etcd<'a>() -> Vec<Step<'a>> {
    steps![
        Await(MayRestartEtcd),
        StopEtcd,
        Settle,
        Work(100, 2_000),
        EnableEtcd,
        Settle,
        Await(EtcdServes),
    ]
}

fn start_etcd(start: Start, initial_cluster: &[MemberAddress]) -> Vec<Step<'_>> {
    steps![
        CheckDataDirectory(start),
        Work(5, 50),
        ConfigureEtcd(start, initial_cluster),
        Settle,
        Await(EtcdRuns(start)),
    ]
}
