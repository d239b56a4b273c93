//! What probes have found in a cluster. Reports do not show it, so it counts until it is probed again.

use quorate_proto::entrances::LINK;
use quorate_proto::v1::{CheckLine, CheckName, Code, Finding, Reason, Severity};
use quorate_text::names::is_listed;
use std::collections::{BTreeMap, BTreeSet};

/// The subject of the finding `Entrance` that stands for all hosts of Ingresses when they could not be listed.
pub const UNLISTED_HOSTS: &str = "ingresses";
/// The ways in which the visit of a host fails.
const FAILED_VISITS: [Code; 5] = [
    Code::EntranceFailing,
    Code::EntranceNoPods,
    Code::EntranceNoRoute,
    Code::EntranceNodePort,
    Code::EntranceUnreachable,
];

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
    /// The hosts of Ingresses that failed when they were last tried. They are only warnings, so only a trial that leaves them out shows them.
    #[serde(skip)]
    pub failed_hosts: Vec<CheckLine>,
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
        self.record_hosts(lines, ignored);
        let stuck = seen_on_nodes
            .iter()
            .filter(|it| it.name == CheckName::PodStart && it.severity() == Severity::Fatal);
        let stuck = stuck.filter_map(|it| it.problem.as_ref());
        let refuted = stuck.filter(|it| starts_pods(&it.r#where, lines));
        self.refuted = refuted.map(|it| it.what.clone()).collect();
    }

    /// Makes the trial's lines say, once each, that they are from an earlier trial.
    pub fn age_trial(&mut self) {
        self.trial.iter_mut().take(self.fresh).for_each(age);
        self.fresh = 0;
    }

    /// Remembers the hosts that have failed, and adds to `lines` the earlier failures of those that were not tried.
    fn record_hosts(&mut self, lines: &mut Vec<CheckLine>, ignored: &[String]) {
        let mut fresh = Vec::from_iter(lines.iter().filter(|it| is_failed_host(it)).cloned());
        fresh.iter_mut().for_each(age);
        let named = lines.iter().filter_map(|it| Some((entrance(it)?, it)));
        let entrances: BTreeMap<&str, &CheckLine> = named.collect();
        self.failed_hosts.retain(|failure| {
            let own = entrance(failure).and_then(|host| entrances.get(host));
            let line = own.or(entrances.get(UNLISTED_HOSTS));
            let is_ignored = is_listed(ignored, CheckName::Entrance)
                || (failure.finding.iter()).any(|it| is_listed(ignored, &it.name));
            !is_ignored && line.is_some_and(|it| it.has_code(&[Code::Untried]))
        });
        lines.extend_from_slice(&self.failed_hosts);
        self.failed_hosts.append(&mut fresh);
    }

    fn retain_trial(&mut self, keeps: impl Fn(&CheckLine) -> bool) {
        let fresh = self.trial.iter().take(self.fresh);
        self.fresh = fresh.filter(|&line| keeps(line)).count();
        self.trial.retain(keeps);
    }
}

fn age(line: &mut CheckLine) {
    if let Some(problem) = line.finding.as_mut().and_then(|it| it.problem.as_mut()) {
        problem.what.push_str(" (in an earlier trial)");
    }
}

/// The port, the host or the link that the line is about.
fn entrance(line: &CheckLine) -> Option<&str> {
    line.finding.as_ref()?.subject(CheckName::Entrance)
}

fn is_failed_host(line: &CheckLine) -> bool {
    let is_host = entrance(line).is_some_and(|it| it != LINK && it.parse::<u16>().is_err());
    is_host && line.severity() == Severity::Warning && line.has_code(&FAILED_VISITS)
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

    #[test]
    fn the_failure_of_a_host_is_shown_until_the_host_is_tried_or_gone() {
        let line = |subject: &str, severity: Severity, code: Code| {
            let problem = Some(Problem::new(code, subject));
            let finding = Finding::new(CheckName::Entrance.of(subject), severity, problem);
            CheckLine::new(Category::Cluster, "c", finding)
        };
        let failed = |subject: &str| line(subject, Severity::Warning, Code::EntranceNoPods);
        let skipped = |subject: &str| line(subject, Severity::Warning, Code::Untried);
        let passed = line("a.test", Severity::Ok, Code::Ok);
        let unlisted = skipped(UNLISTED_HOSTS);
        let ignoring = vec!["entrance-a.test".to_owned()];
        for (trial, ignored, is_shown) in [
            (vec![unlisted.clone()], vec![], true),
            (vec![skipped("a.test")], vec![], true),
            (vec![passed, unlisted.clone()], vec![], false),
            (vec![unlisted], ignoring, false),
            (vec![skipped("b.test")], vec![], false),
        ] {
            let mut checked = Checked::default();
            checked.record_trial(&mut vec![failed("a.test"), failed("8080")], &[], &[]);
            for _ in 0..2 {
                let mut lines = trial.clone();
                checked.record_trial(&mut lines, &ignored, &[]);
                let added = lines[trial.len()..].iter().filter_map(CheckLine::problem);
                let added = added.map(|problem| problem.what.as_str());
                let expected = is_shown.then_some("a.test (in an earlier trial)");
                assert!(added.eq(expected), "{lines:?}");
                assert_eq!(checked.lines().count(), 0);
            }
        }
    }
}
