//! Fetches what a step needs from the members before its order can be built: join material, new keys, a kubelet's certificate, or a
//! check of a new node's ports. Meanwhile the step counts as running, in memory only. All steps of a round queue here, because a round is too
//! expensive to run just to admit the next few.

use super::delivery::{self, ORDER_BATCH};
use super::loop_state::{LoopState, MAX_CONCURRENT_QUERIES};
use super::orders::ports::{self, Peer};
use super::orders::{OrderBuilder, keys};
use super::preflight::{DuplicateMachines, findings_from};
use super::query;
use crate::observe::View;
use crate::shared::Shared;
use crate::shared::inbox::{Fetched, LoopEvent, Prerequisites};
use prost::Message;
use quorate_planner::health;
use quorate_planner::model::{DesiredNode, KeyRotation, NodeName, RunningStep, Step};
use quorate_proto::repair::{KUBELET_CAS, KUBELET_CERTIFICATE};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ExportJoinMaterial, Finding, JoinMaterial, Order, OrderDone, Problem,
    RequestKubeletCertificate, Severity, SignClient, TryPorts,
};
use quorate_state::OrderRecord;
use quorate_state::history::{self, StepEntry};
use quorate_store::Transaction;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How many new nodes one order checks. A worker has one port, and a control plane, of which there are few, has four.
const PORT_CHECK_BATCH: usize = 128;
/// An agent checks 32 ports at a time, with a timeout of three seconds each.
const PORT_CHECK_SECONDS: u32 = 20;
/// Allows two port checks at a time. An agent runs four short orders at once, and membership changes need some of them.
const PORT_CHECK_PERMITS: u32 = MAX_CONCURRENT_QUERIES / 2;
/// A fetch that waits longer for its permits is dropped, because the chosen member may be the cause.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Creating join material takes a file read or one API call.
const EXPORT_SECONDS: u32 = 30;
/// The default of the controller manager, which signs the next one.
const KUBELET_CERTIFICATE_SECONDS: u32 = 365 * 24 * 3_600;

/// Asks the member `from` for the material with which the step's node joins.
pub fn fetch_join_material(
    cx: &mut LoopState,
    view: &View,
    step: &Step,
    from: &NodeName,
    member: bool,
) {
    let for_node = step.nodes().1.0.clone();
    let action = Action::ExportJoinMaterial(ExportJoinMaterial {
        for_node,
        member,
        backup: false,
    });
    let order = OrderBuilder::new(&cx.shared, view).order(&from.0, EXPORT_SECONDS, action);
    let shared = Arc::clone(&cx.shared);
    let from = from.0.clone();
    fetch(cx, vec![step.clone()], 1, async move {
        vec![shared.query(&from, order).await.and_then(join_material)]
    });
}

/// Has `signer` sign a request of the step's node. The name comes from the step, so a node gets no other kubelet's certificate.
pub fn fetch_kubelet_certificate(cx: &mut LoopState, view: &View, step: &Step, signer: &NodeName) {
    let shared = Arc::clone(&cx.shared);
    let record = Arc::clone(&view.record);
    let node = step.subject().0.clone();
    let signer = signer.0.clone();
    let always = matches!(step, Step::RotateKeys { .. });
    let signed = async move {
        let run =
            async |on: &str, action| query::ask(&shared, &record, on, EXPORT_SECONDS, action).await;
        let csr_pem = run(
            &node,
            Action::RequestKubeletCertificate(RequestKubeletCertificate { always }),
        )
        .await?
        .csr_pem;
        let mut material = JoinMaterial::default();
        if !csr_pem.is_empty() {
            let sign = Action::SignClient(SignClient {
                csr_pem,
                common_name: format!("system:node:{node}"),
                organization: vec!["system:nodes".to_owned()],
                validity_seconds: KUBELET_CERTIFICATE_SECONDS,
                next_ca: false,
            });
            let signed = run(&signer, sign).await?;
            let files = [
                (KUBELET_CERTIFICATE, signed.client_certificate_pem),
                (KUBELET_CAS, signed.ca_pem),
            ];
            material.files = files
                .map(|(name, text)| (name.to_owned(), text.into_bytes()))
                .into();
        }
        Ok(Prerequisites {
            sealed: material.encode_to_vec(),
            findings: Vec::new(),
        })
    };
    fetch(cx, vec![step.clone()], 1, async move { vec![signed.await] });
}

