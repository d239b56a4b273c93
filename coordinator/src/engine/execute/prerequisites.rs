//! Fetches what a step needs from the members before its order can be built: join material, or a check of a new node's
//! ports. Meanwhile the step counts as running, in memory only. All steps of a round queue here, because a round is too
//! expensive to run just to admit the next few.

use super::context::{ASKED_AT_ONCE, Context};
use super::delivery::{self, ORDERS_TOGETHER};
use super::orders::OrderBuilder;
use super::orders::ports::{self, Peer};
use super::preflight::{DuplicateMachines, findings_from};
use super::query;
use crate::engine::observe::View;
use crate::engine::shared::Shared;
use crate::engine::shared::inbox::{Fetched, LoopEvent, Prerequisites};
use crate::engine::state::OrderRecord;
use crate::engine::state::history::{self, Step};
use crate::store::Transaction;
use quorate_planner::health;
use quorate_planner::model::{NodeIntent, NodeName, Running, SideStep};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ExportJoinMaterial, Finding, Order, OrderDone, Problem, Severity, TryPorts,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Newcomers whose ports one order tries: workers have one each, and members, which are few, four.
const TRIED_TOGETHER: usize = 128;
/// An agent tries 32 ports at a time, and waits three seconds for one that does not answer.
const TRY_SECONDS: u32 = 20;
/// Two such orders at a time: an agent runs four short ones, and membership changes are among them.
const TRY_TURNS: u32 = ASKED_AT_ONCE / 2;
/// After that the member that was chosen may be the reason for the wait.
const TURN_WITHIN: Duration = Duration::from_secs(30);
/// Minting join material is a file read, or one API call.
const EXPORT_SECONDS: u32 = 30;

/// Asks the member `from` for the material with which the step's node joins.
pub fn fetch_join_material(
    cx: &mut Context,
    view: &View,
    step: &SideStep,
    from: &NodeName,
    member: bool,
) {
    let for_node = step.nodes().1.0.clone();
    let action = Action::ExportJoinMaterial(ExportJoinMaterial { for_node, member });
    let order = OrderBuilder::new(&cx.shared, view).order(&from.0, EXPORT_SECONDS, action);
    let (shared, from) = (Arc::clone(&cx.shared), from.0.clone());
    fetch(cx, vec![step.clone()], 1, async move {
        vec![shared.ask(&from, order).await.and_then(join_material)]
    });
}

fn join_material(done: OrderDone) -> Result<Prerequisites, Problem> {
    let OrderDone { result, sealed, .. } = done;
    let findings = query::succeeded(result.unwrap_or_default())?.findings;
    Ok(Prerequisites { sealed, findings })
}

/// Asks the members to check the ports of `nodes`. Returns the preflight orders of the nodes for which there is nothing to check.
pub fn start_preflights(
    cx: &mut Context,
    view: &View,
    nodes: &[NodeName],
    twins: &DuplicateMachines<'_>,
) -> Vec<Arc<OrderRecord>> {
    let step = |node: &NodeName| SideStep::Preflight { node: node.clone() };
    let mut orders = Vec::new();
    for nodes in nodes.chunks(TRIED_TOGETHER) {
        let checks = port_checks(&cx.shared, view, nodes);
        if !checks.is_empty() {
            let tried = check_ports(Arc::clone(&cx.shared), checks, nodes.to_vec());
            fetch(cx, nodes.iter().map(step).collect(), TRY_TURNS, tried);
            continue;
        }
        for node in nodes {
            if let Some(mut record) = OrderBuilder::new(&cx.shared, view).side(&step(node)) {
                twins.add_findings(&mut record.order, node, Vec::new());
                orders.push(Arc::new(record));
            }
        }
    }
    orders
}

/// One order for each serving member that must be able to reach a port of `nodes`.
fn port_checks(shared: &Shared, view: &View, nodes: &[NodeName]) -> Vec<(String, Order)> {
    let spec = &view.record.spec;
    let serves = |it: &&NodeIntent| {
        health::joined(&view.facts, it)
            && view.facts.node(&it.name).connected
            && !view.intent.is_leaving(&it.name)
    };
    let checks = view.intent.members().filter(serves).filter_map(|member| {
        let caller = &spec.node(&member.name.0)?.config;
        let ports: Vec<_> = nodes
            .iter()
            .filter_map(|node| spec.node(&node.0))
            .flat_map(|to| ports::ports_of(spec, caller, &to.config, Peer::There))
            .collect();
        if ports.is_empty() {
            return None;
        }
        let action = Action::TryPorts(TryPorts { ports });
        let order = OrderBuilder::new(shared, view).order(&caller.name, TRY_SECONDS, action);
        Some((caller.name.clone(), order))
    });
    checks.collect()
}

