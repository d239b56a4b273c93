//! Snapshots of etcd: taken when the newest is too old, on two members of the cluster, and when an operator asks. What there is
//! stands in the members' reports, so that nothing of it has to be remembered here. What one member cannot, another one takes.
//!
//! - [`schedule`]: when one is due.

pub mod schedule;
#[cfg(test)]
mod tests;

use super::handle::unknown_cluster;
use super::lower::Ground;
use super::records::ClusterRecord;
use super::shared::Shared;
use super::wants;
use quorate_planner::intent::Intent;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// Members that hold a snapshot of each time: one may be lost with its machine.
const COPIES: usize = 2;
/// The largest database, 8 GiB, at 20 MiB/s.
const TAKE_SECONDS: u32 = 420;
/// The same over 20 Mbit/s.
const SEND_SECONDS: u32 = 3_600;

/// One member, as its last report shows it.
#[derive(Clone, Debug, PartialEq)]
struct MemberView {
    node: String,
    /// A voter that answers now, with a quorum behind it.
    able: bool,
    leader: bool,
    newest_ms: Option<u64>,
}

/// Members change meanwhile, and their machines have other work.
fn at_work(shared: &Shared, record: &ClusterRecord) -> bool {
    let slot = shared.slot(&record.name).ok().flatten();
    record.operation.is_some() || slot.is_some() || record.shutdown.is_some()
}

fn members(shared: &Shared, record: &ClusterRecord) -> Vec<MemberView> {
    let agents = shared.agents_of(record);
    let view = |node: &str| {
        let agent = agents.get(node)?;
        let report = agent.report.as_deref()?;
        let etcd = report.etcd.as_ref().filter(|etcd| etcd.running);
        Some(MemberView {
            node: node.to_owned(),
            able: agent.connected && etcd.is_some_and(|etcd| !etcd.learner && etcd.linearizable),
            leader: etcd.is_some_and(|etcd| etcd.leader != 0 && etcd.leader == etcd.member_id),
            newest_ms: report
                .snapshots
                .iter()
                .filter_map(|it| u64::try_from(it.taken_unix_ms).ok())
                .max(),
        })
    };
    record
        .spec
        .members()
        .filter_map(|member| view(&member.config.name))
        .collect()
}

/// What members could not do lately, for those who ask why.
#[derive(Default)]
pub struct Failures(Mutex<BTreeMap<(String, String), Problem>>);

impl Failures {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<(String, String), Problem>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn forget(&self, cluster: &str) {
        self.lock().retain(|(of, _), _| of != cluster);
    }

    /// Of a node's last try.
    fn note(&self, cluster: &str, node: &str, result: &Result<SnapshotInfo, Problem>) {
        let key = (cluster.to_owned(), node.to_owned());
        match result {
            Ok(_) => drop(self.lock().remove(&key)),
            Err(problem) => drop(self.lock().insert(key, problem.clone())),
        }
    }

    /// As "node: why", of the nodes that the cluster still has.
    fn of(&self, cluster: &str, nodes: &[MemberView]) -> Vec<String> {
        let failures = self.lock();
        let why = |it: &MemberView| {
            let problem = failures.get(&(cluster.to_owned(), it.node.clone()))?;
            Some(format!("{}: {}", it.node, problem.what))
        };
        nodes.iter().filter_map(why).collect()
    }
}

/// Who is to take one now, so that enough members hold one that is not too old.
fn due(members: &[MemberView], every_ms: u64, now_ms: u64) -> Vec<String> {
    let recent = |member: &MemberView| {
        // A clock that was set back does not make a snapshot last for ever.
        member
            .newest_ms
            .is_some_and(|at| now_ms.abs_diff(at) < every_ms)
    };
    let held = members.iter().filter(|member| recent(member)).count();
    let free = members.iter().filter(|it| it.able && !recent(it));
    choose(free.collect(), COPIES.saturating_sub(held))
}

/// Followers before the leader, and who has waited longest first.
fn choose(mut members: Vec<&MemberView>, count: usize) -> Vec<String> {
    members.sort_by_key(|member| (member.leader, member.newest_ms, member.node.clone()));
    let chosen = members.into_iter().take(count);
    chosen.map(|member| member.node.clone()).collect()
}

