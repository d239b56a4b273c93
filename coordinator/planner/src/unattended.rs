//! Chooses the work that the coordinator starts without a request, and says why the rest waits.
//!
//! Work that takes something down needs an idle cluster with something to spare. Work that protects the cluster gives way to an operation
//! only for [`PATIENCE_MS`], and then runs beside it: an operation can be stuck, paused or left failed for months.

#[cfg(test)]
mod tests;

use crate::health;
use crate::model::{
    ActiveOperation, DesiredNode, Inputs, NodeName, ShutdownTarget, Step, StepFailure, StepKind,
    Time, WaitReason,
};
use crate::operations::repair::signer;
use crate::safety::outage::{self, Outage};
use crate::safety::storage;
use std::collections::{BTreeMap, BTreeSet};

const MINUTE_MS: u64 = 60_000;
pub const PATIENCE_MS: u64 = 30 * MINUTE_MS;
/// The steps of a failed operation were already tried three times. The pause also leaves the cluster to the operator.
const AFTER_FAILURE_MS: u64 = 60 * MINUTE_MS;
/// Each node whose renewal fails holds back the others for this long, so that an operator can keep the fault from spreading.
const FAILED_RENEWAL_MS: u64 = 24 * 60 * MINUTE_MS;
/// The pauses before the second and the third attempt of a repair. After that, it waits until its symptom has gone.
const REPAIR_PAUSES_MS: [u64; 2] = [5 * MINUTE_MS, 60 * MINUTE_MS];

/// The kinds of unattended work, in order of precedence. The names are values of the JSON output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum_macros::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Work {
    Snapshot,
    Backup,
    Purge,
    Reboot,
    EndpointRepair,
    Renewal,
    NodeUpdate,
    KeyRotation,
    KubeletRenewal,
    Defragmentation,
    Patch,
    CephCleanup,
}

/// What is due, and what has become of earlier attempts.
#[derive(Clone, Debug, Default)]
pub struct Backlog {
    pub due: BTreeMap<Work, Due>,
    pub setbacks: BTreeMap<Work, Setback>,
    pub operation_runs: bool,
    pub newly_adopted: bool,
    /// etcd has the NOSPACE alarm, and takes no writes.
    pub etcd_full: bool,
    /// The nodes that a patch has changed and not brought back, until another patch succeeds.
    pub failed_patch: BTreeSet<NodeName>,
}

#[derive(Clone, Debug, Default)]
pub struct Due {
    pub since: Time,
    /// The nodes that need the work, if it is chosen node by node. For a repair, each has the times of its earlier attempts.
    pub nodes: BTreeMap<NodeName, Vec<Time>>,
}

#[derive(Clone, Debug)]
pub enum Setback {
    Failed(Time),
    Refused(Time, String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Agenda {
    /// The operation to start, with its nodes.
    pub operation: Option<(Work, BTreeSet<NodeName>)>,
    /// Steps that need no operation.
    pub steps: Vec<Step>,
    /// What may run outside the cluster's loop.
    pub background: BTreeSet<Work>,
    /// The first reason for each kind of work that waits, as a whole or on a node.
    pub postponed: BTreeMap<Work, Hold>,
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Hold {
    #[error("an operation or a change of etcd's members is unfinished")]
    Busy,
    #[error(
        "an operation or a change of etcd's members is unfinished, and goes first for at most {0} more min"
    )]
    GivesWay(u64),
    #[error("the cluster is stopped, or its data is being recovered")]
    Stopped,
    #[error("the cluster has just been adopted")]
    NewlyAdopted,
    #[error(
        "the last attempt did not succeed, and the next is in {0} min; see: quorate operation list"
    )]
    Backoff(u64),
    #[error("{0}")]
    Refused(String),
    #[error("three attempts on {0} have not helped; to try again: quorate repair")]
    GivenUp(NodeName),
    #[error(
        "the patch of {0} did not finish; fix the cause, then resume by patching any node: quorate node patch NAME"
    )]
    FailedPatch(NodeName),
    #[error(
        "with fewer than three etcd members, clients would notice; to run it anyway: quorate repair"
    )]
    TooFewVoters,
    #[error(transparent)]
    Unsafe(#[from] WaitReason),
}

