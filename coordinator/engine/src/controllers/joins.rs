//! Adds the machines that have enrolled with a token for this cluster to its desired state. From there they join as the nodes of a cluster
//! file do, so control planes take the membership lock in turn.
//!
//! They share one operation, which machines that arrive meanwhile become part of. A machine that fails its preflight checks is taken out
//! again, because it would keep all others from being installed.

use crate::agents::AgentState;
use crate::execute::{LoopState, completion};
use crate::observe::View;
use crate::observe::dual_stack;
use crate::operations::Admission;
use crate::operations::key_holders::KeyHolders;
use crate::shared::Shared;
use quorate_access::auth::{JoinRecord, JoinState, join_refusal};
use quorate_planner::health;
use quorate_planner::model::{DesiredState, Facts, NodeName, Phase, StepKind};
use quorate_planner::round::Round;
use quorate_proto::v1::{Code, NodeConfig, Problem};
use quorate_spec::file::Role;
use quorate_spec::{SpecNode, address, export};
use quorate_state::{ClusterRecord, OperationKind};
use quorate_store::{Key, Transaction};

type Joins = [(String, JoinRecord)];

/// Returns whether it has changed something.
pub async fn run(
    cx: &mut LoopState,
    admission: &Admission<'_>,
    view: &View,
    round: &Round,
) -> Result<bool, Problem> {
    let joins = cx.shared.joins(&cx.cluster)?;
    let mut finished = joins.clone();
    finished.retain(|(name, it)| is_over(&cx.shared, round, name, it));
    if !finished.is_empty() {
        let keys = finished.iter().map(|(name, _)| Key::join(name));
        // The machine may have enrolled again since.
        let unchanged = |all: Transaction, key: Key| match cx.shared.store.revision_of(&key) {
            Some(revision) => all.unchanged(key.clone(), revision).delete(key),
            None => all,
        };
        cx.commit(keys.fold(Transaction::new(), unchanged)).await?;
        return Ok(true);
    }
    let kind = view.operation.as_ref().map(|it| &it.kind);
    let is_joining = kind == Some(&OperationKind::NodeJoin) && view.may_start_steps();
    if is_joining && withdraw_unfit(cx, view, &joins).await? {
        return Ok(true);
    }
    let is_free = is_joining
        || (!view.is_busy() && blocker(&view.record, &view.desired, &view.facts, &joins).is_none());
    if is_free && admit(cx, admission, view, &joins).await? {
        return Ok(true);
    }
    // Unlike an apply, the operation does not wait for other nodes that are down.
    let is_done = is_joining
        && admitted(&joins).next().is_none()
        && round.steps.is_empty()
        && view.facts.running.is_empty()
        && view.membership_lock.is_none();
    if is_done {
        completion::succeed(cx, view, ClusterRecord::clone(&view.record)).await?;
    }
    Ok(is_done)
}

fn admitted(joins: &Joins) -> impl Iterator<Item = &(String, JoinRecord)> {
    joins
        .iter()
        .filter(|(_, it)| it.state == JoinState::Admitted)
}

/// Whether the machine has joined, or someone has done something else with it.
fn is_over(shared: &Shared, round: &Round, name: &str, join: &JoinRecord) -> bool {
    let current = shared.store.read::<String>(&Key::node_name(name));
    let is_gone = current.is_ok_and(|id| id.as_ref() != Some(&join.node_id));
    is_gone
        || match join.state {
            JoinState::Admitted => round
                .progress
                .get(&NodeName(name.to_owned()))
                .is_none_or(|it| it.phase == Phase::Ready),
            JoinState::Waiting | JoinState::Refused(_) => shared.cluster_of(name).is_some(),
        }
}

/// Why no machine may be admitted now. A join must not continue work that has failed or that an operator has cancelled.
fn blocker(
    record: &ClusterRecord,
    desired: &DesiredState,
    facts: &Facts,
    joins: &Joins,
) -> Option<String> {
    let is_unjoined = |name: &NodeName| {
        facts.node(name).is_marked(|it| !it.finished && !it.worker)
            && admitted(joins).all(|it| it.0 != name.0)
    };
    let mut unjoined = desired.nodes.iter().filter(|it| {
        is_unjoined(&it.name) && !health::joined(facts, it) && (it.is_server() || it.worker)
    });
    if record.active.current().is_some() || record.operation.is_some() {
        Some("another operation is in progress, or the cluster is stopped".to_owned())
    } else if record.bootstrap_node.is_none()
        || record.update.halted
        || record.endpoint.switching_nodes
    {
        Some("the last apply has not finished; apply the cluster file again".to_owned())
    } else if let Some(it) = record.unread_settings().first() {
        Some(format!("{}; {}", it.what, it.next))
    } else {
        unjoined.next().map(|it| format!("{} is in the cluster file and has not joined; apply the file again, or remove the node", it.name))
    }
}

