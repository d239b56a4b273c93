//! What probes have found in a cluster. Reports do not show it, so it counts until it is probed again.

use quorate_proto::v1::{CheckLine, CheckName, Code, Finding, Reason, Severity};
use quorate_text::names::is_listed;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Checked {
    /// The nodes' own checks, by node.
    pub nodes: BTreeMap<String, Vec<CheckLine>>,
    pub trial: Vec<CheckLine>,
    /// How many lines at the start of `trial` do not yet say that they are from an earlier trial.
    pub fresh: usize,
    /// The reports of stuck pods on nodes where a trial pod has started since. Those pods have a fault of their own.
    pub refuted: BTreeSet<String>,
    /// A task is repeating the failed checks.
    #[serde(skip)]
    pub is_followed: bool,
}

impl Checked {
    pub fn lines(&self) -> impl Iterator<Item = &CheckLine> {
        self.nodes.values().flatten().chain(&self.trial)
    }

    pub fn retain_nodes(&mut self, exists: impl Fn(&str) -> bool) {
        self.nodes.retain(|node, _| exists(node));
        self.retain_trial(|line| !line.is_of_node() || exists(&line.node));
    }

    /// Remembers the failures of a node that has answered. The `lines` of one that is away get those that it had before.
    pub fn record_node(&mut self, node: &str, is_connected: bool, lines: &mut Vec<CheckLine>) {
        if is_connected {
            self.nodes.remove(node);
            let failures = Some(failures(lines)).filter(|it| !it.is_empty());
            self.nodes.extend(failures.map(|it| (node.to_owned(), it)));
        } else {
            // The reports show that an agent is away, and its return must clear that at once.
            let known = self.nodes.get(node).into_iter().flatten().cloned();
            lines.extend(known.filter(|line| line.check() != Some(CheckName::Agent)));
        }
    }

    /// Remembers the failures of a trial, and adds the earlier ones that still stand to its `lines`.
    pub fn record_trial(
        &mut self,
        lines: &mut Vec<CheckLine>,
        ignored: &[String],
        seen_on_nodes: &[Finding],
    ) {
        self.retain_trial(|failure| stands(failure, lines, ignored));
        self.fresh = failures(lines).len();
        lines.append(&mut self.trial);
        self.trial = failures(lines);
        let stuck = seen_on_nodes
            .iter()
            .filter(|it| it.name == CheckName::PodStart && it.severity() == Severity::Fatal);
        let stuck = stuck.filter_map(|it| it.problem.as_ref());
        let refuted = stuck.filter(|it| starts_pods(&it.r#where, lines));
        self.refuted = refuted.map(|it| it.what.clone()).collect();
    }

    /// Makes the trial's lines say, once each, that they are from an earlier trial.
    pub fn age_trial(&mut self) {
        let fresh = self.trial.iter_mut().take(self.fresh);
        for problem in fresh.filter_map(|line| line.finding.as_mut()?.problem.as_mut()) {
            problem.what.push_str(" (in an earlier trial)");
        }
        self.fresh = 0;
    }

    fn retain_trial(&mut self, keeps: impl Fn(&CheckLine) -> bool) {
        let fresh = self.trial.iter().take(self.fresh);
        self.fresh = fresh.filter(|&line| keeps(line)).count();
        self.trial.retain(keeps);
    }
}

fn failures(lines: &[CheckLine]) -> Vec<CheckLine> {
    lines.iter().filter(|line| !line.holds()).cloned().collect()
}

fn starts_pods(node: &str, trial: &[CheckLine]) -> bool {
    let starts = trial
        .iter()
        .filter(|it| it.check() == Some(CheckName::PodStart));
    let own = starts.filter(|line| line.node == node || !line.is_of_node());
    own.map(|line| line.severity() == Severity::Ok).min() == Some(true)
}

/// Whether an earlier failure outlasts a trial, because the trial did not get to that check on that node.
fn stands(failure: &CheckLine, trial: &[CheckLine], ignored: &[String]) -> bool {
    let Some(check) = failure.check().filter(|_| failure.truth() == Some(false)) else {
        return false;
    };
    let is_untried = |line: &CheckLine| line.has_code(&[Code::Untried]);
    // A trial has a line for each entrance that is left.
    if check == CheckName::Entrance {
        return (trial.iter()).any(|line| line.key() == failure.key() && is_untried(line));
    }
    let tried = trial.iter().filter(|line| line.check() == Some(check));
    let verdicts = Vec::from_iter(tried.filter(|it| it.truth().is_some() && !is_untried(it)));
    // A pod whose image cannot be pulled still has its network.
    let has_network =
        |line: &CheckLine| check != CheckName::PodLogs && line.reason() == Some(Reason::ImagePull);
    let is_obstacle = |line: &CheckLine| {
        line.check() == Some(check)
            || line.check() == Some(CheckName::PodNetwork)
            || (line.check() == Some(CheckName::PodStart) && !has_network(line))
    };
    let mut of_node = trial.iter().filter(|line| line.node == failure.node);
    let is_skipped =
        failure.is_of_node() && of_node.any(|it| it.severity() != Severity::Ok && is_obstacle(it));
    (verdicts.is_empty() || is_skipped)
        && !verdicts.iter().any(|line| line.node == failure.node)
        && !is_listed(ignored, check)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::check::{fatal, ok, untried};
    use quorate_proto::v1::{Category, Problem};

    #[test]
    fn a_line_is_aged_once() {
        let line = |node: &str| CheckLine {
            node: node.to_owned(),
            finding: Some(Problem::new(Code::Internal, node).fatal(CheckName::PodStart)),
            ..CheckLine::default()
        };
        let mut checked = Checked {
            trial: vec![line("gone"), line("fresh"), line("aged")],
            fresh: 2,
            ..Checked::default()
        };
        checked.retain_trial(|line| line.node != "gone");
        checked.age_trial();
        checked.age_trial();
        let problems = checked.lines().filter_map(CheckLine::problem);
        let texts = Vec::from_iter(problems.map(|problem| problem.what.as_str()));
        assert_eq!(texts, ["fresh (in an earlier trial)", "aged"]);
    }

    #[test]
    fn a_failure_stands_until_its_check_is_tried_on_its_node() {
        use CheckName::{PodNetwork, PodStart};
        let failed =
            |node| CheckLine::new(Category::Node, node, fatal(PodNetwork, Problem::default()));
        let skipped = |check, node, cause: &str| {
            CheckLine::new(Category::Node, node, untried(check, node, cause))
        };
        let passed = || CheckLine::new(Category::Cluster, "c", ok(PodNetwork, ""));
        let unpulled = untried(PodStart, "w1", "").with_reason(Reason::ImagePull);
        for (trial, expected) in [
            (vec![], true),
            (vec![passed(), skipped(PodStart, "w1", "down")], true),
            (vec![failed("w2"), skipped(PodNetwork, "w1", "older")], true),
            (vec![passed(), skipped(PodStart, "w2", "down")], false),
            (
                vec![passed(), CheckLine::new(Category::Node, "w1", unpulled)],
                false,
            ),
            (vec![failed("w2")], false),
            (vec![failed("w1")], false),
        ] {
            assert_eq!(stands(&failed("w1"), &trial, &[]), expected, "{trial:?}");
            assert!(!stands(&failed("w1"), &trial, &["podnetwork".into()]));
        }
    }
}
