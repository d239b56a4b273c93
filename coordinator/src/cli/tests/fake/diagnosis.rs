//! Answers about logs and the steps of an operation.

use crate::cli::samples;
use quorate_proto::v1::*;
use tonic::Status;

const THEN_MS: i64 = 1_795_225_380_000;

/// A followed log breaks off once.
pub fn pages(request: &ReadLogsRequest) -> Vec<Result<LogPage, Status>> {
    let page = |text: String| LogPage {
        lines: vec![LogLine {
            unix_ms: THEN_MS,
            text,
        }],
        cursor: "c1".into(),
        truncated: false,
    };
    if !request.cursor.is_empty() {
        return vec![Ok(page(format!("after {}", request.cursor)))];
    }
    let mut pages = vec![Ok(page("first\x1b[2J".into()))];
    if request.follow {
        pages.push(Err(Status::unavailable("stopping")));
    }
    pages
}

pub fn operation() -> ShowOperationResponse {
    ShowOperationResponse {
        operation: Some(samples::operation("failed")),
        steps: vec![OperationStep {
            node: "cp3".into(),
            description: "starting its etcd".into(),
            outcome: "failed".into(),
            attempt: 2,
            started_unix_ms: THEN_MS,
            finished_unix_ms: THEN_MS + 12_000,
            problem: Some(Problem::new("crash", "etcd exited").because("one\ntwo")),
            ..OperationStep::default()
        }],
        omitted_steps: 0,
    }
}