async fn take(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    snapshot: &str,
    nodes: Vec<String>,
) -> Vec<(String, Result<SnapshotInfo, Problem>)> {
    let mut asking = JoinSet::new();
    let intent = wants::intent(record);
    for node in nodes {
        let action = Action::TakeSnapshot(TakeSnapshot {
            snapshot: snapshot.to_owned(),
            keep: record.spec.snapshots.keep,
        });
        let order = ground(shared, record, &intent).order(&node, TAKE_SECONDS, action);
        let shared = Arc::clone(shared);
        asking.spawn(async move {
            let patience = Duration::from_secs(u64::from(TAKE_SECONDS) + 5);
            let answer = shared.ask(&node, order, patience).await;
            (node, answer.and_then(taken))
        });
    }
    let results = asking.join_all().await;
    for (node, result) in &results {
        shared.snapshots.note(&record.name, node, result);
    }
    results
}

pub(super) fn ground<'a>(
    shared: &'a Shared,
    record: &'a ClusterRecord,
    intent: &'a Intent,
) -> Ground<'a> {
    Ground {
        record,
        intent,
        epoch: shared.epoch,
        ids: &shared.ids,
        clock_ahead_ms: &|_| 0,
        operation: "",
        artifacts: &|_, _| Vec::new(),
        facts: None,
    }
}

fn taken(done: OrderDone) -> Result<SnapshotInfo, Problem> {
    let result = done.result.unwrap_or_default();
    match (result.status(), result.snapshot) {
        (OrderStatus::Succeeded, Some(info)) => Ok(info),
        (
            OrderStatus::Succeeded
            | OrderStatus::Unspecified
            | OrderStatus::Failed
            | OrderStatus::Refused
            | OrderStatus::Interrupted,
            _,
        ) => Err(result.problem.unwrap_or_default()),
    }
}

// ---- what operators ask

/// Whether anybody could save something now.
pub fn possible(shared: &Shared, record: &ClusterRecord) -> bool {
    members(shared, record).iter().any(|it| it.able)
}

pub async fn create(
    shared: &Arc<Shared>,
    caller: &str,
    request: &CreateSnapshotRequest,
) -> Result<CreateSnapshotResponse, Problem> {
    let name = &request.cluster;
    let record = shared.cluster(name)?.ok_or_else(|| unknown_cluster(name))?;
    let mut left = members(shared, &record);
    left.retain(|it| it.able);
    if left.is_empty() {
        return Err(Problem::new(
            "refused-no-quorum",
            "no member answers with a quorum behind it, so that nothing can be saved",
        )
        .at(name)
        .next(format!(
            "quorate status {name}; quorate snapshot list --cluster {name} shows what there is"
        )));
    }
    let audit = crate::store::Transaction::new().audit(caller, "create-snapshot", name);
    let stored = shared.store.commit(audit).await;
    stored.map_err(super::shared::stored)?;
    let mut answer = CreateSnapshotResponse::default();
    // All under one id.
    let snapshot = shared.new_id().to_string();
    while answer.snapshots.len() < COPIES && !left.is_empty() {
        let nodes = choose(left.iter().collect(), COPIES - answer.snapshots.len());
        left.retain(|it| !nodes.contains(&it.node));
        for (node, result) in take(shared, &record, &snapshot, nodes).await {
            match result {
                Ok(info) => answer.snapshots.push(line(&record, &node, info, true)),
                Err(problem) => answer.problems.push(problem.at(node)),
            }
        }
    }
    match (answer.snapshots.as_slice(), answer.problems.pop()) {
        ([], Some(problem)) => Err(problem),
        (_, problem) => {
            answer.problems.extend(problem);
            Ok(answer)
        }
    }
}

pub async fn send(
    shared: &Arc<Shared>,
    caller: &str,
    request: ExportSnapshotRequest,
    transfer: &str,
) -> Result<(), Problem> {
    let name = &request.cluster;
    let record = shared.cluster(name)?.ok_or_else(|| unknown_cluster(name))?;
    if record.spec.node(&request.node).is_none() {
        return Err(Problem::new("missing-node", "the cluster has no such node")
            .at(request.node)
            .next("quorate snapshot list"));
    }
    let detail = format!("{name}: {} of {}", request.snapshot, request.node);
    let audit = crate::store::Transaction::new().audit(caller, "export-snapshot", detail);
    let stored = shared.store.commit(audit).await;
    stored.map_err(super::shared::stored)?;
    let action = Action::SendSnapshot(SendSnapshot {
        snapshot: request.snapshot,
        transfer: transfer.to_owned(),
    });
    let order =
        ground(shared, &record, &wants::intent(&record)).order(&request.node, SEND_SECONDS, action);
    let patience = Duration::from_secs(u64::from(SEND_SECONDS) + 5);
    let result = shared.ask(&request.node, order, patience).await?.result;
    let result = result.unwrap_or_default();
    match result.status() {
        OrderStatus::Succeeded => Ok(()),
        OrderStatus::Unspecified
        | OrderStatus::Failed
        | OrderStatus::Refused
        | OrderStatus::Interrupted => Err(result.problem.unwrap_or_default().at(request.node)),
    }
}