/// For each of the nodes. An agent that does not answer, or is too old to know the order, has nothing to say of them.
async fn check_ports(
    shared: Arc<Shared>,
    asks: Vec<(String, Order)>,
    nodes: Vec<NodeName>,
) -> Vec<Result<Prerequisites, Problem>> {
    let mut tries = JoinSet::new();
    for (member, order) in asks {
        let shared = Arc::clone(&shared);
        tries.spawn(async move {
            let done = shared.ask(&member, order).await;
            let result = done.ok().and_then(|done| done.result);
            let mut findings = result.unwrap_or_default().findings;
            findings.retain(|it| it.severity() == Severity::Fatal);
            (member, findings)
        });
    }
    let wrong: BTreeMap<String, Vec<Finding>> = tries.join_all().await.into_iter().collect();
    let given = |node: &NodeName| {
        let seen = wrong
            .iter()
            .flat_map(|(member, findings)| findings_from(member, &node.0, findings));
        Ok(Prerequisites {
            findings: seen.collect(),
            ..Prerequisites::default()
        })
    };
    nodes.iter().map(given).collect()
}

/// `ask` runs once so many of the [`ASKED_AT_ONCE`] turns are free, and has one answer for each step.
fn fetch(
    cx: &mut Context,
    steps: Vec<SideStep>,
    turns: u32,
    ask: impl Future<Output = Vec<Result<Prerequisites, Problem>>> + Send + 'static,
) {
    cx.fetching.extend(steps.iter().map(|step| {
        let (_, node) = step.nodes();
        Running {
            on: node.clone(),
            kind: step.kind(),
            subject: node.clone(),
        }
    }));
    let (asking, inbox) = (Arc::clone(&cx.fetch_permits), cx.inbox.clone());
    let shared = Arc::clone(&cx.shared);
    let (cluster, operation) = (cx.cluster.clone(), cx.operation.clone());
    cx.shared.spawn(async move {
        let turn = tokio::time::timeout(TURN_WITHIN, asking.acquire_many(turns)).await;
        let answers = match turn.is_ok() && running_operation(&shared, &cluster) == Some(operation)
        {
            true => ask.await,
            false => Vec::new(),
        };
        let mut answers = answers.into_iter();
        let set_up = steps.into_iter().map(|it| (it, answers.next())).collect();
        let _ = inbox.send(LoopEvent::Fetched(set_up)).await;
    });
}

/// The orders whose answers have come: a look is as long as the cluster is large, so they begin together.
pub async fn send_orders(cx: &mut Context, mut came: Vec<Fetched>) -> Result<(), Problem> {
    if came.is_empty() {
        return Ok(());
    }
    // A node that is being set up is busy, and so has one such step.
    let nodes: BTreeSet<&NodeName> = came.iter().map(|(step, _)| step.nodes().1).collect();
    cx.fetching.retain(|run| !nodes.contains(&run.subject));
    // Of an operation that was cancelled meanwhile nothing begins.
    let Some(view) = cx.observe()?.filter(|view| view.may_start_steps()) else {
        return Ok(());
    };
    let twins = DuplicateMachines::among(&view.agents);
    for some in came.chunks_mut(ORDERS_TOGETHER) {
        send_batch(cx, &view, &twins, some).await?;
    }
    Ok(())
}

async fn send_batch(
    cx: &mut Context,
    view: &View,
    twins: &DuplicateMachines<'_>,
    came: &mut [Fetched],
) -> Result<(), Problem> {
    let mut orders = Vec::new();
    let mut sealed = Vec::new();
    let mut failed = Vec::new();
    for (step, given) in came {
        let (_, subject) = step.nodes();
        let given = match given {
            None => continue,
            Some(Ok(given)) => std::mem::take(given),
            Some(Err(problem)) => {
                cx.log(view, &subject.0, &format!("no join material: {problem}"));
                cx.record_failure(step.kind(), subject, problem.to_string(), view.now);
                let (operation, problem) = (view.operation.as_ref(), problem.clone());
                failed.push(Step::failed(
                    operation,
                    step.kind(),
                    &subject.0,
                    problem,
                    view.now,
                ));
                continue;
            }
        };
        let Some(mut record) = OrderBuilder::new(&cx.shared, view).side(step) else {
            continue;
        };
        twins.add_findings(&mut record.order, subject, given.findings);
        orders.push(Arc::new(record));
        sealed.push(given.sealed);
    }
    let transaction = history::record(&cx.shared.store, Transaction::new(), failed);
    delivery::write_orders(cx, view, &orders, transaction).await?;
    for (record, sealed) in orders.iter().zip(sealed) {
        delivery::send(cx, &record.on, &record.order, sealed);
    }
    Ok(())
}

/// The operation under way, unless it was cancelled.
fn running_operation(shared: &Shared, cluster: &str) -> Option<String> {
    let cached = shared.cached_cluster(cluster).ok()??;
    shared.running_operation(&cached.record).ok()?
}
