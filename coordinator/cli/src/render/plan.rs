//! `quorate plan`: the steps in order and their effect on quorum. [`Outline`] is the layout of every kind of plan.

pub(super) mod availability;

use super::{Show, collapse, count, section, short_list};
use crate::failure::problem_lines;
use quorate_proto::v1::{Availability, PlanResponse, PlanStage, PlanStep, Problem, QuorumEffect};
use quorate_text::{Style, Table, Tone, clean, clean_lines, group_by};

impl Show for PlanResponse {
    fn table(&self, style: &Style) -> String {
        let mut effects = quorum(&self.quorum, style);
        if let Some(it) = &self.availability {
            availability::append(&mut effects, "", &tolerates(it), it, style);
        }
        let steps = self.stages.iter().flat_map(|stage| &stage.steps);
        let changes = steps.filter(|step| step.membership_change).count();
        let changes = count(changes, "membership change", "membership changes");
        let mut heading = heading(&self.cluster, self.revision, style);
        if self.only_pending_settings && self.refusals.is_empty() {
            let symbol = style.symbol(Tone::Warn);
            let name = clean(&self.cluster);
            let end = format!(
                "\n{symbol} {name} differs from its file in the settings above, which apply does not roll out.\n"
            );
            return [heading, remarks(&self.warnings, &[], style), end].concat();
        }
        let changed = clean_lines(&self.changes);
        section(&mut heading, "", "Changes", "", &changed, style);
        Outline {
            heading,
            stages: &self.stages,
            effects,
            warnings: &self.warnings,
            refusals: &self.refusals,
            nothing_to_do: self.nothing_to_do,
            suffix: format!(", {changes}"),
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        nodes(&self.stages)
    }
}

/// The parts of every plan: steps, effects, warnings, refusals and a summary line.
#[derive(Default)]
pub(super) struct Outline<'a> {
    pub heading: String,
    pub stages: &'a [PlanStage],
    /// Sections, each preceded by a blank line.
    pub effects: String,
    pub warnings: &'a [String],
    pub refusals: &'a [Problem],
    pub nothing_to_do: bool,
    /// Appended to the number of steps.
    pub suffix: String,
}

impl<'a> Outline<'a> {
    pub fn of(stages: &'a [PlanStage], warnings: &'a [String], refusals: &'a [Problem]) -> Self {
        Outline {
            stages,
            warnings,
            refusals,
            ..Outline::default()
        }
    }

    pub fn text(self, style: &Style) -> String {
        let stages = stages(self.stages, style);
        let remarks = remarks(self.warnings, self.refusals, style);
        let end = self.end(style);
        [self.heading, stages, self.effects, remarks, end].concat()
    }

    fn end(&self, style: &Style) -> String {
        let steps: usize = self.stages.iter().map(|stage| stage.steps.len()).sum();
        if !self.refusals.is_empty() {
            let refused = count(self.refusals.len(), "error", "errors");
            format!("\nCannot proceed: {refused}.\n")
        } else if self.nothing_to_do {
            format!("{} Nothing to do.\n", style.symbol(Tone::Good))
        } else if steps == 0 && self.suffix.is_empty() {
            String::new()
        } else {
            let stages = count(self.stages.len(), "stage", "stages");
            let steps = count(steps, "step", "steps");
            format!("\n{steps} in {stages}{}.\n", self.suffix)
        }
    }
}

/// The nodes that have steps, in the order of their first step.
pub(super) fn nodes(stages: &[PlanStage]) -> Vec<String> {
    let steps = stages.iter().flat_map(|stage| &stage.steps);
    let groups = group_by(steps, |step| step.node.clone());
    groups.into_iter().map(|(node, _)| node).collect()
}

/// Empty for an unknown cluster, which the refusal explains.
pub(super) fn heading(cluster: &str, revision: u64, style: &Style) -> String {
    match (style.strong(cluster), revision) {
        _ if cluster.is_empty() => String::new(),
        (name, 0) => format!("Plan for {name} (new cluster)\n"),
        (name, _) => format!("Plan for {name} (revision {revision})\n"),
    }
}