/// Also of members that are away: as they reported last since this coordinator started.
pub fn list(shared: &Shared, name: &str) -> Result<ListSnapshotsResponse, Problem> {
    let records = shared.clusters_named(name)?;
    let mut snapshots = Vec::new();
    for record in &records {
        for (node, agent) in shared.agents_of(record) {
            let held = agent.report.iter().flat_map(|report| &report.snapshots);
            snapshots.extend(held.map(|info| line(record, &node, info.clone(), agent.connected)));
        }
    }
    // Newest first, and those of one time together.
    let id = |line: &SnapshotLine| line.snapshot.as_ref().map(|it| it.id.clone());
    snapshots.sort_by(|a, b| (&a.cluster, id(b), &a.node).cmp(&(&b.cluster, id(a), &b.node)));
    Ok(ListSnapshotsResponse { snapshots })
}

fn line(record: &ClusterRecord, node: &str, info: SnapshotInfo, connected: bool) -> SnapshotLine {
    SnapshotLine {
        cluster: record.name.clone(),
        node: node.to_owned(),
        snapshot: Some(info),
        connected,
    }
}

/// For `quorate check`: whether the schedule keeps up, and how bad it is if not.
pub fn overdue(shared: &Shared, record: &ClusterRecord) -> Option<(Severity, Problem)> {
    let every_ms = u64::from(record.spec.snapshots.every_seconds?) * 1_000;
    let members = members(shared, record);
    let newest = members.iter().filter_map(|member| member.newest_ms).max();
    // A cluster's id says when it was made.
    let made = ulid::Ulid::from_string(&record.id.to_ascii_uppercase()).map(|id| id.timestamp_ms());
    let since = newest.or(made.ok())?;
    let now = shared.now_ms();
    let age = now.saturating_sub(since);
    let failed = shared.snapshots.of(&record.name, &members);
    if age <= 2 * every_ms {
        return single(&members, &failed, 2 * every_ms, now);
    }
    let what = match newest {
        Some(_) => format!(
            "the newest snapshot of etcd is {} minutes old",
            age / 60_000
        ),
        None => "there is no snapshot of etcd".to_owned(),
    };
    let problem = Problem::new("snapshot-overdue", what)
        .because(match failed.is_empty() {
            true => "no voter answers, or its disk is full".to_owned(),
            false => failed.join("; "),
        })
        .next(format!(
            "quorate snapshot create --cluster {} says why",
            record.name
        ));
    Some((Severity::Warning, problem))
}

/// A copy that is the only one goes with its machine. That is so by itself where there is one member, which is as valid a file as any:
/// it is said, and nothing has failed.
fn single(
    members: &[MemberView],
    failed: &[String],
    recent_ms: u64,
    now_ms: u64,
) -> Option<(Severity, Problem)> {
    let recent = |it: &&MemberView| {
        it.newest_ms
            .is_some_and(|at| now_ms.abs_diff(at) <= recent_ms)
    };
    let holders: Vec<&str> = (members.iter().filter(recent))
        .map(|it| it.node.as_str())
        .collect();
    let [only] = holders.as_slice() else {
        return None;
    };
    let what = format!("only {only} holds a recent snapshot of etcd");
    let problem = Problem::new("snapshot-single", what);
    if members.len() < COPIES {
        let problem = problem
            .because("it is the only member, and lost together with its snapshots")
            .next(
                "keep copies on another machine: quorate snapshot export ID FILE; or add members",
            );
        return Some((Severity::Ok, problem));
    }
    let problem = problem
        .because(match failed.is_empty() {
            true => "another member is about to save its own, or is away".to_owned(),
            false => failed.join("; "),
        })
        .next("quorate snapshot create saves on two members, or says why not");
    Some((Severity::Warning, problem))
}