pub fn choose(cx: Inputs<'_>, backlog: &Backlog) -> Agenda {
    let mut agenda = Agenda::default();
    let mut all = Vec::from_iter(backlog.due.iter().map(|(&work, due)| Case {
        cx,
        backlog,
        work,
        due,
    }));
    all.sort_by_key(|case| !(case.work == Work::Renewal && case.give_way().is_ok()));
    for case in all {
        if let Err(hold) = case.schedule(&mut agenda) {
            agenda.postponed.insert(case.work, hold);
        }
    }
    agenda
}

/// One kind of work that is due.
#[derive(Clone, Copy)]
struct Case<'a> {
    cx: Inputs<'a>,
    backlog: &'a Backlog,
    work: Work,
    due: &'a Due,
}

impl<'a> Case<'a> {
    fn schedule(self, agenda: &mut Agenda) -> Result<(), Hold> {
        let Case {
            cx, backlog, work, ..
        } = self;
        unless(is_stopped(cx).then_some(Hold::Stopped))?;
        match backlog.setbacks.get(&work) {
            Some(Setback::Failed(at)) => self.back_off(*at, AFTER_FAILURE_MS)?,
            Some(Setback::Refused(at, why)) => self
                .back_off(*at, MINUTE_MS)
                .map_err(|_| Hold::Refused(why.clone()))?,
            None => {}
        }
        let can_wait = [
            Work::Renewal,
            Work::KubeletRenewal,
            Work::Defragmentation,
            Work::Patch,
        ]
        .contains(&work);
        unless((can_wait && backlog.newly_adopted).then_some(Hold::NewlyAdopted))?;
        match work {
            Work::Snapshot | Work::Backup => {
                if backlog.operation_runs || cx.facts.membership_lock.is_some() {
                    self.give_way()?;
                }
                agenda.background.insert(work);
                Ok(())
            }
            Work::CephCleanup => self.clean_up_ceph(agenda),
            Work::Renewal => self.renew(agenda),
            Work::Purge | Work::EndpointRepair | Work::KeyRotation => {
                self.start(agenda, |_| Ok(()))
            }
            Work::Reboot => self.start(agenda, |node| self.may_reboot(node)),
            Work::NodeUpdate => self.start(agenda, |node| self.may_update(node)),
            Work::KubeletRenewal if self.is_busy(agenda) => self.renew_kubelet_beside(agenda),
            Work::KubeletRenewal | Work::Defragmentation => {
                self.start(agenda, |node| self.may_repair(node))
            }
            Work::Patch => self.patch(agenda),
        }
    }