/// Asks the control planes in turn for the new keys, which only one of them has at first.
pub fn fetch_keys(cx: &mut LoopState, view: &View, step: &Step, rotation: &KeyRotation) {
    let Some(node) = view.desired.node(step.subject()) else {
        return;
    };
    let builder = OrderBuilder::new(&cx.shared, view);
    let export = |on: &DesiredNode| {
        (
            on.name.0.clone(),
            builder.order(
                &on.name.0,
                EXPORT_SECONDS,
                Action::ExportKeys(keys::for_server(rotation, node)),
            ),
        )
    };
    let exports = Vec::from_iter(view.desired.control_planes().map(export));
    let shared = Arc::clone(&cx.shared);
    fetch(cx, vec![step.clone()], 1, async move {
        let mut last = None;
        for (from, order) in exports {
            match shared.query(&from, order).await.and_then(join_material) {
                Ok(keys) => return vec![Ok(keys)],
                Err(problem) => last = Some(problem),
            }
        }
        Vec::from_iter(last.map(Err))
    });
}

fn join_material(done: OrderDone) -> Result<Prerequisites, Problem> {
    let OrderDone { result, sealed, .. } = done;
    let findings = query::succeeded(result.unwrap_or_default())?.findings;
    Ok(Prerequisites { sealed, findings })
}

/// Asks the members to check the ports of `nodes`. Returns the preflight orders of the nodes for which there is nothing to check.
pub fn start_preflights(
    cx: &mut LoopState,
    view: &View,
    nodes: &[NodeName],
    duplicates: &DuplicateMachines<'_>,
) -> Vec<Arc<OrderRecord>> {
    let step = |node: &NodeName| Step::Preflight { node: node.clone() };
    let mut orders = Vec::new();
    for nodes in nodes.chunks(PORT_CHECK_BATCH) {
        let checks = port_checks(&cx.shared, view, nodes);
        if !checks.is_empty() {
            let tried = check_ports(Arc::clone(&cx.shared), checks, nodes.to_vec());
            let steps = nodes.iter().map(step).collect();
            fetch(cx, steps, PORT_CHECK_PERMITS, tried);
            continue;
        }
        for node in nodes {
            if let Some(mut record) = OrderBuilder::new(&cx.shared, view).for_step(&step(node)) {
                duplicates.add_findings(&mut record.order, node, Vec::new());
                orders.push(Arc::new(record));
            }
        }
    }
    orders
}

/// One order for each serving member that must be able to reach a port of `nodes`.
fn port_checks(shared: &Shared, view: &View, nodes: &[NodeName]) -> Vec<(String, Order)> {
    let spec = &view.record.spec;
    let serves = |it: &&DesiredNode| {
        health::joined(&view.facts, it)
            && view.facts.node(&it.name).connected
            && !view.desired.is_being_removed(&it.name)
    };
    let checks = view
        .desired
        .nodes
        .central()
        .filter(|it| it.is_server())
        .filter(serves)
        .filter_map(|member| {
            let caller = &spec.node(&member.name.0)?.config;
            let ports: Vec<_> = nodes
                .iter()
                .filter_map(|node| spec.node(&node.0))
                .flat_map(|to| ports::ports_of(spec, caller, &to.config, Peer::Connected))
                .collect();
            if ports.is_empty() {
                return None;
            }
            let action = Action::TryPorts(TryPorts { ports });
            let order =
                OrderBuilder::new(shared, view).order(&caller.name, PORT_CHECK_SECONDS, action);
            Some((caller.name.clone(), order))
        });
    checks.collect()
}

/// Returns one result for each node. An agent that does not answer contributes no findings.
async fn check_ports(
    shared: Arc<Shared>,
    asks: Vec<(String, Order)>,
    nodes: Vec<NodeName>,
) -> Vec<Result<Prerequisites, Problem>> {
    let mut tries = JoinSet::new();
    for (member, order) in asks {
        let shared = Arc::clone(&shared);
        tries.spawn(async move {
            let done = shared.query(&member, order).await;
            let result = done.ok().and_then(|done| done.result);
            let mut findings = result.unwrap_or_default().findings;
            findings.retain(|it| it.severity() == Severity::Fatal);
            (member, findings)
        });
    }
    let failed: BTreeMap<String, Vec<Finding>> = tries.join_all().await.into_iter().collect();
    let given = |node: &NodeName| {
        let seen = failed
            .iter()
            .flat_map(|(member, findings)| findings_from(member, &node.0, findings));
        Ok(Prerequisites {
            findings: seen.collect(),
            ..Prerequisites::default()
        })
    };
    nodes.iter().map(given).collect()
}

