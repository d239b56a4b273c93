//! The first file of a support bundle, which describes the application and lists the likely causes (pure).

use super::report::Report;
use super::{describe, signs};
use quorate_proto::v1::{
    CheckLine, CheckName, NodeInfo, NotificationStatus, OperationInfo, OperationState, Problem,
    StatusResponse,
};
use quorate_system::clock::rfc3339;
use quorate_text::{causes, clean, one_line, readiness};
use std::collections::BTreeMap;

const MAX_WAITS: usize = 30;
const MAX_CHANGES: usize = 10;
/// A section about the application has at most this many lines. A file has the whole of each.
const MAX_SECTION_LINES: usize = 100;

#[derive(Default)]
pub struct Evidence {
    pub application: Option<Report>,
    pub notifications: Option<NotificationStatus>,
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
    let version = &status.version;
    let mut lines = vec![format!(
        "Support bundle of quorate {version}, {}",
        rfc3339(now_ms)
    )];
    let application = evidence.application.as_ref();
    if let Some(Report { status, .. }) = application {
        let mut facts = describe::facts(status, now_ms);
        let notifications = evidence.notifications.iter();
        facts.extend(notifications.flat_map(|it| describe::notifications(it, now_ms)));
        let title = format!("Application {} {}", status.title, status.version);
        lines.extend(indented(&title, facts));
    }
    lines.push("\nLikely causes".to_owned());
    lines.extend(likely_causes(evidence, now_ms));
    lines.extend(application.into_iter().flat_map(|it| details(it, now_ms)));
    lines.extend(of_clusters(evidence));
    lines.join("\n") + "\n"
}

/// A section whose lines keep their own indentation. It is empty if they are.
fn indented(title: &str, mut items: Vec<String>) -> Vec<String> {
    if items.len() > MAX_SECTION_LINES {
        items.truncate(MAX_SECTION_LINES);
        items.push("The directory application/ has the rest.".to_owned());
    }
    let title = (!items.is_empty()).then(|| format!("\n{}", clean(title)));
    let items = items.iter().map(|it| format!("  {}", clean(it)));
    title.into_iter().chain(items).collect()
}

fn details(report: &Report, now_ms: i64) -> Vec<String> {
    let gaps = report.gaps.iter().map(describe::reason).collect();
    let sections = [
        (
            "Recent errors in the logs",
            describe::errors(report, now_ms),
        ),
        (
            "History of changes, newest first",
            describe::history(&report.status, MAX_CHANGES),
        ),
        ("The customer's settings", describe::settings(report)),
        ("Workloads", describe::workloads(&report.list, now_ms)),
        ("Output of the vendor's commands", report.commands.clone()),
        ("Not in this bundle", gaps),
    ];
    let sections = sections.into_iter();
    sections
        .flat_map(|(title, items)| indented(title, items))
        .collect()
}

/// A fault of a machine or of the cluster explains one of the application, which in turn explains why its add-on is not ready.
fn likely_causes(evidence: &Evidence, now_ms: i64) -> Vec<String> {
    let mut lines = Vec::new();
    let (mut causes, more) = causes::ranked(&evidence.checks);
    for cause in causes
        .iter_mut()
        .filter(|cause| !cause.consequences.is_empty())
    {
        cause.problem.cause += &format!(" (leads to {})", cause.consequences.join("; "));
    }
    let (fatal, warnings): (Vec<_>, Vec<_>) = causes.into_iter().partition(|it| it.fatal);
    let application = evidence.application.as_ref();
    let is_effect = |it: &causes::Cause| application.is_some() && it.check == CheckName::Addons;
    let (effects, faults): (Vec<_>, Vec<_>) = fatal.into_iter().partition(is_effect);
    let mut problems = Vec::from_iter(faults.into_iter().map(|it| it.problem));
    problems.extend(application.into_iter().flat_map(|it| signs::of(it, now_ms)));
    problems.extend(effects.into_iter().map(|it| it.problem));
    problems.extend(failed_operations(evidence));
    problems.extend(warnings.into_iter().map(|it| it.problem));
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
            .filter(|it| !it.1.trim().is_empty());
        for (label, text) in details {
            let text = Vec::from_iter(text.trim().lines().map(clean)).join("\n       ");
            lines.push(format!("     {label}: {text}"));
        }
    }
    lines.extend(more.then(|| "  checks.json has the others.".to_owned()));
    lines
}

fn of_clusters(evidence: &Evidence) -> Vec<String> {
    let mut lines = Vec::new();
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
    for cluster in &evidence.status.clusters {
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
    lines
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_summary_begins_with_the_application_and_has_a_failed_migration() {
        let failure =
            json!({"what": "Job migration has failed", "cause": "step 7\ncolumn title is missing"});
        let change = json!({"kind": "update", "from_version": "1.0.0", "to_version": "1.1.0", "outcome": "rolled-back", "failure": failure});
        let status = json!({
            "name": "wiki", "title": "Wiki", "version": "1.0.0", "state": "ready", "failure": failure, "history": [change],
            "licence": {"customer": "Acme\u{1b}", "expires_unix": 86_400, "expired": true},
        });
        let form = json!({"chart": "wiki", "settings": r#"{"mail": {"host": "mx"}, "password": null}"#, "secrets": ["password"]});
        let report = Report {
            status: serde_json::from_value(status).unwrap(),
            forms: vec![serde_json::from_value(form).unwrap()],
            gaps: vec![Problem::unlisted("a", "Kubernetes is down").at("logs")],
            ..Report::default()
        };
        let evidence = Evidence {
            application: Some(report),
            notifications: Some(NotificationStatus::default()),
            ..Evidence::default()
        };
        let text = text(&evidence, 1);
        assert!(!text.contains("null"), "{text}");
        let mut rest = text.as_str();
        for part in [
            "\nApplication Wiki 1.0.0\n",
            "Licence: Acme\\u{1b}, expired 1970-01-02",
            "Backups: off",
            "notifications: off",
            "1. wiki: the last change has failed: Job migration has failed",
            "column title is missing",
            "Update from 1.0.0 to 1.1.0",
            "column title is missing",
            r#"mail.host of wiki: "mx""#,
            "password of wiki is a secret",
            "logs: Kubernetes is down",
        ] {
            let found = rest.split_once(part);
            rest = found.unwrap_or_else(|| panic!("{part}: {text}")).1;
        }
    }
}
