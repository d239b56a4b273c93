//! Responses that depend on the request.

use crate::cli::fixtures;
use quorate_proto::v1::*;
use tonic::Status;

pub fn power(request: PowerRequest, refusals: Vec<Problem>) -> PlanPowerResponse {
    let step = |node: &str| PlanStage {
        steps: vec![fixtures::step(node, "", "", false)],
    };
    PlanPowerResponse {
        forget: !request.forget.is_empty(),
        cluster: request.cluster + &request.forget,
        revision: 3,
        on: request.on,
        stages: vec![step("cp2"), step("cp1")],
        refusals,
        ..PlanPowerResponse::default()
    }
}

pub fn drill(request: DrillRequest, refusals: Vec<Problem>) -> PlanDrillResponse {
    let subject = match request.subject.as_str() {
        "" => "cp1".to_owned(),
        named => named.to_owned(),
    };
    PlanDrillResponse {
        cluster: request.cluster,
        part: request.part,
        subject,
        seconds: request.seconds,
        refusals,
        ..PlanDrillResponse::default()
    }
}

pub fn recovery(request: RecoveryRequest, refusals: Vec<Problem>) -> PlanRecoveryResponse {
    PlanRecoveryResponse {
        cluster: request.cluster,
        revision: 3,
        source: "cp1".to_owned(),
        applied_index: 4711,
        lost: request.without,
        rejoin: vec!["cp2".to_owned()],
        warnings: vec!["writes that cp1 has not applied are lost".to_owned()],
        refusals,
        last_revision: 900,
        kubernetes: true,
        snapshot: Some(request.snapshot)
            .filter(|id| !id.is_empty())
            .map(|id| SnapshotInfo {
                id,
                taken_unix_ms: 1_700_000_000_000,
                revision: 800,
                ..SnapshotInfo::default()
            }),
    }
}

/// A followed log loses its connection once.
pub fn log_pages(request: &ReadLogsRequest) -> Vec<Result<LogPage, Status>> {
    let page = |text: String| LogPage {
        lines: vec![LogLine {
            unix_ms: fixtures::NOW_MS,
            text,
        }],
        cursor: "c1".into(),
        truncated: false,
    };
    if !request.cursor.is_empty() {
        return vec![Ok(page(format!("after {}", request.cursor)))];
    }
    let mut log_pages = vec![Ok(page("first\x1b[2J".into()))];
    if request.follow {
        log_pages.push(Err(Status::unavailable("stopping")));
    }
    log_pages
}

pub fn operation() -> ShowOperationResponse {
    ShowOperationResponse {
        operation: Some(fixtures::operation("failed")),
        steps: vec![OperationStep {
            node: "cp3".into(),
            description: "starting its etcd".into(),
            outcome: "failed".into(),
            attempt: 2,
            started_unix_ms: fixtures::NOW_MS,
            finished_unix_ms: fixtures::NOW_MS + 12_000,
            problem: Some(Problem::new("crash", "etcd exited").because("one\ntwo")),
            ..OperationStep::default()
        }],
        omitted_steps: 0,
    }
}

/// A page of at most 100 nodes out of `total`. Every hundredth node is lost.
pub fn nodes(total: usize, request: &ListNodesRequest) -> ListNodesResponse {
    let wanted = |n: &usize| request.state != "lost" || is_lost(*n);
    let after: usize = request.page_token.parse().unwrap_or(0);
    let size = (request.page_size as usize).min(100);
    let all: Vec<usize> = (0..total).filter(wanted).collect();
    let lost = all.iter().filter(|n| is_lost(**n)).count();
    let page: Vec<usize> = all.iter().copied().skip(after).take(size).collect();
    let given = after + page.len();
    ListNodesResponse {
        next_page_token: match given < all.len() {
            true => given.to_string(),
            false => String::new(),
        },
        counts: Some(NodeCounts {
            connected: (all.len() - lost) as u32,
            lost: lost as u32,
            revoked: 0,
        }),
        nodes: page.into_iter().map(numbered).collect(),
    }
}

fn is_lost(n: usize) -> bool {
    n % 100 == 99
}

fn numbered(n: usize) -> NodeInfo {
    NodeInfo {
        id: format!("id{n}"),
        name: format!("w{n:04}"),
        connected: !is_lost(n),
        ..NodeInfo::default()
    }
}
