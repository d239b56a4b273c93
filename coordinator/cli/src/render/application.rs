//! The status of a vendor's application, and the plan for a change of it.

use super::plan::Outline;
use super::status::addons;
use super::volumes::{explained, shared};
use super::{Show, check, count, entrances, section};
use crate::failure::problem_lines;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::{
    ApplicationStatus, ApplicationStep, Code, DeployApplicationResponse, KeptData, Severity,
};
use quorate_system::clock;
use quorate_text::units::{ms, rfc3339, took};
use quorate_text::{Style, Tone, clean_lines};

impl Show for ApplicationStatus {
    fn table(&self, style: &Style) -> String {
        let licence =
            self.licence
                .iter()
                .map(|licence| match (licence.expires_unix, licence.expired) {
                    (0, _) => licence.customer.clone(),
                    (end, false) => format!("{}, until {}", licence.customer, rfc3339(ms(end))),
                    (_, true) => format!("{}, expired", licence.customer),
                });
        let availability = match (self.highly_available, self.fragile.is_empty()) {
            (true, true) => "yes",
            (true, false) => "yes, except for the parts below",
            (false, _) => "no",
        };
        let outbound = self.outbound.clone().unwrap_or_default();
        let rows: [(&str, &str); 15] = [
            ("Application:", &self.title),
            ("State:", &self.state),
            ("Version:", &self.version),
            ("Next version:", &self.staged_version),
            ("Kubernetes:", &self.kubernetes_version),
            ("quorate:", &self.quorate_version),
            ("Highly available:", availability),
            ("Backups:", &backups(self, style)),
            ("Licence:", &String::from_iter(licence)),
            ("Vendor's key:", &self.vendor_key),
            (
                "HTTPS:",
                &String::from_iter(self.https.iter().map(entrances::https)),
            ),
            (
                "Ports:",
                &entrances::summary(&self.published_ports, self.external_balancer),
            ),
            ("Trusted CAs:", &outbound.cas.join("; ")),
            ("Proxy:", &outbound.proxy),
            ("Link:", &self.link),
        ];
        let rows = rows
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(label, value)| format!("{label:18}{value}"));
        let steps = self
            .steps
            .iter()
            .filter(|_| self.busy || self.failure.is_some());
        let comeback = self
            .comeback
            .iter()
            .filter(|it| it.busy || it.failure.is_some());
        let steps = steps.chain(comeback.flat_map(|it| &it.steps));
        let mut text = clean_lines(rows.chain(steps.flat_map(step_lines)));
        let mut components = self.workloads.clone();
        for component in &mut components {
            if let Some(title) = self.chart_names.get(&component.name) {
                component.name.clone_from(title);
            }
        }
        section(
            &mut text,
            "",
            "Components",
            "",
            &addons::table(&components, style),
            style,
        );
        for crash in &self.crashes {
            text += &format!("\n{}", super::workloads::crash(crash));
        }
        let failing = self
            .workloads
            .iter()
            .filter(|it| it.severity() > Severity::Ok);
        for problem in failing.filter_map(|it| it.problem.as_ref()) {
            // The lines of a crash say more than its finding.
            if problem.code != Code::CrashLoop || self.crashes.is_empty() {
                text += &format!("\n{}", problem_lines(problem, "  ", style));
            }
        }
        if !self.volume_problems.is_empty() {
            text += &format!("\n{}", explained(&self.volume_problems));
        }
        if !self.shared_claims.is_empty() {
            text += &format!("\n{}", shared(&self.shared_claims));
        }
        if !self.fragile.is_empty() {
            let parts = self.fragile.iter().map(|part| format!("  {}", part.what));
            text += &format!("\nNot highly available:\n{}", clean_lines(parts));
        }
        if let Some(backups) = self.backups.as_ref().filter(|it| !it.problems.is_empty()) {
            text += &format!("\n{}", explained(&backups.problems));
        }
        text.extend(link_problem(self, style).map(|lines| format!("\n{lines}")));
        if let Some(failure) = &self.failure {
            text += &format!(
                "\nThe last change has failed: {}",
                problem_lines(failure, "  ", style)
            );
        }
        if self.draft_failed {
            text += "\nA new change leaves out the failed one's answers, unless it has --continue-draft. To try them again: quorate application apply\n";
        }
        if let Some(kept) = &self.kept_data {
            text += &format!("\n{}", kept_data(kept));
        }
        text
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

fn link_problem(status: &ApplicationStatus, style: &Style) -> Option<String> {
    let lines = problem_lines(status.link_problem.as_ref()?, "  ", style);
    Some(format!("The link does not answer: {lines}"))
}

/// What the customer has to know or do at the end of a change, so that visitors get in.
pub fn ways_in(status: &ApplicationStatus, style: &Style) -> String {
    let ports = entrances::summary(&status.published_ports, status.external_balancer);
    let https = status.https.iter().map(entrances::https);
    let lines = Some(ports)
        .filter(|it| !it.is_empty())
        .map(|it| format!("Ports: {it}"));
    let lines = lines
        .into_iter()
        .chain(https.map(|it| format!("HTTPS: {it}")));
    clean_lines(lines) + &link_problem(status, style).unwrap_or_default()
}

fn backups(status: &ApplicationStatus, style: &Style) -> String {
    match &status.backups {
        _ if status.version.is_empty() => String::new(),
        _ if status.rehearsal => super::restore_points::REHEARSAL.to_owned(),
        Some(it) if !it.progress.is_empty() => format!("{}, {}", it.location, it.progress),
        None => {
            "none, so the data is lost with its machines; see: quorate application backups --help"
                .to_owned()
        }
        Some(it) if it.every_seconds == 0 => format!("{}, without the data", it.location),
        Some(it) if it.newest_unix_ms == 0 => format!("{}, none of all data yet", it.location),
        Some(it) => format!("{}, newest {}", it.location, style.when(it.newest_unix_ms)),
    }
}

/// The offer to return to the data from before a failed update.
pub fn kept_data(kept: &KeptData) -> String {
    let time = rfc3339(kept.copy.as_ref().map_or(0, |copy| copy.taken_unix_ms));
    let offer = [
        format!("A copy of {} was kept at {time}, before the failed update.", kept.claims.join(", ")),
        "If the update has damaged the data, return to it, and lose what was written since: quorate application revert-data".to_owned(),
    ];
    let notes = kept.notes.iter().map(|note| format!("  {note}"));
    clean_lines(offer.into_iter().chain(notes))
}

fn step_lines(step: &ApplicationStep) -> Vec<String> {
    let warnings = step.warnings.iter().map(|text| format!("{WARNING}{text}"));
    let details = step.activities.iter().cloned().chain(warnings);
    let details = details.map(|detail| format!("{:12}{detail}", ""));
    [step_line(step)].into_iter().chain(details).collect()
}

fn step_line(step: &ApplicationStep) -> String {
    let line = format!("  {:8}{}", step.state, step.description);
    match step.started_unix_ms {
        0 => line,
        started => format!(
            "{line} ({})",
            took(started, step.finished_unix_ms, clock::unix_ms())
        ),
    }
}

impl Show for DeployApplicationResponse {
    fn table(&self, style: &Style) -> String {
        let (passed, others): (Vec<_>, Vec<_>) = self
            .checks
            .iter()
            // A fatal check is among the refusals.
            .filter(|line| line.severity() != Severity::Fatal)
            .partition(|line| line.severity() == Severity::Ok);
        let mut effects = check::section(&others, style);
        if !passed.is_empty() {
            let number = count(passed.len(), "check", "checks");
            effects += &format!("  {} {number} passed\n", style.symbol(Tone::Good));
        }
        let outline = Outline {
            heading: clean_lines(self.changes.iter().map(|change| format!("  - {change}"))),
            effects,
            warnings: &self.warnings,
            refusals: &self.refusals,
            nothing_to_do: self.nothing_to_do,
            ..Outline::default()
        };
        outline.text(style)
    }

    fn names(&self) -> Vec<String> {
        self.changes.clone()
    }
}
