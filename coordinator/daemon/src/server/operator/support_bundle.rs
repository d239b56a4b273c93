//! Gathers a support bundle from the coordinator, the nodes and the `application`. It needs neither Kubernetes nor etcd to work.
//!
//! The other modules are pure. `report` has what is known of the application, `errors` picks the telling lines of its logs, `signs` finds
//! likely causes in both, `describe` words the rest, and `summary` puts it all in order.

mod application;
mod archive;
mod describe;
mod errors;
mod report;
mod signs;
mod summary;

use super::{certificates, logs, nodes};
use crate::application::is_admin;
use crate::server::Components;
use archive::Files;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::*;
use quorate_store::Transaction;
use quorate_system::{clock, log};
use quorate_text::{clean_output, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use summary::Evidence;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

/// A bundle is built in memory.
static PERMIT: Semaphore = Semaphore::const_new(1);
const MAX_NODES: usize = 100;
const NODES_AT_ONCE: usize = 16;
/// The size limits before compression.
const ALL_NODES_BYTES: usize = 64 * 1024 * 1024;
const NODE_BYTES: usize = 4 * 1024 * 1024;
const COORDINATOR_BYTES: usize = 16 * 1024 * 1024;
const APPLICATION_BYTES: usize = 32 * 1024 * 1024;
const LOG_LINES: u32 = 2_000;
/// The newest operations, whose steps are included.
const OPERATIONS: usize = 10;
/// Nodes that have not answered by then are left out.
const TIMEOUT: Duration = Duration::from_secs(180);

pub type Chunks = tokio_stream::Iter<std::vec::IntoIter<Result<FileChunk, Status>>>;

pub async fn create(
    parts: &Components,
    who: &str,
    request: &SupportBundleRequest,
) -> Result<Chunks, Problem> {
    let _permit = PERMIT.try_acquire().map_err(|_| {
        Problem::new(
            Code::ExhaustedBundles,
            "another support bundle is being gathered",
        )
        .next("try again in a minute")
    })?;
    let (mut evidence, files) = of_coordinator(parts, who, &request.cluster).await?;
    let (asked, others) = choose(&evidence, &request.nodes)?;
    evidence.not_asked = others;
    let audit = Transaction::new().audit(who, "support-bundle", format!("{} nodes", asked.len()));
    parts.store.commit(audit).await?;
    let mut secrets = parts.application.secrets()?;
    secrets.declare_all(parts.engine.known_secrets()?);
    // The nodes' files have the warning events of all pods, so they need these too, whoever asks.
    parts.application.add_undeclared(&mut secrets)?;

    let deadline = Instant::now() + TIMEOUT;
    let (application, nodes) = tokio::join!(
        application::gather(parts, who, &request.cluster, deadline),
        of_nodes(parts, asked, &secrets, deadline)
    );
    let (node_files, incomplete) = nodes?;
    evidence.incomplete = incomplete;
    let (report, of_application) = application?.unzip();
    if let Some(report) = &report {
        report.add_undeclared(&mut secrets);
    }
    evidence.application = report;
    let mut rest = Files::default();
    let of_application = of_application.unwrap_or_default();
    rest.append(
        "application/",
        of_application.finish(&secrets, APPLICATION_BYTES),
    );
    rest.append("", files.finish(&secrets, COORDINATOR_BYTES));
    rest.append("nodes/", node_files);
    let mut all = Files::default();
    all.add("summary.txt", summary::text(&evidence, clock::unix_ms()));
    let mut all = all.finish(&secrets, NODE_BYTES);
    all.append("", rest);
    let packed = tokio::task::spawn_blocking(move || all.pack(clock::unix())).await;
    let packed = packed
        .map_err(Problem::internal)?
        .map_err(Problem::internal)?;
    let chunks = packed
        .chunks(ARTIFACT_CHUNK_BYTES)
        .map(|it| Ok(FileChunk { data: it.to_vec() }));
    Ok(tokio_stream::iter(Vec::from_iter(chunks)))
}

/// The JSON files have the format of the commands' `-o json`.
async fn of_coordinator(
    parts: &Components,
    who: &str,
    cluster: &str,
) -> Result<(Evidence, Files), Problem> {
    let engine = &parts.engine;
    let named = || cluster.to_owned();
    let checks = engine
        .check(
            who,
            CheckRequest {
                cluster: named(),
                without_pods: true,
            },
        )
        .await?;
    let request = StatusRequest {
        cluster: named(),
        ..Default::default()
    };
    let status = engine.status(who, request).await?;
    let request = ListNodesRequest {
        cluster: named(),
        ..Default::default()
    };
    let nodes = nodes::list(parts, &request)?;
    let request = ShowCertificatesRequest {
        cluster: named(),
        ..Default::default()
    };
    let certificates = certificates::show(parts, who, request).await?;
    let mut operations = engine
        .list_operations(who, ListOperationsRequest {})
        .await?;
    operations
        .operations
        .retain(|it| cluster.is_empty() || it.cluster == cluster);

    let mut files = Files::default();
    let documents = [
        ("status", json::document(&status)),
        ("checks", json::document(&checks)),
        ("nodes", json::document(&nodes)),
        ("certificates", json::document(&certificates)),
        ("operations", json::document(&operations)),
    ];
    for (name, document) in documents {
        files.add(&format!("{name}.json"), json::pretty(&document?));
    }
    for operation in operations.operations.iter().take(OPERATIONS) {
        let steps = json::document(&parts.application.show_operation(who, &operation.id)?)?;
        files.add(
            &format!("operations/{}.json", operation.id),
            json::pretty(&steps),
        );
    }
    files.add("coordinator.log", clean_output(&log::recent()));
    // The bundle must not depend on settings that cannot be read.
    let notifications = is_admin(who)
        .then(|| parts.notifications.status().ok())
        .flatten();
    if let Some(notifications) = &notifications {
        files.add(
            "notifications.json",
            json::pretty(&json::document(notifications)?),
        );
    }
    let evidence = Evidence {
        notifications,
        status,
        checks: checks.lines,
        nodes: nodes.nodes,
        operations: operations.operations,
        ..Evidence::default()
    };
    Ok((evidence, files))
}

/// The nodes to ask, and how many others there are. Control planes and load balancers come first, and then the nodes that are not ready.
fn choose(evidence: &Evidence, wanted: &[String]) -> Result<(Vec<String>, usize), Problem> {
    let mut nodes = Vec::from_iter(evidence.nodes.iter().filter(|it| !it.revoked));
    if let Some(unknown) = wanted
        .iter()
        .find(|name| nodes.iter().all(|it| it.name != **name))
    {
        return Err(Problem::new(Code::MissingNode, "there is no such node")
            .at(unknown)
            .next("list the nodes: quorate node list"));
    }
    let all = nodes.len();
    let statuses = evidence.status.clusters.iter().flat_map(|it| &it.nodes);
    let ready = BTreeSet::from_iter(statuses.filter(|it| it.ready).map(|it| &it.name));
    nodes.retain(|it| wanted.is_empty() || wanted.contains(&it.name));
    nodes.sort_by_key(|it| {
        (
            it.roles.is_empty() || it.roles == "worker",
            ready.contains(&it.name),
        )
    });
    nodes.truncate(MAX_NODES);
    Ok((
        nodes.iter().map(|it| it.name.clone()).collect(),
        all - nodes.len(),
    ))
}

/// Returns the nodes' files, and why some are missing.
async fn of_nodes(
    parts: &Components,
    asked: Vec<String>,
    secrets: &Secrets,
    deadline: Instant,
) -> Result<(Files, BTreeMap<String, Problem>), Problem> {
    let budget = NODE_BYTES.min(ALL_NODES_BYTES / asked.len().max(1));
    let mut waiting = asked.into_iter();
    let mut tasks = JoinSet::new();
    let mut files = Files::default();
    let mut incomplete = BTreeMap::new();
    loop {
        for node in waiting.by_ref().take(NODES_AT_ONCE - tasks.len()) {
            tasks.spawn(of_node(parts.clone(), node, deadline));
        }
        let Some(done) = tasks.join_next().await else {
            return Ok((files, incomplete));
        };
        let (node, found, problem) = done.map_err(Problem::internal)?;
        files.append(&format!("{node}/"), found.finish(secrets, budget));
        incomplete.extend(problem.map(|it| (node, it)));
    }
}

/// Returns what has arrived, and why the rest has not. Logs do not depend on an order, so they also come from a node whose disk is full.
async fn of_node(
    parts: Components,
    node: String,
    deadline: Instant,
) -> (String, Files, Option<Problem>) {
    let mut files = Files::default();
    let report = parts.sessions.view(&node).and_then(|it| it.report);
    if let Some(Ok(report)) = report.map(|it| json::document(&*it)) {
        files.add("report.json", json::pretty(&report));
    }
    let gather = async {
        for (component, previous) in LogComponent::ALL
            .into_iter()
            .flat_map(|it| [(it, false), (it, true)])
        {
            let query = LogQuery {
                component: component.into(),
                tail: LOG_LINES,
                previous,
                ..LogQuery::default()
            };
            match logs::page(&parts, &node, query).await {
                Ok(page) if !page.lines.is_empty() => {
                    let lines = page
                        .lines
                        .iter()
                        .map(|it| format!("{} {}\n", clock::rfc3339(it.unix_ms), it.text));
                    let suffix = if previous { ".previous" } else { "" };
                    files.add(
                        &format!("logs/{}{suffix}.log", component.name()),
                        lines.collect(),
                    );
                }
                Err(problem) if problem.code == Code::AgentAway => return Err(problem),
                // No node has all components.
                Ok(_) | Err(_) => {}
            }
        }
        for (name, text) in parts.engine.collect(&node).await? {
            files.add(&name, text);
        }
        Ok(())
    };
    let late = || {
        Problem::new(
            Code::TimeoutNode,
            format!("it did not answer within {} s", TIMEOUT.as_secs()),
        )
    };
    let problem = timeout_at(deadline, gather)
        .await
        .unwrap_or_else(|_| Err(late()))
        .err();
    (node, files, problem)
}