fn stages(stages: &[PlanStage], style: &Style) -> String {
    if stages.is_empty() {
        return String::new();
    }
    let lines: Vec<Vec<Line>> = stages.iter().map(|stage| lines(stage, style)).collect();
    let width = |of: fn(&Line) -> &str| {
        let cells = lines.iter().flatten().map(|line| of(line).chars().count());
        cells.max().unwrap_or_default()
    };
    let nodes = width(|line| &line.nodes);
    let actions = width(|line| &line.action);
    let numbers = stages.len().to_string().len();
    let mut out = String::from("\n");
    for (at, stage) in lines.iter().enumerate() {
        for (row, line) in stage.iter().enumerate() {
            let number = if row == 0 {
                (at + 1).to_string()
            } else {
                String::new()
            };
            let parallel = if line.parallel { "│" } else { " " };
            let change = if line.change { "!" } else { " " };
            let text = format!(
                "  {number:>numbers$} {parallel}{} {:nodes$}  {:actions$}  {}",
                style.paint(Tone::Warn, change),
                line.nodes,
                line.action,
                style.paint(Tone::Dim, &line.detail),
            );
            out.push_str(text.trim_end());
            out.push('\n');
        }
    }
    let markers = legend(&lines);
    if !markers.is_empty() {
        out.push_str(&style.paint(Tone::Dim, format!("  {markers}")));
        out.push('\n');
    }
    out
}

struct Line {
    nodes: String,
    action: String,
    detail: String,
    parallel: bool,
    change: bool,
}

fn legend(lines: &[Vec<Line>]) -> String {
    let any = |test: fn(&Line) -> bool| lines.iter().flatten().any(test);
    let mut markers = Vec::new();
    if any(|line| line.parallel) {
        markers.push("│ in parallel");
    }
    if any(|line| line.change) {
        markers.push("! etcd membership change, one at a time");
    }
    markers.join("   ")
}

fn lines(stage: &PlanStage, style: &Style) -> Vec<Line> {
    let steps = &stage.steps;
    let groups = collapse(
        steps,
        |it| (&it.action, &it.detail, it.membership_change),
        style,
    );
    let line = |group: Vec<&PlanStep>| {
        let nodes: Vec<&str> = group.iter().map(|step| step.node.as_str()).collect();
        Line {
            nodes: short_list(&nodes),
            action: clean(&group[0].action).into_owned(),
            detail: clean(&group[0].detail).into_owned(),
            parallel: steps.len() > 1,
            change: group[0].membership_change,
        }
    };
    groups.into_iter().map(line).collect()
}

/// The Quorum section.
pub(super) fn quorum(effects: &[QuorumEffect], style: &Style) -> String {
    let table = Table::of(effects)
        .column("CHANGE", |effect| &effect.change)
        .column("VOTERS", |effect| effect.voters.to_string())
        .column("QUORUM", |effect| effect.quorum.to_string())
        .column("TOLERATES", |effect| failures(effect.tolerance));
    let mut out = String::new();
    section(&mut out, "", "Quorum", "", &table.render(style), style);
    out
}

pub fn failures(tolerance: u32) -> String {
    count(tolerance as usize, "failure", "failures")
}

/// How many machines may fail. An unknown part makes it an upper bound.
pub(super) fn tolerates(of: &Availability) -> String {
    match of.tolerates_at_most > of.tolerates {
        true => format!(
            "tolerates at most {} (unknown: {})",
            failures(of.tolerates_at_most),
            availability::parts(&of.unknown)
        ),
        false => format!("tolerates {}", failures(of.tolerates)),
    }
}

/// The warnings and refusals of a plan.
fn remarks(warnings: &[String], refusals: &[Problem], style: &Style) -> String {
    let mut out = String::new();
    if !warnings.is_empty() {
        out.push('\n');
    }
    for warning in warnings {
        let symbol = style.symbol(Tone::Warn);
        out.push_str(&format!("{symbol} {}\n", clean(warning)));
    }
    if !refusals.is_empty() {
        out.push('\n');
    }
    for refusal in refusals {
        let symbol = style.symbol(Tone::Bad);
        out.push_str(&format!(
            "{symbol} {}",
            problem_lines(refusal, "    ", style)
        ));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;
    use crate::render::operations::result_line;
    use crate::render::tests::STYLE;
    use quorate_proto::v1::{OperationInfo, PendingSettings};

    #[test]
    fn pending_settings_are_not_reported_as_success() {
        let pending = PendingSettings {
            message: "not in effect on cp1: install.apt".into(),
            ..PendingSettings::default()
        };
        let plan = PlanResponse {
            warnings: vec![pending.message.clone()],
            only_pending_settings: true,
            ..fixtures::plan()
        };
        let operation = OperationInfo {
            pending_settings: vec![pending.clone()],
            ..fixtures::operation("done")
        };
        for text in [plan.table(&STYLE), result_line(&operation, &STYLE)] {
            assert!(text.contains(&pending.message), "{text}");
            assert!(text.contains("differs from its file"), "{text}");
            assert!(!text.contains('✓'), "{text}");
        }
    }
}
