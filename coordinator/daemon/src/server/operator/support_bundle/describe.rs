//! Words what a support bundle knows of the application (pure). Each function returns lines, which the caller escapes.

use super::report::Report;
use quorate_installer::deployment::leaves;
use quorate_proto::v1::{
    ApplicationStatus, ChannelStatus, ContainerInfo, EventInfo, NotificationStatus, Problem,
    Resources, WorkloadList,
};
use quorate_text::units::{bytes, ms, relative, rfc3339};
use quorate_text::{history, one_line, workloads};

/// An older error is hardly why the bundle was made.
const MAX_ERROR_AGE_MS: i64 = 3 * 24 * 3_600_000;

/// The parts that are not empty.
fn joined<const N: usize>(parts: [&str; N], separator: &str) -> String {
    Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join(separator)
}

pub fn reason(problem: &Problem) -> String {
    one_line(&joined(
        [&problem.r#where, &problem.what, &problem.cause],
        ": ",
    ))
}

pub fn facts(status: &ApplicationStatus, now_ms: i64) -> Vec<String> {
    let mut lines = vec![format!("State: {}", status.state)];
    if !status.staged_version.is_empty() {
        lines.push(format!(
            "Not installed yet: version {}",
            status.staged_version
        ));
    } else if status.has_draft {
        lines.push("Not applied yet: a draft of the settings".to_owned());
    }
    lines.extend(status.history.first().map(|change| {
        let when = relative(now_ms, change.started_unix_ms);
        format!(
            "Last change: {}, {when}: {}",
            history::summary(change),
            change.outcome
        )
    }));
    lines.push(match &status.licence {
        None => "Licence: none".to_owned(),
        Some(it) if it.expires_unix == 0 => format!("Licence: {}, with no end", it.customer),
        Some(it) => {
            let word = if it.expired { "expired" } else { "until" };
            format!(
                "Licence: {}, {word} {}",
                it.customer,
                rfc3339(ms(it.expires_unix))
            )
        }
    });
    let availability = if status.highly_available { "" } else { "not " };
    let kubernetes = &status.kubernetes_version;
    lines.push(format!(
        "Cluster: Kubernetes {kubernetes}, {availability}highly available"
    ));
    lines.extend((!status.link.is_empty()).then(|| format!("Link: {}", status.link)));
    if let Some(outbound) = &status.outbound {
        let proxy = Some(&outbound.proxy).filter(|it| !it.is_empty());
        lines.extend(proxy.map(|it| format!("Proxy: {it}")));
        lines.extend(outbound.cas.iter().map(|it| format!("Company's CA: {it}")));
    }
    match &status.backups {
        None => lines.push("Backups: off".to_owned()),
        Some(backups) => {
            let newest = relative(now_ms, backups.newest_unix_ms);
            lines.push(format!(
                "Backups: to {}, last of the data: {newest}",
                backups.location
            ));
            lines.extend(
                backups
                    .problems
                    .iter()
                    .map(|it| format!("  {}", reason(it))),
            );
        }
    }
    lines
}

pub fn notifications(status: &NotificationStatus, now_ms: i64) -> Vec<String> {
    let channel = |it: &ChannelStatus| {
        let state = match &it.problem {
            Some(problem) => format!("failing: {}", reason(problem)),
            None => format!("last delivery: {}", relative(now_ms, it.delivered_unix_ms)),
        };
        format!(
            "quorate's notifications: {} at {}, {state}",
            it.name, it.target
        )
    };
    match status.channels.is_empty() {
        true => vec!["quorate's notifications: off".to_owned()],
        false => status.channels.iter().map(channel).collect(),
    }
}

/// The newest changes, newest first.
pub fn history(status: &ApplicationStatus, limit: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for change in status.history.iter().take(limit) {
        lines.push(format!(
            "{} {}, by {}: {}",
            rfc3339(change.started_unix_ms),
            history::summary(change),
            change.ordered_by,
            change.outcome
        ));
        let mut details = history::details(change, &status.chart_names);
        if let Some(failure) = &change.failure {
            details.push(format!(
                "failure: {}",
                joined([&failure.r#where, &failure.what], ": ")
            ));
            details.extend(failure.cause.lines().map(|it| format!("  {it}")));
        }
        lines.extend(details.iter().map(|it| format!("  {it}")));
    }
    lines
}

/// What the customer has set. Everything else has the vendor's value.
pub fn settings(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    for form in &report.forms {
        let chart = report
            .status
            .chart_names
            .get(&form.chart)
            .unwrap_or(&form.chart);
        let values = serde_json::from_str(&form.settings).unwrap_or_default();
        let mut shown = leaves(&values, "");
        // A form has null in the place of a secret.
        shown.retain(|path, _| !form.secrets.contains(path));
        for (path, value) in shown {
            lines.push(format!("{path} of {chart}: {value}"));
        }
        for path in &form.secrets {
            let origin = match form.generated.contains(path) {
                true => "quorate has generated",
                false => "is set",
            };
            lines.push(format!("{path} of {chart} is a secret that {origin}"));
        }
    }
    lines
}

pub fn workloads(list: &WorkloadList, now_ms: i64) -> Vec<String> {
    let mut lines = Vec::new();
    for workload in &list.workloads {
        let ready = workloads::ready(workload);
        let state = joined([&workload.state, &ready, &workload.message], ", ");
        lines.push(format!(
            "{} {}/{}: {state}",
            workload.kind, workload.namespace, workload.name
        ));
        for pod in &workload.pods {
            let place = joined([&pod.name, &pod.node], " on ");
            let state = joined([&pod.state, &pod.reason, &pod.message], ", ");
            let created = relative(now_ms, pod.created_unix_ms);
            lines.push(format!("  pod {place}, created {created}: {state}"));
            let containers = pod.containers.iter().map(|it| container(it, now_ms));
            lines.extend(containers.map(|it| format!("    {it}")));
            let volumes = workloads::volumes([pod]).into_iter();
            lines.extend(volumes.map(|it| format!("    volume {it}")));
        }
    }
    lines.extend(
        list.truncated
            .then(|| "Further pods are left out.".to_owned()),
    );
    lines
}

fn container(container: &ContainerInfo, now_ms: i64) -> String {
    let kind = if container.init {
        "init container"
    } else {
        "container"
    };
    let mut parts = vec![workloads::run_state(container)];
    parts.extend((!container.message.is_empty()).then(|| container.message.clone()));
    parts.push(format!("restarts: {}", container.restarts));
    parts.extend(container.last_exit.as_ref().map(|exit| {
        format!(
            "ended {} with {exit}",
            relative(now_ms, exit.finished_unix_ms)
        )
    }));
    parts.extend(container.usage.map(|it| format!("uses {}", amounts(it))));
    parts.push(format!(
        "requests: {}",
        amounts(container.requests.unwrap_or_default())
    ));
    parts.push(format!("limits: {}", amounts(container.limit())));
    parts.push(format!("image {}", container.image));
    format!("{kind} {}: {}", container.name, parts.join("; "))
}

fn amounts(resources: Resources) -> String {
    let cpu = resources.cpu_millis.map(|it| format!("{it}m CPU"));
    let memory = resources
        .memory_bytes
        .map(|it| format!("{} memory", bytes(it)));
    let all = Vec::from_iter(cpu.into_iter().chain(memory));
    match all.is_empty() {
        true => "none".to_owned(),
        false => all.join(", "),
    }
}

/// Oldest first.
pub fn events(list: &WorkloadList) -> Vec<String> {
    let line = |it: &EventInfo| {
        format!(
            "{} {} {}/{} {} (x{}): {}",
            rfc3339(it.last_unix_ms),
            if it.warning { "Warning" } else { "Normal" },
            it.namespace,
            it.object,
            it.reason,
            it.count.max(1),
            it.message
        )
    };
    list.events.iter().map(line).collect()
}

/// The log with the newest error comes first.
pub fn errors(report: &Report, now_ms: i64) -> Vec<String> {
    let mut logs = Vec::from_iter(&report.logs);
    logs.sort_by_key(|log| std::cmp::Reverse(log.errors.last().map(|it| it.last_ms)));
    let mut lines = Vec::new();
    for log in logs {
        let mut quotes = Vec::from_iter(&log.errors);
        quotes.retain(|it| now_ms.saturating_sub(it.last_ms) < MAX_ERROR_AGE_MS);
        lines.extend((!quotes.is_empty()).then(|| format!("application/{}", log.file)));
        for quote in quotes {
            let last = relative(now_ms, quote.last_ms);
            let times = match quote.count {
                1 => last,
                count => format!(
                    "{count} times, from {} to {last}",
                    relative(now_ms, quote.first_ms)
                ),
            };
            lines.push(format!("  [{times}] {}", quote.text));
        }
    }
    lines
}
