//! Starts the unattended work that the planner chooses, and remembers since when each kind is due and when it last failed.

#[cfg(test)]
mod tests;

use super::due;
use crate::execute::{LoopState, dispatch};
use crate::observe::View;
use crate::operations::{Admission, endpoint_rotation, key_rotation, maintenance, removal, repair};
use crate::shared::Shared;
use quorate_planner::model::{ActiveOperation, NodeName, Renewal, StepKind, Time};
use quorate_planner::round::Round;
use quorate_planner::unattended::{Backlog, Due, Hold, Setback, Work};
use quorate_proto::v1::{PostponedWork, Problem, RemovalRequest, RepairKind};
use quorate_state::{COORDINATOR, ClusterRecord, OperationKind};
use std::collections::{BTreeMap, BTreeSet};

/// Work that was due this recently keeps its turn: an agent that reconnects hides it for a moment.
const FORGET_AFTER_MS: u64 = 60_000;

/// Repairs and patches are missing, because their attempts are in the cluster's record.
const OPERATIONS: [(OperationKind, Work); 6] = [
    (OperationKind::NodeReboot, Work::Reboot),
    (OperationKind::NodeRemove, Work::Purge),
    (OperationKind::EndpointRepair, Work::EndpointRepair),
    (OperationKind::CertificatesRenew, Work::Renewal),
    (OperationKind::NodeUpdate, Work::NodeUpdate),
    (OperationKind::CertificatesRotate, Work::KeyRotation),
];

#[derive(Default)]
pub struct Unattended {
    /// When each kind was first and last seen to be due.
    seen: BTreeMap<Work, (Time, Time)>,
    setbacks: BTreeMap<Work, Setback>,
}

impl Unattended {
    /// Call this when the running operation fails or is cancelled.
    pub fn operation_failed(&mut self, view: &View) {
        let own = view
            .operation
            .as_ref()
            .filter(|operation| operation.ordered_by == COORDINATOR);
        for (kind, work) in OPERATIONS {
            if own.is_some_and(|operation| operation.kind == kind) {
                self.setbacks.insert(work, Setback::Failed(view.now));
            }
        }
    }

    /// Returns whether it has changed something, which the next round must see before other steps start.
    pub async fn run(
        &mut self,
        cx: &mut LoopState,
        admission: &Admission<'_>,
        view: &View,
        round: &Round,
    ) -> Result<bool, Problem> {
        let agenda = (cx.shared.choose)(view.inputs(), &self.backlog(&cx.shared, view, round));
        cx.shared.agendas.set(&cx.cluster, agenda.clone());
        if let Some((work, nodes)) = agenda.operation {
            self.start(admission, view, work, nodes).await?;
            return Ok(true);
        }
        if !agenda.steps.is_empty() {
            let step_of = |kind: StepKind| agenda.steps.iter().find(|step| step.kind() == kind);
            // Beside an operation, the cleanup leaves some chores, which would make it due again at once.
            if step_of(StepKind::TidyCeph).is_some() {
                self.seen.remove(&Work::CephCleanup);
            }
            dispatch::start(cx, view, &Vec::from_iter(&agenda.steps)).await?;
            if let Some(step) = step_of(StepKind::Repair) {
                let repair = RepairKind::RenewKubeletCertificates;
                let node = &step.subject().0;
                let mut record = ClusterRecord::clone(&view.record);
                count_attempt(&mut record, repair, node, view.now);
                let detail = format!("{}: {repair} on {node}", record.name);
                cx.commit(view.update(&record).audit(COORDINATOR, "cure", detail))
                    .await?;
            }
            return Ok(true);
        }
        let upkeep = (!view.is_busy()).then(|| due::without_repaired(view));
        let Some(upkeep) = upkeep.filter(|upkeep| *upkeep != view.record.upkeep) else {
            return Ok(false);
        };
        cx.commit(view.update(&ClusterRecord {
            upkeep,
            ..ClusterRecord::clone(&view.record)
        }))
        .await?;
        Ok(true)
    }

    fn backlog(&mut self, shared: &Shared, view: &View, round: &Round) -> Backlog {
        let record = &view.record;
        let now = view.now;
        let due = BTreeMap::from_iter(due::work(shared, view, round).into_iter().map(
            |(work, nodes)| {
                let since = self
                    .seen
                    .get(&work)
                    .map_or(now, |(first, _)| now.min(*first));
                self.seen.insert(work, (since, now));
                (work, Due { since, nodes })
            },
        ));
        self.seen
            .retain(|_, (_, last)| now.since(*last) < FORGET_AFTER_MS);
        Backlog {
            due,
            setbacks: self.setbacks.clone(),
            operation_runs: view.operation.is_some() || record.update.run.active,
            newly_adopted: record
                .adoption
                .as_ref()
                .is_some_and(|adoption| adoption.is_new(now)),
            etcd_full: view.facts.is_etcd_full(),
            failed_patch: record.upkeep.failed_patch.clone(),
        }
    }

