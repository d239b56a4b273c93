//! The list of operations, and an operation with its timeline.

use crate::clock;
use crate::console::page::{Page, Shown};
use crate::console::session::Session;
use crate::console::timeline::{self, Timeline};
use crate::console::view::{self, *};
use askama::Template;
use axum::extract::Path;
use quorate_proto::v1::*;

const SHOWN: usize = 200;

#[derive(Template)]
#[template(path = "operations.html")]
struct Operations {
    operations: Vec<OperationInfo>,
}

pub async fn all(session: Session) -> Shown {
    let mut operations = session
        .api()
        .list_operations(ListOperationsRequest {})
        .await?
        .into_inner()
        .operations;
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
    let shown = session
        .api()
        .show_operation(ShowOperationRequest { id: id.clone() })
        .await?
        .into_inner();
    let operation = shown.operation.clone().unwrap_or_default();
    let (mut progress, mut waits) = (Vec::new(), Vec::new());
    if operation.finished_unix_ms == 0 {
        // An operation on the coordinators may have no cluster.
        if let Ok(cluster) = session.cluster(&operation.cluster).await {
            waits = cluster.0.waiting_on;
        }
        let events = session
            .api()
            .watch_operation(WatchOperationRequest { id, changes: true })
            .await?;
        progress = events
            .into_inner()
            .message()
            .await?
            .unwrap_or_default()
            .nodes;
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
