//! The list of operations, and an operation with its timeline.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::timeline::{self, Timeline};
use crate::console::view::{self, *};
use askama::Template;
use axum::extract::Path;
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
    let timeline = timeline::of(&operation, &shown.steps, &progress, clock::unix_ms());
    let title = format!("{} of {}", operation.kind, operation.cluster);
    let page = Operation {
        operation,
        shown,
        timeline,
        waits,
        session,
    };
    Page::live(&title, &page)
}

impl Operation {
    fn took(step: &OperationStep) -> String {
        view::took(step.started_unix_ms, step.finished_unix_ms)
    }
}
