//! Groups failing checks by their causes, for the command line, the console and the support bundle.

use quorate_proto::v1::{CheckLine, Finding, Problem, Severity};
use std::collections::BTreeMap;

const MAX_CAUSES: usize = 30;
const MAX_PLACES: usize = 4;
/// A cause can quote a log, whose end matters most.
const MAX_CAUSE_CHARACTERS: usize = 400;

pub struct Cause {
    pub fatal: bool,
    /// Its `where` names the nodes that have it.
    pub problem: Problem,
    /// The name of the finding, if it has a repair.
    pub repairable: Option<String>,
    pub check: String,
    /// Each as `NODES: what`.
    pub consequences: Vec<String>,
}

impl Cause {
    pub fn place(&self) -> &str {
        &self.problem.r#where
    }
}

/// The lines that have a cause, by its key.
pub fn consequences(lines: &[CheckLine]) -> BTreeMap<&str, Vec<&CheckLine>> {
    let mut all = BTreeMap::<&str, Vec<&CheckLine>>::new();
    for line in lines.iter().filter(|line| !line.caused_by.is_empty()) {
        all.entry(&line.caused_by).or_default().push(line);
    }
    all
}

/// The lines about one node. One whose cause is elsewhere counts as a cause, so that it is still shown.
pub fn of_node(lines: &[CheckLine], node: &str) -> Vec<CheckLine> {
    let own = lines.iter().filter(|it| it.is_of_node() && it.node == node);
    let mut own = Vec::from_iter(own.cloned());
    let keys = Vec::from_iter(own.iter().map(CheckLine::key));
    for line in own.iter_mut().filter(|it| !keys.contains(&it.caused_by)) {
        line.caused_by.clear();
    }
    own
}

/// Returns the most likely causes, and whether there are more.
pub fn ranked(lines: &[CheckLine]) -> (Vec<Cause>, bool) {
    let mut effects = consequences(lines);
    let failing = lines.iter().filter(|line| !line.passes());
    let mut failing =
        Vec::from_iter(failing.filter_map(|line| Some((line, line.finding.as_ref()?))));
    // A repair needs its button.
    failing.retain(|(line, finding)| line.caused_by.is_empty() || finding.repair().is_some());
    failing.sort_by_key(|(line, _)| line.holds());
    let mut groups = Vec::<(&Finding, Vec<&str>)>::new();
    let mut more = false;
    for (line, finding) in failing {
        let same = |other: &Finding| {
            other.problem.as_ref().map(|it| &it.what) == finding.problem.as_ref().map(|it| &it.what)
        };
        match groups.iter().position(|it| same(it.0)) {
            Some(at) => {
                // All members report an alarm, but its repair is on one of them.
                if finding.repair().is_some() && groups[at].0.repair().is_none() {
                    groups[at].0 = finding;
                }
                groups[at].1.push(&line.node);
            }
            None if groups.len() < MAX_CAUSES => groups.push((finding, vec![&line.node])),
            None => more = true,
        }
    }
    let cause = |(finding, mut places): (&Finding, Vec<&str>)| {
        places.sort_unstable();
        places.dedup();
        let mut problem = finding.problem.clone().unwrap_or_default().at(few(&places));
        if let Some((at, _)) = problem.cause.char_indices().nth_back(MAX_CAUSE_CHARACTERS) {
            problem.cause.replace_range(..at, "...");
        }
        let own = places
            .iter()
            .filter_map(|node| effects.remove(format!("{node}/{}", finding.name).as_str()));
        let own = own
            .flatten()
            .filter_map(|line| Some((&line.problem()?.what, line.node.as_str())));
        let own = super::group_by(own, |&(what, _)| what)
            .into_iter()
            .map(|(what, all)| {
                let mut nodes = Vec::from_iter(all.into_iter().map(|(_, node)| node));
                nodes.dedup();
                format!("{}: {what}", few(&nodes))
            });
        Cause {
            check: finding.name.clone(),
            consequences: own.take(MAX_CAUSES).collect(),
            fatal: finding.severity() == Severity::Fatal,
            problem,
            repairable: finding.repair().map(|_| finding.name.clone()),
        }
    };
    (groups.into_iter().map(cause).collect(), more)
}

/// `a, b, c, d and 5 more`.
pub fn few(names: &[&str]) -> String {
    match names.split_at_checked(MAX_PLACES) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        Some(_) | None => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_share_a_cause_and_its_consequences() {
        let line = |node: &str, name: &str, caused_by: &str| CheckLine {
            node: node.to_owned(),
            caused_by: caused_by.to_owned(),
            finding: Some(Finding {
                name: name.to_owned(),
                problem: Some(Problem::unlisted("code", name)),
                ..Finding::default()
            }),
            ..CheckLine::default()
        };
        let (causes, _) = ranked(&[
            line("n1", "Kubelet", ""),
            line("n2", "Kubelet", ""),
            line("n1", "ApiServer", "n1/Kubelet"),
            line("n2", "ApiServer", "n2/Kubelet"),
        ]);
        assert_eq!(
            (causes.len(), causes[0].problem.r#where.as_str()),
            (1, "n1, n2")
        );
        assert_eq!(causes[0].consequences, ["n1, n2: ApiServer"]);
    }
}
