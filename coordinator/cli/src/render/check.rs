//! `quorate check`: one line per check, by category, with the cause and next step of each failure.

use super::{MAX_ROWS, Show};
use crate::failure::problem_lines;
use prost::Message;
use quorate_proto::v1::{CheckLine, CheckResponse, Severity};
use quorate_text::{Style, Tone, causes, clean, group_by};
use std::collections::{BTreeMap, BTreeSet};

impl Show for CheckResponse {
    fn table(&self, style: &Style) -> String {
        if self.lines.is_empty() {
            return "No clusters to check.\n".to_owned();
        }
        let mut out = failures(&self.lines, usize::MAX, style);
        if !out.is_empty() {
            out = format!("{}\n{out}\n", style.paint(Tone::Strong, "failing"));
        }
        let others = self
            .lines
            .iter()
            .filter(|line| line.holds() && line.caused_by.is_empty());
        for (category, lines) in group_by(others, |&line| &line.category) {
            out.push_str(&style.strong(category));
            out.push('\n');
            out.push_str(&section(&lines, style));
            out.push('\n');
        }
        out.push_str(&summary(&self.lines));
        out
    }

    fn names(&self) -> Vec<String> {
        let finding = |line: &CheckLine| line.finding.clone().unwrap_or_default().name;
        let name = |line: &CheckLine| format!("{}/{}/{}", line.category, line.node, finding(line));
        self.lines.iter().map(name).collect()
    }
}

/// Whether every check passed or is ignored.
pub fn all_passed(lines: &[CheckLine]) -> bool {
    lines.iter().all(CheckLine::passes)
}

/// At most `limit` causes, each with its consequences beneath it.
pub fn failures(lines: &[CheckLine], limit: usize, style: &Style) -> String {
    let mut effects = causes::consequences(lines);
    let roots = merged(
        lines
            .iter()
            .filter(|line| !line.holds() && line.caused_by.is_empty()),
    );
    let mut out = String::new();
    for root in roots.iter().take(limit) {
        out.push_str(&check_line(root, style));
        let key = |node: &str| {
            CheckLine {
                node: node.to_owned(),
                ..root.clone()
            }
            .key()
        };
        let own = root
            .node
            .split(", ")
            .filter_map(|node| effects.remove(key(node).as_str()));
        for mut effect in merged(own.flatten()) {
            // The next step is that of the cause.
            if let Some(finding) = effect
                .finding
                .as_mut()
                .filter(|finding| finding.repair.is_empty() && !style.wide)
                && let Some(problem) = &mut finding.problem
            {
                problem.next.clear();
            }
            out.extend(
                check_line(&effect, style)
                    .lines()
                    .map(|text| format!("    {text}\n")),
            );
        }
    }
    match roots.len().saturating_sub(limit) {
        0 => out.extend(
            effects
                .values()
                .flatten()
                .map(|line| check_line(line, style)),
        ),
        more => out.push_str(&format!(
            "  ... and {more} more (use -o wide to list all)\n"
        )),
    }
    out
}

/// On a terminal, the passed checks of a large cluster are only counted, so that they do not hide the failures.
pub(super) fn section(lines: &[&CheckLine], style: &Style) -> String {
    let nodes: BTreeSet<&str> = lines.iter().map(|line| line.node.as_str()).collect();
    let short = nodes.len() > MAX_ROWS && style.is_terminal() && !style.wide;
    let visible = lines
        .iter()
        .filter(|it| !short || it.severity() != Severity::Ok);
    let symbol = style.symbol(Tone::Good);
    let passed = lines.len() - visible.clone().count();
    let mut visible = Vec::from_iter(
        merged(visible.copied())
            .iter()
            .map(|it| check_line(it, style)),
    );
    if passed > 0 {
        visible.push(format!(
            "  {symbol} {passed} passed (use -o wide to list all)\n"
        ));
    }
    visible.concat()
}

