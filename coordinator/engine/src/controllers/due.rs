//! Finds the unattended work that is due. Whether it may start is for the planner to say.

use crate::execute::snapshots;
use crate::observe::{View, certificates};
use crate::operations::{key_rotation, repair};
use crate::shared::Shared;
use quorate_planner::model::{DesiredNode, Formation, NodeName, StepKind, Time};
use quorate_planner::operations::{endpoint_rotation, update};
use quorate_planner::round::Round;
use quorate_planner::unattended::Work;
use quorate_proto::repair::NOSPACE;
use quorate_proto::v1::RepairKind;
use quorate_state::records::UpkeepRecord;
use std::collections::BTreeMap;

const REPAIRS: [RepairKind; 2] = [RepairKind::RenewKubeletCertificates, RepairKind::Defragment];

/// The nodes on which work is due, each with the times of the earlier attempts.
type Nodes = BTreeMap<NodeName, Vec<Time>>;

/// Rounds are frequent during an operation, so it then looks only for the work that can run beside one.
pub fn work(shared: &Shared, view: &View, round: &Round) -> BTreeMap<Work, Nodes> {
    let record = &view.record;
    let facts = &view.facts;
    let desired = &view.desired;
    let mut of_cluster = vec![
        (Work::Snapshot, needs_snapshot(view)),
        (Work::Backup, needs_backup(shared, view)),
        (Work::CephCleanup, facts.untidy_ceph.is_some()),
    ];
    let mut due = BTreeMap::from([(Work::Renewal, to_renew(view))]);
    // A cluster with a single etcd member never gets past this stage.
    let is_bootstrapped = record.formation >= Formation::Bootstrapped;
    if is_bootstrapped {
        due.insert(
            Work::KubeletRenewal,
            to_repair(view, RepairKind::RenewKubeletCertificates),
        );
    }
    if view.operation.is_none() {
        of_cluster.extend([
            (
                Work::EndpointRepair,
                endpoint_rotation::needs_repair(facts, desired),
            ),
            (
                Work::KeyRotation,
                key_rotation::admit::due(shared, view).is_some(),
            ),
        ]);
        let behind = record.update.behind.iter().cloned().map(NodeName);
        due.insert(
            Work::NodeUpdate,
            untried(behind.filter(|node| update::has_returned(facts, desired, node))),
        );
        due.insert(Work::Purge, untried(round.dead.purge.clone()));
        if record.spec.maintenance.auto_repair {
            due.insert(Work::Reboot, untried(round.dead.to_reboot()));
        }
        if is_bootstrapped {
            due.insert(
                Work::Defragmentation,
                to_repair(view, RepairKind::Defragment),
            );
            due.insert(Work::Patch, to_patch(view));
        }
    }
    due.retain(|_, nodes| !nodes.is_empty());
    due.extend(
        of_cluster
            .into_iter()
            .filter_map(|(work, is_due)| is_due.then_some((work, Nodes::new()))),
    );
    due
}

fn untried(nodes: impl IntoIterator<Item = NodeName>) -> Nodes {
    nodes.into_iter().map(|node| (node, Vec::new())).collect()
}

fn needs_snapshot(view: &View) -> bool {
    view.record
        .spec
        .snapshots
        .every_seconds
        .is_some_and(|every| {
            let members = snapshots::members_among(&view.agents, &view.record);
            !snapshots::due(&members, u64::from(every) * 1_000, view.now.0).is_empty()
        })
}

fn needs_backup(shared: &Shared, view: &View) -> bool {
    let record = &view.record;
    let is_due = shared.backups.read(&record.name, |report| report.is_due);
    record.spec.backups.is_some() && is_due == Some(true)
}

/// A failed step may have left new files whose readers still use the old ones.
fn to_renew(view: &View) -> Nodes {
    let facts = &view.facts;
    let desired = &view.desired;
    let expiring = certificates::due(&view.record, &view.agents, view.now)
        .into_iter()
        .flat_map(|renewal| renewal.nodes);
    let failed = facts
        .failures
        .iter()
        .filter(|failure| failure.kind == StepKind::Renew);
    let nodes = expiring.chain(failed.map(|failure| failure.subject.clone()));
    untried(nodes.filter(|node| {
        desired.renewal().is_none() && facts.node(node).connected && !desired.is_being_removed(node)
    }))
}

/// The end of the maintenance window, while it is open.
pub fn window_end(view: &View) -> Option<u64> {
    view.record
        .spec
        .maintenance
        .window
        .as_ref()?
        .end_if_open(view.now.0)
}

/// Each node gets one attempt in a window. A failed patch keeps all of them due, so that `status` shows it between the windows too.
fn to_patch(view: &View) -> Nodes {
    let upkeep = &view.record.upkeep;
    let has_failed =
        view.record.spec.maintenance.window.is_some() && !upkeep.failed_patch.is_empty();
    match window_end(view) {
        None if !has_failed => Nodes::new(),
        Some(end) if !has_failed && end == upkeep.window_end_ms => {
            untried(upkeep.left_out.iter().cloned())
        }
        Some(_) | None => untried(view.desired.nodes.iter().map(|node| node.name.clone())),
    }
}

fn to_repair(view: &View, repair: RepairKind) -> Nodes {
    let is_due = |node: &&DesiredNode| {
        view.record.spec.maintenance.auto_repair
            && has_symptom(view, &node.name, repair) == Some(true)
            && view
                .facts
                .node(&node.name)
                .is_marked(|markers| markers.finished || markers.worker)
            && repair::admit::suits(repair, &node.name.0, &view.desired)
    };
    let with_attempts = |node: &DesiredNode| {
        let repairs = view.record.upkeep.attempts.get(&node.name.0);
        let times = repairs
            .and_then(|repairs| repairs.get(&repair.to_string()))
            .into_iter()
            .flatten();
        (node.name.clone(), times.copied().map(Time).collect())
    };
    view.desired
        .nodes
        .iter()
        .filter(is_due)
        .map(with_attempts)
        .collect()
}

/// The record without the attempts whose symptom or node has gone.
pub fn without_repaired(view: &View) -> UpkeepRecord {
    let mut upkeep = view.record.upkeep.clone();
    upkeep.attempts.retain(|node, attempts| {
        for repair in REPAIRS {
            if has_symptom(view, &NodeName(node.clone()), repair) == Some(false) {
                attempts.remove(&repair.to_string());
            }
        }
        !attempts.is_empty() && view.record.spec.node(node).is_some()
    });
    upkeep
}

/// `None` if the node's report does not tell.
fn has_symptom(view: &View, node: &NodeName, repair: RepairKind) -> Option<bool> {
    view.facts.node(node).markers.known()?;
    let report = view.agents.get(&node.0)?.report.as_ref()?;
    if repair == RepairKind::Defragment {
        let etcd = report
            .etcd
            .as_ref()
            .filter(|etcd| etcd.linearizable && etcd.alarms_known)?;
        return Some(etcd.has_alarm(NOSPACE) || etcd.is_fragmented());
    }
    let mut certificates = report.certificates.iter();
    Some(certificates.any(|certificate| certificate.is_overdue_for_kubelet(view.now.unix())))
}