    async fn start(
        &mut self,
        admission: &Admission<'_>,
        view: &View,
        work: Work,
        nodes: BTreeSet<NodeName>,
    ) -> Result<(), Problem> {
        let with = |operation| Some(view.record.with(operation));
        let (kind, record) = match work {
            Work::Snapshot | Work::Backup | Work::CephCleanup => return Ok(()),
            Work::Purge => return self.purge(admission, view, nodes).await,
            Work::KubeletRenewal => {
                return start_repair(admission, view, RepairKind::RenewKubeletCertificates, nodes)
                    .await;
            }
            Work::Defragmentation => {
                return start_repair(admission, view, RepairKind::Defragment, nodes).await;
            }
            Work::EndpointRepair => {
                let rotation = endpoint_rotation::admit::repair_rotation(&view.record);
                (
                    OperationKind::EndpointRepair,
                    with(ActiveOperation::EndpointRotation(rotation)),
                )
            }
            Work::Renewal => {
                let since_unix = view.now.unix();
                (
                    OperationKind::CertificatesRenew,
                    with(ActiveOperation::Renewal(Renewal { since_unix, nodes })),
                )
            }
            Work::NodeUpdate => (OperationKind::NodeUpdate, Some(with_update(view, nodes))),
            Work::KeyRotation => (
                OperationKind::CertificatesRotate,
                key_rotation::admit::due(admission.shared, view),
            ),
            Work::Reboot => {
                let reboot = maintenance::admit::reboot(view.inputs(), &nodes);
                (
                    OperationKind::NodeReboot,
                    with(ActiveOperation::Maintenance(reboot)),
                )
            }
            Work::Patch => (OperationKind::NodePatch, with_patch(view, &nodes)),
        };
        if let Some(record) = record {
            admission.start(kind, record, view.stored).await?;
        }
        Ok(())
    }

    /// Starts the removal of the first node, with the same checks as `quorate node remove NAME --dead`. Each new reason for a refusal is audited.
    async fn purge(
        &mut self,
        admission: &Admission<'_>,
        view: &View,
        mut nodes: BTreeSet<NodeName>,
    ) -> Result<(), Problem> {
        let Some(NodeName(node)) = nodes.pop_first() else {
            return Ok(());
        };
        let request = RemovalRequest {
            node: node.clone(),
            dead: true,
            ..RemovalRequest::default()
        };
        let earlier = self.setbacks.remove(&Work::Purge);
        let Err(problem) = removal::admit::begin(admission, &request).await else {
            return Ok(());
        };
        let cluster = &view.record.name;
        let refusal = format!("{node} was not removed: {}", problem.what);
        self.setbacks
            .insert(Work::Purge, Setback::Refused(view.now, refusal.clone()));
        if !matches!(earlier, Some(Setback::Refused(_, known)) if known == refusal) {
            tracing::warn!(%cluster, %node, %problem, "the removal of a dead node was refused");
            let shared = admission.shared;
            let detail = format!("{cluster}: {refusal}");
            shared
                .audit(COORDINATOR, "node-remove-refused", detail)
                .await?;
        }
        Ok(())
    }
}

fn count_attempt(record: &mut ClusterRecord, repair: RepairKind, node: &str, now: Time) {
    let attempts = record.upkeep.attempts.entry(node.to_owned()).or_default();
    attempts.entry(repair.to_string()).or_default().push(now.0);
}

async fn start_repair(
    admission: &Admission<'_>,
    view: &View,
    repair: RepairKind,
    nodes: BTreeSet<NodeName>,
) -> Result<(), Problem> {
    let mut record = ClusterRecord::clone(&view.record);
    let mut repairs = repair::admit::Repairs::new();
    for NodeName(node) in nodes {
        count_attempt(&mut record, repair, &node, view.now);
        repairs.insert((repair, node), Vec::new());
    }
    let seen = (&view.facts, &*view.desired);
    repair::admit::start(admission, record, view.stored, &repairs, seen, None)
        .await
        .map(drop)
}

/// A worker that has returned gets one operation: if that fails, the next apply takes over.
fn with_update(view: &View, nodes: BTreeSet<NodeName>) -> ClusterRecord {
    let returned = BTreeSet::from_iter(nodes.into_iter().map(|node| node.0));
    let mut record = ClusterRecord::clone(&view.record);
    record.update = record.update.restarted();
    record.update.behind.retain(|node| !returned.contains(node));
    (record.update.run.active, record.update.run.only) = (true, returned);
    record
}

fn with_patch(view: &View, nodes: &BTreeSet<NodeName>) -> Option<ClusterRecord> {
    let seen = view.inputs();
    let end = due::window_end(view)?;
    let patch =
        maintenance::admit::scheduled(seen, nodes, &view.record.upkeep.unpatched, Time(end));
    let mut record = view.record.with(ActiveOperation::Maintenance(patch));
    let upkeep = &mut record.upkeep;
    if upkeep.window_end_ms != end {
        upkeep.left_out = view
            .desired
            .nodes
            .iter()
            .map(|node| node.name.clone())
            .collect();
    }
    upkeep.left_out.retain(|node| !nodes.contains(node));
    upkeep.window_end_ms = end;
    upkeep.unpatched.clear();
    Some(record)
}

/// What waits and why, for `status`.
pub fn describe(shared: &Shared, cluster: &str) -> Vec<PostponedWork> {
    let line = |(work, hold): (Work, Hold)| PostponedWork {
        work: work.to_string(),
        reason: hold.to_string(),
    };
    let agenda = shared.agendas.get(cluster).unwrap_or_default();
    agenda.postponed.into_iter().map(line).collect()
}
