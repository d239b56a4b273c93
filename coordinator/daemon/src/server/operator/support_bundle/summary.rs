//! The first file of a support bundle, which lists the likely causes (pure).

use quorate_proto::v1::{
    CheckLine, NodeInfo, OperationInfo, OperationState, Problem, StatusResponse,
};
use quorate_system::clock::rfc3339;
use quorate_text::{causes, one_line, readiness};
use std::collections::BTreeMap;

const MAX_WAITS: usize = 30;

#[derive(Default)]
pub struct Evidence {
    pub status: StatusResponse,
    pub checks: Vec<CheckLine>,
    pub nodes: Vec<NodeInfo>,
    /// Newest first.
    pub operations: Vec<OperationInfo>,
    /// The nodes that did not send everything.
    pub incomplete: BTreeMap<String, Problem>,
    pub not_asked: usize,
}

pub fn text(evidence: &Evidence, now_ms: i64) -> String {
    let status = &evidence.status;
    let mut lines = vec![
        format!(
            "Support bundle of quorate {}, {}",
            status.version,
            rfc3339(now_ms)
        ),
        String::new(),
        "Likely causes".to_owned(),
    ];
    let (mut causes, more) = causes::ranked(&evidence.checks);
    for cause in causes
        .iter_mut()
        .filter(|cause| !cause.consequences.is_empty())
    {
        cause.problem.cause += &format!(" (leads to {})", cause.consequences.join("; "));
    }
    let (fatal, warnings): (Vec<_>, Vec<_>) = causes.into_iter().partition(|it| it.fatal);
    let problems = fatal
        .into_iter()
        .map(|it| it.problem)
        .chain(failed_operations(evidence));
    let problems = Vec::from_iter(problems.chain(warnings.into_iter().map(|it| it.problem)));
    lines.extend(
        problems
            .is_empty()
            .then(|| "  None: all checks pass.".to_owned()),
    );
    for (at, problem) in problems.iter().enumerate() {
        lines.push(format!(
            "{:>3}. {}: {}",
            at + 1,
            one_line(&problem.r#where),
            one_line(&problem.what)
        ));
        let details = [("cause", &problem.cause), ("next", &problem.next)]
            .into_iter()
            .filter(|it| !it.1.is_empty());
        lines.extend(details.map(|(label, text)| format!("     {label}: {}", one_line(text))));
    }
    lines.extend(more.then(|| "  checks.json has the others.".to_owned()));

    let mut section = |title: &str, items: Vec<String>| {
        lines.extend((!items.is_empty()).then(|| format!("\n{title}")));
        lines.extend(items.iter().map(|it| format!("  {}", one_line(it))));
    };
    let incomplete = evidence
        .incomplete
        .iter()
        .map(|(node, it)| format!("{node}: {}\n{}", it.what, it.cause));
    section(
        "Nodes that did not answer, or not in full",
        incomplete.collect(),
    );
    let not_asked =
        (evidence.not_asked > 0).then(|| format!("{}. Name them with --node.", evidence.not_asked));
    section("Nodes that were not asked", Vec::from_iter(not_asked));
    for cluster in &status.clusters {
        let mut items = vec![format!(
            "{}, nodes: {}",
            cluster.health,
            readiness::of(cluster)
        )];
        items.extend(
            cluster
                .waiting_on
                .iter()
                .take(MAX_WAITS)
                .map(|it| format!("waiting for: {it}")),
        );
        items.extend(cluster.etcd.iter().flat_map(|it| &it.members).map(|it| {
            let role = if it.leader {
                "leader"
            } else if it.learner {
                "learner"
            } else {
                "voter"
            };
            let health = if it.healthy { "healthy" } else { "not healthy" };
            format!(
                "etcd member {:x} ({}, {}): {role}, {health}",
                it.id, it.name, it.peer_url
            )
        }));
        section(
            &format!("Cluster {} {}", cluster.name, cluster.version),
            items,
        );
    }
    lines.join("\n") + "\n"
}

/// The last operation of each cluster, if it has failed.
fn failed_operations(evidence: &Evidence) -> impl Iterator<Item = Problem> {
    evidence.status.clusters.iter().filter_map(|cluster| {
        let last = evidence
            .operations
            .iter()
            .find(|it| it.cluster == cluster.name)?;
        let problem = last
            .problem
            .clone()
            .filter(|_| last.state() == Some(OperationState::Failed))?;
        let what = format!(
            "the last operation ({} {}) failed: {}",
            last.kind, last.id, problem.what
        );
        Some(Problem { what, ..problem }.at(&cluster.name))
    })
}