/// Adds the waiting machines to the desired state, or refuses them.
async fn admit(
    cx: &LoopState,
    admission: &Admission<'_>,
    view: &View,
    joins: &Joins,
) -> Result<bool, Problem> {
    let waiting = joins
        .iter()
        .filter(|(_, it)| it.state == JoinState::Waiting);
    let agents = waiting.filter_map(|(name, join)| Some((cx.shared.agents.get(name)?, join)));
    let agents =
        Vec::from_iter(agents.filter(|(it, join)| {
            it.connected && it.node_id == join.node_id && it.host().is_some()
        }));
    let Some((_, first)) = agents.first() else {
        return Ok(false);
    };
    let mut record = ClusterRecord::clone(&view.record);
    let mut transaction = Transaction::new();
    let holders = KeyHolders::load(&cx.shared.store)?;
    for (agent, join) in &agents {
        // The machine may have become a coordinator while it waited.
        let allowed = holders.check_addition(&join.requested_by, &agent.name);
        let state = match allowed.and_then(|()| new_node(&record, agent, join)) {
            Ok(config) => {
                record.spec.nodes.push(SpecNode { config });
                JoinState::Admitted
            }
            Err(problem) => JoinState::Refused(problem),
        };
        // The token's creator may have been revoked since the join was read.
        let key = Key::join(&agent.name);
        let stored = cx.shared.store.entry::<JoinRecord>(&key)?;
        let Some(stored) = stored.filter(|it| it.value == **join) else {
            return Ok(true);
        };
        transaction = with_state(transaction, &agent.name, join, state)
            .unchanged(key, stored.revision)
            .delete(Key::finding(&record.name, &agent.name));
    }
    if view.operation.is_some() || record.spec == view.record.spec {
        record.revision += u64::from(record.spec != view.record.spec);
        let key = Key::cluster(&record.name);
        cx.commit(transaction.replace(key, view.stored, &record))
            .await?;
    } else {
        let admission = Admission {
            caller: &first.requested_by,
            ..*admission
        };
        let kind = OperationKind::NodeJoin;
        let known = Some(view.stored);
        admission.begin(kind, record, known, transaction).await?;
    }
    Ok(true)
}

fn with_state(
    transaction: Transaction,
    name: &str,
    join: &JoinRecord,
    state: JoinState,
) -> Transaction {
    let cluster = &join.placement.cluster;
    let (event, detail) = match &state {
        JoinState::Refused(problem) => (
            "join-refused",
            format!("{cluster}: {name}: {}", problem.what),
        ),
        JoinState::Waiting | JoinState::Admitted => {
            let roles = join.placement.role_names().join(",");
            ("join-admitted", format!("{cluster}: {name} as {roles}"))
        }
    };
    let mut join = join.clone();
    join.state = state;
    let transaction = transaction.put(Key::join(name), &join);
    transaction.audit(&join.requested_by, event, detail)
}

fn new_node(
    record: &ClusterRecord,
    agent: &AgentState,
    join: &JoinRecord,
) -> Result<NodeConfig, Problem> {
    let placement = &join.placement;
    let spec = &record.spec;
    let has = |role| placement.roles.contains(&role);
    let member = has(Role::ControlPlane) || has(spec.member_role());
    let first = spec.members().next().map_or("", |it| &it.config.address);
    let mut node = NodeConfig {
        name: agent.name.clone(),
        address: address::nearest(first, agent.host().map_or(&[], |it| &it.addresses)),
        member,
        worker: has(Role::Worker),
        load_balancer: has(Role::LoadBalancer) || (member && spec.implied_balancers),
        etcd: has(Role::Etcd) && !member,
        zone: placement.zone.clone(),
        provider_id: join.provider_id.clone(),
        ..NodeConfig::default()
    };
    node.secondary_address = dual_stack::detect(&spec.cluster, &node, Some(agent));
    let problems = export::problems_with(spec, &node).into_iter();
    let mut causes = Vec::from_iter(problems.map(|it| it.what));
    if placement.cluster_id != record.id {
        causes.push("its token is for an earlier cluster with this name".to_owned());
    }
    match causes.is_empty() {
        true => Ok(node),
        false => Err(join_refusal(&node.name, &record.name, &causes)),
    }
}

/// Takes the machines whose preflight checks have failed out of the desired state. Nothing has changed on them.
async fn withdraw_unfit(cx: &mut LoopState, view: &View, joins: &Joins) -> Result<bool, Problem> {
    let unfit = admitted(joins).find_map(|(name, join)| {
        let node = NodeName(name.clone());
        let failure = view
            .facts
            .failure(StepKind::Preflight, &node)
            .filter(|it| it.is_exhausted());
        let mut causes = view.facts.node(&node).preflight_fatal.clone();
        causes.extend(failure.map(|it| it.last_error.clone()));
        (!causes.is_empty() && view.facts.is_clean(&node))
            .then(|| (name, join, join_refusal(name, &view.record.name, &causes)))
    });
    let Some((name, join, problem)) = unfit else {
        return Ok(false);
    };
    cx.log(view, name, &problem.what);
    let mut record = ClusterRecord::clone(&view.record);
    record.spec.nodes.retain(|it| it.config.name != *name);
    record.revision += 1;
    let refused = JoinState::Refused(problem.clone());
    let transaction = with_state(view.update(&record), name, join, refused);
    cx.commit(transaction.delete(Key::finding(&record.name, name)))
        .await?;
    cx.failures.retain(|it| it.subject.0 != *name);
    if admitted(joins).count() == 1
        && let Some(view) = cx.observe()?
    {
        let record = ClusterRecord::clone(&view.record);
        completion::end(cx, &view, record, Some(problem)).await?;
    }
    Ok(true)
}

/// For `quorate status`: the machines that wait or were refused.
pub fn describe(
    shared: &Shared,
    record: &ClusterRecord,
    desired: &DesiredState,
    facts: &Facts,
) -> Result<Vec<Problem>, Problem> {
    let joins = shared.joins(&record.name)?;
    let describe = |(name, join): &(String, JoinRecord)| match &join.state {
        JoinState::Admitted => None,
        JoinState::Refused(problem) => Some(problem.clone()),
        JoinState::Waiting => {
            let reason = blocker(record, desired, facts, &joins)
                .unwrap_or_else(|| "its agent has not reported".to_owned());
            let problem =
                Problem::new(Code::JoinWaiting, format!("{name} waits to join: {reason}"));
            Some(problem.at(name).next(format!(
                "it then joins by itself; to prevent that: quorate node revoke {name}"
            )))
        }
    };
    Ok(joins.iter().filter_map(describe).collect())
}
