//! What checks have found in a cluster. Reports do not show it, so it counts until it is checked again.

use quorate_proto::v1::CheckLine;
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

    pub fn retain_trial(&mut self, keeps: impl Fn(&CheckLine) -> bool) {
        let fresh = self.trial.iter().take(self.fresh);
        self.fresh = fresh.filter(|&line| keeps(line)).count();
        self.trial.retain(keeps);
    }

    /// Makes the trial's lines say, once each, that they are from an earlier trial.
    pub fn age_trial(&mut self) {
        let fresh = self.trial.iter_mut().take(self.fresh);
        for problem in fresh.filter_map(|line| line.finding.as_mut()?.problem.as_mut()) {
            problem.what.push_str(" (in an earlier trial)");
        }
        self.fresh = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{CheckName, Code, Problem};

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
}