/// Runs `ask` once `permits` of the [`MAX_CONCURRENT_QUERIES`] permits are free. It returns one answer for each step.
fn fetch(
    cx: &mut LoopState,
    steps: Vec<Step>,
    permits: u32,
    ask: impl Future<Output = Vec<Result<Prerequisites, Problem>>> + Send + 'static,
) {
    cx.fetching.extend(steps.iter().map(|step| {
        let (_, node) = step.nodes();
        RunningStep {
            on: node.clone(),
            kind: step.kind(),
            subject: node.clone(),
        }
    }));
    let semaphore = Arc::clone(&cx.fetch_permits);
    let inbox = cx.inbox.clone();
    let shared = Arc::clone(&cx.shared);
    let cluster = cx.cluster.clone();
    let operation = cx.operation.clone();
    cx.shared.spawn(async move {
        let acquired = tokio::time::timeout(PERMIT_TIMEOUT, semaphore.acquire_many(permits)).await;
        let is_wanted = steps.iter().all(needs_no_operation)
            || running_operation(&shared, &cluster) == Some(operation);
        let answers = match acquired.is_ok() && is_wanted {
            true => ask.await,
            false => Vec::new(),
        };
        let mut answers = answers.into_iter();
        let fetched = steps.into_iter().map(|it| (it, answers.next())).collect();
        let _ = inbox.send(LoopEvent::Fetched(fetched)).await;
    });
}

/// Sends the orders whose prerequisites have arrived. They are sent together, because observing a large cluster is expensive.
pub async fn send_orders(cx: &mut LoopState, mut fetched: Vec<Fetched>) -> Result<(), Problem> {
    if fetched.is_empty() {
        return Ok(());
    }
    // A node is busy while its prerequisites are fetched, so it has only one such step.
    let nodes: BTreeSet<&NodeName> = fetched.iter().map(|(step, _)| step.nodes().1).collect();
    cx.fetching.retain(|run| !nodes.contains(&run.subject));
    // Start nothing if the operation was cancelled meanwhile.
    let Some(view) = cx.observe()?.filter(|view| view.cancelled_by().is_none()) else {
        return Ok(());
    };
    fetched.retain(|(step, _)| view.may_start_steps() || needs_no_operation(step));
    let duplicates = DuplicateMachines::among(&view.agents);
    for batch in fetched.chunks_mut(ORDER_BATCH) {
        send_batch(cx, &view, &duplicates, batch).await?;
    }
    Ok(())
}

async fn send_batch(
    cx: &mut LoopState,
    view: &View,
    duplicates: &DuplicateMachines<'_>,
    fetched: &mut [Fetched],
) -> Result<(), Problem> {
    let mut orders = Vec::new();
    let mut sealed = Vec::new();
    let mut failed = Vec::new();
    for (step, given) in fetched {
        let (_, subject) = step.nodes();
        let given = match given {
            None => continue,
            Some(Ok(given)) => std::mem::take(given),
            Some(Err(problem)) => {
                let line = format!("{}: {problem}", step.kind().properties().description);
                cx.log(view, &subject.0, &line);
                let kind = step.kind();
                let operation = view.operation.as_ref();
                cx.record_failure(kind, subject, problem.to_string(), view.now);
                let entry =
                    StepEntry::failed(operation, kind, &subject.0, problem.clone(), view.now);
                failed.push(entry);
                continue;
            }
        };
        let Some(mut record) = OrderBuilder::new(&cx.shared, view).for_step(step) else {
            continue;
        };
        duplicates.add_findings(&mut record.order, subject, given.findings);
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

/// A kubelet's renewal also runs while a failed operation waits to be resumed.
fn needs_no_operation(step: &Step) -> bool {
    matches!(
        step,
        Step::Repair {
            signer: Some(_),
            ..
        }
    )
}

/// The running operation, unless it was cancelled.
fn running_operation(shared: &Shared, cluster: &str) -> Option<String> {
    let cached = shared.cached_cluster(cluster).ok()??;
    shared.running_operation(&cached.record).ok()?
}
