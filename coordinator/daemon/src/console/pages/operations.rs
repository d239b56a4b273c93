//! The list of operations, and an operation with its timeline.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::timeline::{self, Timeline};
use crate::console::view::{self, *};
use askama::Template;
use axum::extract::Path;
use quorate_planner::model::StepKind;
use quorate_proto::v1::*;
use quorate_system::clock;

const SHOWN: usize = 200;

#[derive(Template)]
#[template(path = "operations.html")]
struct Operations {
    operations: Vec<OperationInfo>,
}

pub async fn all(session: Session) -> Shown {
    let listed = answer(session.api().list_operations(ListOperationsRequest {})).await?;
    let mut operations = listed.operations;
    operations.truncate(SHOWN);
    Page::live("Operations", &Operations { operations })
}

#[derive(Template)]
#[template(path = "operation.html")]
struct Operation {
    operation: OperationInfo,
    shown: ShowOperationResponse,
    timeline: Timeline,
    waits: Vec<String>,
    /// The nodes that the operation has drained before it ended, and that are cordoned now.
    cordoned: Vec<String>,
    session: Session,
}

pub async fn one(session: Session, Path(id): Path<String>) -> Shown {
    let request = ShowOperationRequest { id: id.clone() };
    let shown = answer(session.api().show_operation(request)).await?;
    let operation = shown.operation.clone().unwrap_or_default();
    let mut progress = Vec::new();
    let mut waits = Vec::new();
    if operation.finished_unix_ms == 0 {
        // An operation on the coordinators may have no cluster.
        if let Ok(cluster) = session.cluster(&operation.cluster).await {
            waits = cluster.0.waiting_on;
        }
        let request = WatchOperationRequest { id };
        let mut events = answer(session.api().watch_operation(request)).await?;
        progress = events.message().await?.unwrap_or_default().nodes;
    }
    let cordoned = cordoned(&session, &operation, &shown.steps).await;
    let timeline = timeline::of(&operation, &shown.steps, &progress, clock::unix_ms());
    let title = format!("{} in {}", operation.title(), operation.cluster);
    let page = Operation {
        operation,
        shown,
        timeline,
        waits,
        cordoned,
        session,
    };
    Page::live(&title, &page)
}

async fn cordoned(
    session: &Session,
    operation: &OperationInfo,
    steps: &[OperationStep],
) -> Vec<String> {
    let drain = StepKind::Drain.properties().description;
    let drains = Vec::from_iter(steps.iter().filter(|step| step.description == drain));
    if operation.finished_unix_ms == 0 || drains.is_empty() {
        return Vec::new();
    }
    // The cluster may have been forgotten.
    let cluster = session.cluster(&operation.cluster).await.ok();
    let nodes = cluster.into_iter().flat_map(|(cluster, _)| cluster.nodes);
    let cordoned = nodes.filter(|node| node.cordoned).map(|node| node.name);
    cordoned
        .filter(|name| drains.iter().any(|step| step.node == *name))
        .collect()
}

impl Operation {
    fn took(step: &OperationStep) -> String {
        view::took(step.started_unix_ms, step.finished_unix_ms)
    }
}
