//! The console's advice for each kind of problem. Each `{}` of a sentence is one of its buttons.

use super::button::Button::{self, *};
use super::site::Place;
use super::terminal::{names_command, needs_operator};
use crate::application::remedy;
use quorate_proto::v1::{Code, Problem};

#[derive(Clone, Copy)]
pub struct Row {
    pub sentence: &'static str,
    pub buttons: &'static [Button],
}

const fn row(sentence: &'static str, buttons: &'static [Button]) -> Row {
    Row { sentence, buttons }
}

const REPAIR: Row = row("{}", &[Repair]);
const CHECKS: Row = row("find the cause under {}", &[Checks]);
/// The customer can neither change the cluster file nor use kubectl.
const ASK_VENDOR: Row = row("send the vendor a {}", &[SupportBundle]);

/// The most specific row wins.
pub fn find(problem: &Problem, place: &Place<'_>) -> Option<Row> {
    let by_code = |rows: &[(&[Code], Row)]| {
        let found = rows.iter().find(|(codes, _)| problem.is_one_of(codes));
        found.map(|(_, row)| *row)
    };
    let is_remedy = |(remedy, _): &&(&str, Row)| problem.next.ends_with(remedy);
    let is_plan = place.path.starts_with("/actions/");
    let is_look = ["quorate status", "quorate check"]
        .iter()
        .any(|it| problem.next.starts_with(it));
    (place.repair.map(|_| REPAIR))
        .or_else(|| REMEDIES.iter().find(is_remedy).map(|(_, row)| *row))
        .or_else(|| by_code(IN_PLANS).filter(|_| is_plan))
        .or_else(|| by_code(FOR_CUSTOMERS).filter(|_| place.is_customer))
        .or_else(|| by_code(FOR_ALL))
        .or_else(|| names_command(&problem.next, &["repair"]).then_some(REPAIR))
        .or_else(|| is_look.then_some(CHECKS))
        .or_else(|| (place.is_customer && needs_operator(&problem.next)).then_some(ASK_VENDOR))
}

#[rustfmt::skip]
pub const REMEDIES: &[(&str, Row)] = &[
    (remedy::ACCEPT_NO_BACKUP, row("to update without a backup, tick “Update even if the backup fails” under {}", &[Review])),
    (remedy::ACCEPT_NO_COPY, row("to update without a copy, tick “Update even without a local copy” under {}", &[Review])),
    (remedy::ADD_MACHINES, row("use {}; a worker must first leave the cluster, with {} on its page", &[AddMachines, Remove])),
    (remedy::AWAIT_CHANGE, row("try again once that has ended, or use {}", &[Stop])),
    (remedy::AWAIT_MIGRATION, row("try again once it has ended; if it hangs, ask the vendor, and use {}", &[Interrupt])),
    (remedy::BACKUP_KEY, row("first use “Test the location and download the key” under {}", &[Backups])),
    (remedy::CERTIFICATE, row("under {}, give a certificate for the new name too, or have one issued", &[Https])),
    (remedy::CORRECT_SETTING, row("correct it under {}", &[Settings])),
    (remedy::FREE_MACHINE, row("choose another one from {}", &[Nodes])),
    (remedy::HOSTNAME, row("give it under {}", &[Https])),
    (remedy::LICENCE, row("get a licence from the vendor, and give it under {}", &[Licence])),
    (remedy::OTHER_OPERATION, row("see {}", &[Operations])),
    (remedy::REPAIR_OR_DISCARD, row("repair that and try again, or go back with {}", &[Discard])),
    (remedy::REQUIREMENTS, row("give the machine more, or use “Ignore the vendor's requirements” below", &[])),
    (remedy::RETURN_MACHINE, row("bring that machine back, or {} it", &[Remove])),
    (remedy::SETTING_OR_VENDOR, row("if a setting is the cause, correct it under {} and try again; otherwise send the vendor a {}", &[Settings, SupportBundle])),
    (remedy::STATUS, row("see {}", &[Application])),
];