/// A failure that several nodes share becomes one line that lists them, in the place of the first.
fn merged<'a>(lines: impl Iterator<Item = &'a CheckLine>) -> Vec<CheckLine> {
    let mut merged = Vec::<CheckLine>::new();
    let mut failures = BTreeMap::new();
    for line in lines {
        let mut at = merged.len();
        let mut general = line.finding.clone();
        if let Some(problem) = general
            .as_mut()
            .and_then(|finding| finding.problem.as_mut())
        {
            let words = problem
                .next
                .split(' ')
                .map(|word| if word == line.node { "NODE" } else { word });
            problem.next = Vec::from_iter(words).join(" ");
            if problem.r#where == line.node {
                problem.r#where.clear();
            }
        }
        if line.severity() != Severity::Ok {
            at = *failures
                .entry(general.as_ref().map(Message::encode_to_vec))
                .or_insert(at);
        }
        match merged.get_mut(at) {
            Some(first) if first.node != line.node => {
                first.node += &format!(", {}", line.node);
                first.finding = general;
            }
            Some(_) => {}
            None if line.severity() == Severity::Ok
                && line
                    .problem()
                    .is_some_and(|problem| problem.next.is_empty()) =>
            {
                merged.push(CheckLine {
                    finding: general,
                    ..line.clone()
                })
            }
            None => merged.push(line.clone()),
        }
    }
    merged
}

fn check_line(line: &CheckLine, style: &Style) -> String {
    let symbol = match line.severity() {
        Severity::Ok => style.symbol(Tone::Good),
        Severity::Warning => style.symbol(Tone::Warn),
        Severity::Fatal => style.symbol(Tone::Bad),
        Severity::Ignored => style.symbol(Tone::Dim),
        Severity::Unspecified => style.paint(Tone::Warn, "?"),
    };
    let finding = line.finding.clone().unwrap_or_default();
    let mut out = format!("  {symbol} {}  {}", clean(&line.node), clean(&finding.name));
    match &finding.problem {
        None => out.push('\n'),
        Some(problem) => {
            out.push_str(": ");
            out.push_str(&problem_lines(problem, "      ", style));
        }
    }
    out
}

fn summary(lines: &[CheckLine]) -> String {
    let number = |wanted| {
        lines
            .iter()
            .filter(|line| line.severity() == wanted)
            .count()
    };
    let others = super::counts([
        (number(Severity::Warning), "with warnings"),
        (number(Severity::Fatal), "failed"),
        (number(Severity::Ignored), "ignored"),
        (number(Severity::Unspecified), "unknown"),
    ]);
    let all = super::count(lines.len(), "check", "checks");
    let comma = if others.is_empty() { "" } else { ", " };
    format!("{all}: {} passed{comma}{others}\n", number(Severity::Ok))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::node_line;
    use quorate_proto::check::{ok, warning};
    use quorate_proto::v1::{CheckName, Finding, Problem};

    #[test]
    fn nodes_with_the_same_failure_share_a_line() {
        let unsynchronized = |node: &str, what| {
            warning(
                CheckName::ClockSync,
                Problem::unlisted("x", what)
                    .at(node)
                    .next(format!("quorate logs {node}")),
            )
        };
        let nodes = [
            ("n1", "no service"),
            ("n2", "no server"),
            ("n3", "no service"),
        ];
        let lines = nodes.into_iter().flat_map(|(node, what)| {
            [ok(CheckName::Agent, "up"), unsynchronized(node, what)]
                .map(|finding| node_line(node, finding))
        });
        let lines = lines.collect();
        let table = CheckResponse { lines }.table(&Style::default());
        assert_eq!(table.matches("Agent: up").count(), 3, "{table}");
        assert_eq!(table.matches("no service").count(), 1, "{table}");
        assert!(table.contains(" n1, n3  ClockSync: no service"), "{table}");
        assert!(table.contains(" n2  ClockSync: no server"), "{table}");
        assert!(table.ends_with("3 passed, 3 with warnings\n"), "{table}");
    }

    #[test]
    fn a_consequence_stands_beneath_its_cause() {
        let mut response = crate::fixtures::check();
        response.lines[2].caused_by = response.lines[3].key();
        let table = response.table(&Style::default());
        assert!(
            table.contains("where: cp3\n      ‼ cp2  ClockOffset"),
            "{table}"
        );
        assert!(!table.contains("next:"), "{table}");
    }

    #[test]
    fn terminal_shows_only_failures_of_many_nodes() {
        let line = |number| {
            let severity = match number {
                7 => Severity::Fatal,
                _ => Severity::Ok,
            };
            let finding = Finding::new(CheckName::Agent, severity, None);
            node_line(&format!("w{number}"), finding)
        };
        let response = CheckResponse {
            lines: (0..100).map(line).collect(),
        };
        let visible = |wide| {
            response.table(&Style {
                width: Some(80),
                wide,
                ..Style::default()
            })
        };
        assert!(visible(false).starts_with("failing\n  × w7  Agent\n\nnode\n  ✓ 99 passed"));
        assert!(visible(true).contains("✓ w99  Agent"));
    }
}