    fn nodes(self) -> impl Iterator<Item = &'a DesiredNode> {
        self.due
            .nodes
            .keys()
            .filter_map(move |name| self.cx.desired.node(name))
    }

    fn minutes_left(self, since: Time, pause_ms: u64) -> Option<u64> {
        let left_ms = pause_ms.saturating_sub(self.cx.now.since(since));
        (left_ms > 0).then(|| left_ms.div_ceil(MINUTE_MS))
    }

    fn give_way(self) -> Result<(), Hold> {
        unless(
            self.minutes_left(self.due.since, PATIENCE_MS)
                .map(Hold::GivesWay),
        )
    }

    fn back_off(self, since: Time, pause_ms: u64) -> Result<(), Hold> {
        unless(self.minutes_left(since, pause_ms).map(Hold::Backoff))
    }

    /// A purge may be what ends a join or a removal, so its own admission judges those.
    fn is_busy(self, agenda: &Agenda) -> bool {
        let Inputs { facts, desired, .. } = self.cx;
        let is_unfinished = desired.operation.is_some() || facts.membership_lock.is_some();
        self.backlog.operation_runs
            || agenda.operation.is_some()
            || !agenda.steps.is_empty()
            || (is_unfinished && self.work != Work::Purge)
    }

    /// Starts an operation on the nodes that `admit` lets through.
    fn start(
        self,
        agenda: &mut Agenda,
        admit: impl Fn(&DesiredNode) -> Result<(), Hold>,
    ) -> Result<(), Hold> {
        unless(self.is_busy(agenda).then_some(Hold::Busy))?;
        let mut nodes = BTreeSet::new();
        let mut first_hold = None;
        for node in self.nodes() {
            match admit(node) {
                Ok(()) => nodes.extend([node.name.clone()]),
                Err(hold) => first_hold = first_hold.or(Some(hold)),
            }
        }
        if !nodes.is_empty() || self.due.nodes.is_empty() {
            agenda.operation = Some((self.work, nodes));
        }
        unless(first_hold)
    }

    fn clean_up_ceph(self, agenda: &mut Agenda) -> Result<(), Hold> {
        if self.backlog.operation_runs || self.cx.desired.shutdown().is_some() {
            self.give_way()?;
        }
        agenda.steps.extend(storage::tidy(self.cx));
        Ok(())
    }

    /// A renewal is an operation if it can be. It restarts neither etcd nor an API server, so in the end it waits for no peer either.
    fn renew(self, agenda: &mut Agenda) -> Result<(), Hold> {
        // An operation would end at the failed node again.
        if self.passes_failed_nodes() {
            return self.renew_beside(agenda);
        }
        let is_urgent = self.nodes().any(|node| self.has_expired(node));
        let blockers = |node| outage::blockers(self.cx, node, Outage::Restart, is_urgent);
        let blocker = self.nodes().flat_map(blockers).next();
        match (self.is_busy(agenda), blocker) {
            (false, None) => return self.start(agenda, |_| Ok(())),
            _ if is_urgent => {}
            (false, Some(blocker)) => self.give_way().map_err(|_| blocker)?,
            (true, _) => self.give_way()?,
        }
        self.renew_beside(agenda)
    }

    /// Renews one node, without an operation.
    fn renew_beside(self, agenda: &mut Agenda) -> Result<(), Hold> {
        let facts = self.cx.facts;
        let Some(node) = self.next_to_renew() else {
            return Ok(());
        };
        if let Some(failure) = self.failed_renewal(node) {
            let pause_ms = match failure.is_exhausted() {
                true => AFTER_FAILURE_MS,
                false => MINUTE_MS,
            };
            self.back_off(failure.retry_at, pause_ms)?;
        }
        unless(outage::blockers(self.cx, node, Outage::Restart, true).pop())?;
        let node = node.name.clone();
        if facts.busy(&node) {
            return Err(WaitReason::StepRunning(node).into());
        }
        if facts.node(&node).markers.known().is_none() {
            return Err(WaitReason::StateUnknown(node).into());
        }
        agenda.steps.push(Step::Renew { node });
        Ok(())
    }

    /// A node whose renewal has failed is tried again first, until the others have waited long enough.
    fn next_to_renew(self) -> Option<&'a DesiredNode> {
        let Inputs { facts, desired, .. } = self.cx;
        let is_fit =
            |node: &&DesiredNode| self.has_expired(node) || health::is_usable(facts, desired, node);
        let retry_at = |node: &DesiredNode| self.failed_renewal(node).map(|it| it.retry_at);
        let (failed, untried): (Vec<_>, Vec<_>) =
            self.nodes().partition(|node| retry_at(node).is_some());
        let retried = failed.into_iter().min_by_key(|node| retry_at(node));
        let fit = untried.iter().copied().find(is_fit);
        let chosen = match self.passes_failed_nodes() {
            true => fit.or(retried),
            false => retried.or(fit),
        };
        chosen.or(untried.first().copied())
    }

    /// Whether failed renewals have held the other nodes back for long enough.
    fn passes_failed_nodes(self) -> bool {
        let failures = self.nodes().filter_map(|node| self.failed_renewal(node));
        let failed = failures.count() as u64;
        let has_failed = failed > 0 || self.backlog.setbacks.contains_key(&self.work);
        has_failed && self.cx.now.since(self.due.since) >= FAILED_RENEWAL_MS * failed.max(1)
    }

    fn failed_renewal(self, node: &DesiredNode) -> Option<&'a StepFailure> {
        self.cx.facts.failure(StepKind::Renew, &node.name)
    }

    fn has_expired(self, node: &DesiredNode) -> bool {
        health::has_expired_certificates(self.cx.facts, self.cx.desired, node)
    }

    /// Renews one kubelet at a time, without an operation. Its pods keep running.
    fn renew_kubelet_beside(self, agenda: &mut Agenda) -> Result<(), Hold> {
        let Inputs { facts, desired, .. } = self.cx;
        self.give_way()?;
        unless((agenda.operation.is_some() || !agenda.steps.is_empty()).then_some(Hold::Busy))?;
        let running = facts.running_step(StepKind::Repair);
        unless(running.map(|run| WaitReason::StepRunning(run.on.clone())))?;
        let mut first_hold: Option<Hold> = None;
        for node in self.nodes() {
            let name = node.name.clone();
            let is_leaving = matches!(&desired.operation, Some(ActiveOperation::Removal(removal)) if removal.node == name && removal.is_irreversible() && !removal.rebuilds_member());
            let is_taken = is_leaving || facts.busy(&name);
            match unless(is_taken.then_some(Hold::Busy)).and_then(|()| self.may_repair(node)) {
                Ok(()) => {
                    let signer = signer(self.cx, node);
                    agenda.steps.push(Step::Repair { node: name, signer });
                    break;
                }
                Err(hold) => first_hold = first_hold.or(Some(hold)),
            }
        }
        unless(first_hold)
    }

    /// The node is out of service and has no pods to lose, but it may be a server.
    fn may_reboot(self, node: &DesiredNode) -> Result<(), Hold> {
        let is_unknown = self.cx.facts.node(&node.name).boot_id.known().is_none();
        unless(is_unknown.then(|| WaitReason::StateUnknown(node.name.clone())))?;
        let accept_downtime = false;
        unless(outage::blockers(self.cx, node, Outage::Reboot { accept_downtime }, false).pop())?;
        unless(outage::last_of_anything(self.cx, node))
    }

    /// An update drains the node. If the cluster has no other worker, the operator has accepted that with the apply.
    fn may_update(self, node: &DesiredNode) -> Result<(), Hold> {
        let is_other = |other: &DesiredNode| other.worker && other.name != node.name;
        let is_last = self.cx.desired.nodes.iter().any(is_other)
            && !outage::schedulable_workers(self.cx).any(is_other);
        let has_pods = !self.cx.facts.cordoned.contains(&node.name);
        unless((is_last && has_pods).then(|| WaitReason::LastWorker(node.name.clone())))
    }

    /// A repair that had to wait would hold up the operator's own work.
    fn may_repair(self, node: &DesiredNode) -> Result<(), Hold> {
        let cx = self.cx;
        let name = &node.name;
        if let Some((last, earlier)) = self
            .due
            .nodes
            .get(name)
            .and_then(|attempts| attempts.split_last())
        {
            let pause_ms = REPAIR_PAUSES_MS
                .get(earlier.len())
                .ok_or_else(|| Hold::GivenUp(name.clone()))?;
            self.back_off(*last, *pause_ms)?;
        }
        if self.work == Work::KubeletRenewal {
            unless(signer(cx, node).is_none().then_some(WaitReason::NoCaSource))?;
        } else if !self.backlog.etcd_full {
            unless((cx.facts.voters() < 3).then_some(Hold::TooFewVoters))?;
            unless(outage::blockers(cx, node, Outage::Update, false).pop())?;
        }
        Ok(())
    }

    /// An update that has broken one node would break another in each window.
    fn patch(self, agenda: &mut Agenda) -> Result<(), Hold> {
        let Inputs { facts, desired, .. } = self.cx;
        unless(
            self.backlog
                .failed_patch
                .first()
                .cloned()
                .map(Hold::FailedPatch),
        )?;
        let down = desired
            .nodes
            .iter()
            .find(|node| outage::is_down(self.cx, node));
        unless(down.map(|node| WaitReason::NodeDown(node.name.clone())))?;
        unless(facts.member_list().err())?;
        self.start(agenda, |node| {
            let is_unknown = facts.node(&node.name).boot_id.known().is_none();
            unless(is_unknown.then(|| WaitReason::StateUnknown(node.name.clone())))?;
            unless(outage::last_of_anything(self.cx, node))
        })
    }
}

/// Nothing is to run on a stopped cluster. A new snapshot could displace the one that a recovery has yet to restore.
fn is_stopped(cx: Inputs<'_>) -> bool {
    matches!(&cx.desired.operation, Some(ActiveOperation::Recovery(recovery)) if !recovery.forced)
        || cx
            .desired
            .shutdown()
            .is_some_and(|shutdown| shutdown.wanted != ShutdownTarget::Running)
}

fn unless(hold: Option<impl Into<Hold>>) -> Result<(), Hold> {
    hold.map_or(Ok(()), |hold| Err(hold.into()))
}