/// The refusals of a plan, whose options are on the same page.
#[rustfmt::skip]
pub const IN_PLANS: &[(&[Code], Row)] = &[
    (&[Code::RefusedAlive], row("clear “The machine is permanently down”, and update the plan", &[])),
    (&[Code::RefusedAway], row("start the machine; if it will not come back, tick “The machine is permanently down”, and update the plan", &[])),
    (&[Code::RefusedDowntime], row("to reboot it anyway, tick “Reboot even if the cluster is down meanwhile”, and update the plan", &[])),
    (&[Code::RefusedQuorumLoss], row("bring back the machines that are down under {}; to reboot anyway, tick “Reboot even if the cluster is down meanwhile”", &[Nodes])),
    (&[Code::RefusedCoordinators], row("wait for any change of the coordinators to end; they are listed under {}, where an admin can use {}", &[Clusters, AddStandbys])),
    (&[Code::RefusedVolume], row("{} carries the data of a running machine to another; to give the data up, name its claims above, and update the plan", &[Replace])),
];

#[rustfmt::skip]
pub const FOR_CUSTOMERS: &[(&[Code], Row)] = &[
    (&[Code::CrashLoop, Code::PodCannotStart, Code::PodRefused, Code::RolloutIncomplete, Code::EntranceNoPods, Code::ManifestsRefused, Code::ApiRefused],
        row("see its state and logs under {}; if a setting is the cause, correct it under {}; otherwise send the vendor a {}", &[Workloads, Settings, SupportBundle])),
    (&[Code::JobRunning], row("try again once it has ended; if it hangs, ask the vendor, and use {}", &[Interrupt])),
    (&[Code::SinglePointEtcd, Code::SinglePointApiServers, Code::SinglePointEndpoint, Code::SinglePointDns, Code::SinglePointCoordinator],
        row("bring back any machine that is down under {}; with fewer than three, use {}", &[Nodes, AddMachines])),
    (&[Code::SnapshotSingle], row("set up {} to keep copies elsewhere, or use {}", &[Backups, AddMachines])),
    (&[Code::LicenceExpiring], row("get a new licence from the vendor, and give it under {}", &[Licence])),
    (&[Code::VolumeOutgrown], row("raise its size under {}, or use Enlarge under {}", &[Settings, Volumes])),
    (&[Code::HttpsExpiring], row("give a new certificate under {}", &[Https])),
    (&[Code::EntranceUnencrypted], row("choose under {} whether visitors are redirected", &[Https])),
    (&[Code::EntranceNoRoute], row("give this host name under {}; if it is the same already, send the vendor a {}", &[Https, SupportBundle])),
    (&[Code::VolumeBackupsOff], row("set up {}", &[Backups])),
    (&[Code::VolumeBackupStale, Code::BackupIncomplete, Code::BackupOverdue], row("correct any cause that is named, and use {}", &[BackUpNow])),
    (&[Code::ExhaustedBackups], row("wait for them under {}", &[Backups])),
    (&[Code::BackupDamaged], row("restore from another point under {}; to replace a damaged file, delete it at the location, and use {}", &[Backups, BackUpNow])),
    (&[Code::BackupLocation], row("under {}, check the location, endpoint, region and keys; a bucket must exist, and the user quorate must be able to write to a directory", &[Backups])),
    (&[Code::RefusedLocation], row("if something else copies the directory away, tick that box under {}", &[Backups])),
    (&[Code::SwapOn], row("turn swap off on the machine", &[])),
    (&[Code::PortInUse], row("stop and disable the program that has the port", &[])),
    (&[Code::Hostname], row("give the machine the node's name with hostnamectl", &[])),
    (&[Code::ToolMissing], row("install the missing program on the machine", &[])),
    (&[Code::ImagesLost], row("they are imported again in the background; if this stays, send the vendor a {}", &[SupportBundle])),
    (&[Code::FragileLocalVolume, Code::FragileAttachedVolume, Code::HardeningOff], row("only the vendor can change this", &[])),
];

