//! Converts between the repairs that findings name and those that the planner runs.

use quorate_planner::model::NodeCure;
use quorate_proto::v1::RepairKind;

pub fn wire(cure: NodeCure) -> RepairKind {
    match cure {
        NodeCure::RestoreFiles => RepairKind::RestoreFiles,
        NodeCure::PrepareHost => RepairKind::PrepareHost,
        NodeCure::RenewKubeletCertificates => RepairKind::RenewKubeletCertificates,
        NodeCure::StartServices => RepairKind::StartServices,
        NodeCure::DisarmAlarms => RepairKind::DisarmAlarms,
        NodeCure::Defragment { .. } => RepairKind::Defragment,
        NodeCure::RestoreStaticPods => RepairKind::RestoreStaticPods,
        NodeCure::RestartKubelet => RepairKind::RestartKubelet,
        NodeCure::GuardEtcd => RepairKind::GuardEtcd,
        NodeCure::ResetContainerd => RepairKind::ResetContainerd,
        NodeCure::RepairResolver => RepairKind::RepairResolver,
        NodeCure::RestartDns => RepairKind::RestartDns,
    }
}

/// `None` for a repair that is an operation of its own, or that concerns the cluster. `full` says whether etcd has the NOSPACE alarm.
pub fn on_node(cure: RepairKind, full: bool) -> Option<NodeCure> {
    Some(match cure {
        RepairKind::RestoreFiles => NodeCure::RestoreFiles,
        RepairKind::PrepareHost => NodeCure::PrepareHost,
        RepairKind::RenewKubeletCertificates => NodeCure::RenewKubeletCertificates,
        RepairKind::StartServices => NodeCure::StartServices,
        RepairKind::DisarmAlarms => NodeCure::DisarmAlarms,
        RepairKind::Defragment => NodeCure::Defragment { full },
        RepairKind::RestoreStaticPods => NodeCure::RestoreStaticPods,
        RepairKind::RestartKubelet => NodeCure::RestartKubelet,
        RepairKind::GuardEtcd => NodeCure::GuardEtcd,
        RepairKind::ResetContainerd => NodeCure::ResetContainerd,
        RepairKind::RepairResolver => NodeCure::RepairResolver,
        RepairKind::RestartDns => NodeCure::RestartDns,
        RepairKind::RenewCertificates
        | RepairKind::RebuildMember
        | RepairKind::RepairEndpoint
        | RepairKind::RestoreObjects
        | RepairKind::Reboot => return None,
    })
}
