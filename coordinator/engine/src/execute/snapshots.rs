//! Takes, lists and exports etcd snapshots. Each snapshot is taken on two members, and another member steps in if one
//! fails. The members report their snapshots, so the coordinator stores nothing about them.

#[cfg(test)]
mod tests;

pub use super::orders::Purpose;
use super::{orders, query};
use crate::agents::AgentState;
use crate::shared::Shared;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::ClusterRecord;
use quorate_store::Transaction;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

/// How many members keep each snapshot, because one copy may be lost with its machine.
const COPIES: usize = 2;
/// Enough for the largest database, 8 GiB, at 20 MiB/s.
const TAKE_SECONDS: u32 = 420;
/// Enough to send that database at 20 Mbit/s.
pub const SEND_SECONDS: u32 = 3_600;

/// One member, as its last report shows it.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberView {
    pub node: String,
    /// It is a connected voter that has quorum.
    pub can_snapshot: bool,
    pub leader: bool,
    pub newest_ms: Option<u64>,
}

/// Whether an operation, a membership change or a shutdown is in progress. The members may then change, and their machines are busy.
pub fn is_busy(shared: &Shared, record: &ClusterRecord) -> bool {
    let lock = shared.membership_lock(&record.name).ok().flatten();
    record.operation.is_some() || lock.is_some() || record.active.shutdown().is_some()
}

pub fn members(shared: &Shared, record: &ClusterRecord) -> Vec<MemberView> {
    members_among(&shared.agents_of(record), record)
}