#[rustfmt::skip]
pub const FOR_ALL: &[(&[Code], Row)] = &[
    (&[Code::InvalidNotifications], row("set them up under {}", &[Notifications])),
    (&[Code::NotificationFailed], row("an admin sees why, and sends a test, under {}", &[Notifications])),
    (&[Code::KubeletUnhealthy], row("read the kubelet's {}", &[Logs("kubelet")])),
    (&[Code::ApiNotReady], row("read the API server's {}", &[Logs("kube-apiserver")])),
    (&[Code::ContainerdSilent, Code::ContainerdCri], row("read containerd's {}", &[Logs("containerd")])),
    (&[Code::LoadBalancerDown, Code::LoadBalancerUnknown], row("read HAProxy's {}", &[Logs("haproxy")])),
    (&[Code::KeepalivedFailed, Code::VirtualIpUnheld], row("if this stays, read keepalived's {}", &[Logs("keepalived")])),
    (&[Code::EtcdUnhealthy, Code::EtcdDown, Code::EtcdUnreachable, Code::EtcdUnknown, Code::EtcdAlarmsUnknown, Code::EtcdDoesNotStart, Code::LearnerNotStarted],
        row("read etcd's {}", &[Logs("etcd")])),
    (&[Code::Service, Code::StaticPodNotReady, Code::StaticPodDown, Code::JoinUnfinished, Code::NodeIsolated, Code::NotReady, Code::LogAbsent,
        Code::AgentNoAnswer, Code::OrderInterrupted, Code::VolumeInconsistent, Code::UpdateFailed],
        row("read the node's {}", &[Logs("")])),
    (&[Code::NodeNotReady], row("if the node is cordoned, {} it after its maintenance; otherwise read its {}, or {} it if its machine is gone", &[Uncordon, Logs("kubelet"), Remove])),
    (&[Code::NodeDead], row("a machine that is started again returns to service by itself; if it will not come back, {} or {} it", &[Replace, Remove])),
    (&[Code::AgentAway, Code::MissingNode, Code::NotFoundNode], row("see which machines are connected under {}", &[Nodes])),
    (&[Code::DrainBlocked], row("a pod moves only if its disruption budget allows it; give its workload more replicas, or use {}, and try again", &[AddNode])),
    (&[Code::AgentBug], row("report it with a {}", &[SupportBundle])),
    (&[Code::EtcdDataInTheWay], row("{} the node", &[Replace])),
    (&[Code::RefusedEndpoint], row("first use {}", &[RotateEndpoint])),
    (&[Code::RefusedLastControlPlane], row("while it runs, {} it with another machine", &[Replace])),
    (&[Code::EtcdDegraded, Code::ClusterNotReady, Code::ApiUnavailable, Code::NodesUnknown, Code::VolumeUnknown, Code::QuorumWouldBeLost, Code::NoHeir,
        Code::RefusedNoQuorum, Code::RefusedUnhealthy],
        CHECKS),
    (&[Code::EtcdFull], row("delete objects or keys, and then use {}", &[Repair])),
    (&[Code::EtcdDatabase], row("if its disk is full, free space there or enlarge it; then use {}", &[Repair])),
    (&[Code::Certificate, Code::CertificatesEnded], row("{} the certificates", &[Renew])),
    (&[Code::SnapshotOverdue, Code::SnapshotSingle], row("{} now, which also shows any cause of a failure; only a second member can keep a second copy", &[Snapshot])),
    (&[Code::SinglePointEtcd, Code::SinglePointApiServers, Code::SinglePointDns], row("bring back any machine that is down under {}, or use {}", &[Nodes, AddNode])),
    (&[Code::SinglePointEndpoint], row("give the cluster an address that fails over, and move it there with {}", &[RotateEndpoint])),
    (&[Code::SinglePointCoordinator], row("have three coordinators, with {}", &[AddStandbys])),
    (&[Code::VolumeMissing], row("to get the data from a backup, use {} beside a restore point; only `quorate volume accept-empty` starts without it", &[Restore])),
    (&[Code::VolumeDiskLow], row("enlarge the disk, or carry the volumes to a larger machine with {}", &[Replace])),
    (&[Code::VolumeOutgrown], row("raise its size in the chart's values, or use Enlarge under {}", &[Volumes])),
    (&[Code::MissingTransfer], row("try again once {} shows it as connected", &[Nodes])),
    (&[Code::MissingVolume], row("see {}", &[Volumes])),
    (&[Code::BackupKey], row("give the key that the backups had when this restore point was taken", &[])),
    (&[Code::RefusedBusy, Code::RefusedConflict], row("under {}, wait for the other operation, cancel it, or start it again if it is unfinished", &[Operations])),
    (&[Code::NotFoundOperation], row("see {}", &[Operations])),
    (&[Code::NotFoundCluster], row("see {}", &[Clusters])),
    (&[Code::OperationCancelled, Code::OperationRestored], row("finished steps are kept, and are not repeated if you start it again", &[])),
    (&[Code::OperationFailed], row("correct the cause, and start it again; {} lists the finished steps, which are not repeated", &[Operations])),
    (&[Code::OperationWaited], row("once the cause is gone, start it again; if a machine will not come back, {} it", &[Remove])),
];
