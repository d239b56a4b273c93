//! `quorate check`: a line for every check, by category, with cause and next step for what is wrong.

use super::{FEW, Show};
use crate::cli::failure::problem_lines;
use crate::cli::text::{Look, Tone, clean};
use quorate_proto::v1::{CheckLine, CheckResponse, Finding, Severity};
use std::collections::BTreeSet;

impl Show for CheckResponse {
    fn table(&self, look: &Look) -> String {
        if self.lines.is_empty() {
            return "Nothing to check: there is no cluster.\n".to_owned();
        }
        let mut out = String::new();
        for category in categories(&self.lines) {
            out.push_str(&look.paint(Tone::Strong, clean(category)));
            out.push('\n');
            let lines = self.lines.iter().filter(|line| line.category == category);
            out.push_str(&section(&lines.collect::<Vec<_>>(), look));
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

/// Whether everything was well; what the user chose to ignore is.
pub fn all_well(lines: &[CheckLine]) -> bool {
    lines.iter().all(|line| match severity(line) {
        Severity::Ok | Severity::Ignored => true,
        Severity::Warning | Severity::Fatal | Severity::Unspecified => false,
    })
}

fn severity(line: &CheckLine) -> Severity {
    line.finding
        .as_ref()
        .map_or(Severity::Unspecified, Finding::severity)
}

/// In the order in which they first occur.
fn categories(lines: &[CheckLine]) -> Vec<&str> {
    let mut found: Vec<&str> = Vec::new();
    for line in lines {
        if !found.contains(&line.category.as_str()) {
            found.push(&line.category);
        }
    }
    found
}

/// On a screen, what thousands of nodes have passed would hide what one has not.
fn section(lines: &[&CheckLine], look: &Look) -> String {
    let nodes: BTreeSet<&str> = lines.iter().map(|line| line.node.as_str()).collect();
    let short = nodes.len() > FEW && look.is_screen() && !look.wide;
    let shown = lines
        .iter()
        .filter(|it| !short || severity(it) != Severity::Ok);
    let mut shown: Vec<String> = shown.map(|line| one(line, look)).collect();
    let (mark, passed) = (look.paint(Tone::Good, "✓"), lines.len() - shown.len());
    if passed > 0 {
        shown.push(format!("  {mark} {passed} passed: -o wide shows each\n"));
    }
    shown.concat()
}

fn one(line: &CheckLine, look: &Look) -> String {
    let (mark, tone) = match severity(line) {
        Severity::Ok => ("✓", Tone::Good),
        Severity::Warning => ("‼", Tone::Warn),
        Severity::Fatal => ("×", Tone::Bad),
        Severity::Ignored => ("○", Tone::Dim),
        Severity::Unspecified => ("?", Tone::Warn),
    };
    let finding = line.finding.clone().unwrap_or_default();
    let mark = look.paint(tone, mark);
    let mut out = format!("  {mark} {}  {}", clean(&line.node), clean(&finding.name));
    match &finding.problem {
        None => out.push('\n'),
        Some(problem) => {
            out.push_str(": ");
            out.push_str(&problem_lines(problem, "      ", look));
        }
    }
    out
}

fn summary(lines: &[CheckLine]) -> String {
    let number = |wanted| lines.iter().filter(|line| severity(line) == wanted).count();
    let mut parts = vec![format!("{} passed", number(Severity::Ok))];
    for (severity, word) in [
        (Severity::Warning, "with warnings"),
        (Severity::Fatal, "failed"),
        (Severity::Ignored, "ignored"),
        (Severity::Unspecified, "unknown"),
    ] {
        match number(severity) {
            0 => {}
            some => parts.push(format!("{some} {word}")),
        }
    }
    format!(
        "{}: {}\n",
        super::count(lines.len(), "check", "checks"),
        parts.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_nodes_a_screen_shows_what_is_wrong() {
        let line = |number| CheckLine {
            category: "node".into(),
            node: format!("w{number}"),
            finding: Some(Finding {
                name: "Agent".into(),
                severity: if number == 7 {
                    Severity::Fatal
                } else {
                    Severity::Ok
                }
                .into(),
                problem: None,
            }),
        };
        let answer = CheckResponse {
            lines: (0..100).map(line).collect(),
        };
        let shown = |wide| {
            answer.table(&Look {
                color: false,
                width: Some(80),
                wide,
                now_ms: 0,
            })
        };
        assert!(shown(false).starts_with("node\n  × w7  Agent\n  ✓ 99 passed"));
        assert!(shown(true).contains("✓ w99  Agent"));
    }
}