pub fn members_among(
    agents: &BTreeMap<String, AgentState>,
    record: &ClusterRecord,
) -> Vec<MemberView> {
    let view = |node: &str| {
        let agent = agents.get(node)?;
        let report = agent.report.as_deref()?;
        let etcd = report.etcd.as_ref().filter(|etcd| etcd.running);
        Some(MemberView {
            node: node.to_owned(),
            can_snapshot: agent.connected
                && etcd.is_some_and(|etcd| !etcd.learner && etcd.linearizable),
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
        .etcd_members()
        .filter_map(|member| view(&member.config.name))
        .collect()
}

/// The members that should take a snapshot now, so that enough of them hold a recent one.
pub fn due(members: &[MemberView], every_ms: u64, now_ms: u64) -> Vec<String> {
    let recent = |member: &MemberView| {
        // A snapshot from the future must not count as recent for ever after the clock is set back.
        member
            .newest_ms
            .is_some_and(|at| now_ms.abs_diff(at) < every_ms)
    };
    let held = members.iter().filter(|member| recent(member)).count();
    let free = members.iter().filter(|it| it.can_snapshot && !recent(it));
    choose(free.collect(), COPIES.saturating_sub(held))
}

/// Prefers followers to the leader, then the members with the oldest snapshots.
fn choose(mut members: Vec<&MemberView>, count: usize) -> Vec<String> {
    members.sort_by_key(|member| (member.leader, member.newest_ms, member.node.clone()));
    let chosen = members.into_iter().take(count);
    chosen.map(|member| member.node.clone()).collect()
}

pub async fn take(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    snapshot: &str,
    nodes: Vec<String>,
    purpose: Purpose,
) -> Vec<(String, Result<SnapshotInfo, Problem>)> {
    let mut tasks = JoinSet::new();

    for node in nodes {
        let action = orders::take_snapshot(record, snapshot.to_owned(), purpose);
        let order = orders::standalone(shared, record, &node, TAKE_SECONDS, action);
        let shared = Arc::clone(shared);
        tasks.spawn(async move {
            let answer = shared.query(&node, order).await;
            (node, answer.and_then(taken))
        });
    }
    let results = tasks.join_all().await;
    shared.snapshot_failures.update(&record.name, |failures| {
        for (node, result) in &results {
            match result {
                Ok(_) => failures.remove(node),
                Err(problem) => failures.insert(node.clone(), problem.clone()),
            };
        }
    });
    results
}

fn taken(done: OrderDone) -> Result<SnapshotInfo, Problem> {
    let result = query::succeeded(done.result.unwrap_or_default())?;
    result
        .snapshot
        .ok_or_else(|| result.problem.unwrap_or_default())
}

// ---- operators' requests

/// Whether any member can take a snapshot now.
pub fn can_take_snapshot(shared: &Shared, record: &ClusterRecord) -> bool {
    members(shared, record).iter().any(|it| it.can_snapshot)
}

pub async fn create(
    shared: &Arc<Shared>,
    caller: &str,
    request: &CreateSnapshotRequest,
    purpose: Purpose,
) -> Result<CreateSnapshotResponse, Problem> {
    let name = &request.cluster;
    let record = shared.cluster_entry(name)?.value;
    let mut left = members(shared, &record);
    left.retain(|it| it.can_snapshot);
    if left.is_empty() {
        return Err(Problem::new(
            Code::RefusedNoQuorum,
            "cannot take a snapshot: no connected etcd member has quorum",
        )
        .at(name)
        .next(format!(
            "quorate status {name}; quorate snapshot list --cluster {name} lists the existing snapshots"
        )));
    }
    let audit = Transaction::new().audit(caller, "create-snapshot", name);
    shared.commit(audit).await?;
    let mut answer = CreateSnapshotResponse::default();
    // All copies share one ID.
    let snapshot = shared.new_id().to_string();
    while answer.snapshots.len() < COPIES && !left.is_empty() {
        let nodes = choose(left.iter().collect(), COPIES - answer.snapshots.len());
        left.retain(|it| !nodes.contains(&it.node));
        for (node, result) in take(shared, &record, &snapshot, nodes, purpose).await {
            match result {
                Ok(info) => answer.snapshots.push(line(&record, &node, info, true)),
                Err(problem) => answer.problems.push(problem.at(node)),
            }
        }
    }
    match answer.problems.last() {
        Some(problem) if answer.snapshots.is_empty() => Err(problem.clone()),
        Some(_) | None => Ok(answer),
    }
}

pub async fn send(
    shared: &Arc<Shared>,
    caller: &str,
    request: ExportSnapshotRequest,
    transfer: &str,
) -> Result<(), Problem> {
    let name = &request.cluster;
    let record = shared.cluster_entry(name)?.value;
    if record.spec.node(&request.node).is_none() {
        return Err(
            Problem::new(Code::MissingNode, "the cluster has no such node")
                .at(request.node)
                .next("quorate snapshot list"),
        );
    }
    let detail = format!("{name}: {} of {}", request.snapshot, request.node);
    shared.audit(caller, "export-snapshot", detail).await?;
    let action = Action::SendSnapshot(SendSnapshot {
        snapshot: request.snapshot,
        transfer: transfer.to_owned(),
    });
    let result = query::run(shared, &record, &request.node, SEND_SECONDS, action).await?;
    query::succeeded(result).map_err(|problem| problem.at(request.node))?;
    Ok(())
}

/// Lists snapshots, including those that disconnected members have reported since this coordinator started.
pub fn list(shared: &Shared, name: &str) -> Result<ListSnapshotsResponse, Problem> {
    let records = shared.clusters_named(name)?;
    let mut snapshots = Vec::new();
    for record in &records {
        for (node, agent) in shared.agents_of(record) {
            let held = agent.report.iter().flat_map(|report| &report.snapshots);
            snapshots.extend(held.map(|info| line(record, &node, info.clone(), agent.connected)));
        }
    }
    // Newest first, with the copies of a snapshot together.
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

/// The problem and its severity if scheduled snapshots are overdue or have only one copy. `failures` says why the last one failed, by node.
pub fn overdue(
    record: &ClusterRecord,
    agents: &BTreeMap<String, AgentState>,
    failures: &BTreeMap<String, Problem>,
    now: u64,
) -> Option<(Severity, Problem)> {
    let every_ms = u64::from(record.spec.snapshots.every_seconds?) * 1_000;
    let members = members_among(agents, record);
    let newest = members.iter().filter_map(|member| member.newest_ms).max();
    // A cluster's ID contains its creation time.
    let made = ulid::Ulid::from_string(&record.id.to_ascii_uppercase()).map(|id| id.timestamp_ms());
    let since = newest.or(made.ok())?;
    let age = now.saturating_sub(since);
    let why = |it: &MemberView| Some(format!("{}: {}", it.node, failures.get(&it.node)?.what));
    let failed = Vec::from_iter(members.iter().filter_map(why));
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
    let problem = Problem::new(Code::SnapshotOverdue, what)
        .because(match failed.is_empty() {
            true => "no voter is reachable, or the voters' disks are full".to_owned(),
            false => failed.join("; "),
        })
        .next(format!(
            "quorate snapshot create --cluster {} shows the cause",
            record.name
        ));
    Some((Severity::Warning, problem))
}

/// Reports a snapshot with only one copy, which is lost with its machine. In a single-member cluster that is expected, so it is reported
/// without a warning.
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
    let problem = Problem::new(Code::SnapshotSingle, what);
    if members.len() < COPIES {
        let problem = problem
            .because("it is the only member, so its snapshots are lost if its machine is")
            .next(
                "keep copies on another machine: quorate snapshot export ID FILE; or add members",
            );
        return Some((Severity::Ok, problem));
    }
    let problem = problem
        .because(match failed.is_empty() {
            true => {
                "the second member has not taken its snapshot yet, or is unreachable".to_owned()
            }
            false => failed.join("; "),
        })
        .next("quorate snapshot create takes a snapshot on two members, or shows the cause");
    Some((Severity::Warning, problem))
}
