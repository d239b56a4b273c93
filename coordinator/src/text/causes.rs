//! Orders failing checks so that causes come before their effects, for the console and the support bundle.

use quorate_proto::v1::{Category, CheckLine, CheckName, Finding, Problem, Severity};

/// These checks also fail when something else has failed, on this node or on another.
const EFFECTS: [CheckName; 6] = [
    CheckName::EtcdMember,
    CheckName::ApiServer,
    CheckName::NodeReady,
    CheckName::LoadBalancer,
    CheckName::LocalProxy,
    CheckName::Addons,
];
const MAX_CAUSES: usize = 30;
const MAX_PLACES: usize = 4;
/// A cause can quote a log, whose end matters most.
const MAX_CAUSE_CHARACTERS: usize = 400;

pub struct Cause {
    pub fatal: bool,
    /// Its `where` names the nodes that have it.
    pub problem: Problem,
    /// The name of the finding, if it has a cure.
    pub curable: Option<String>,
}

/// Returns the most likely causes, and whether there are more.
pub fn ranked(lines: &[CheckLine]) -> (Vec<Cause>, bool) {
    let mut failing: Vec<(&CheckLine, &Finding)> = lines
        .iter()
        .filter_map(|it| Some((it, it.finding.as_ref().filter(|it| is_failing(it))?)))
        .collect();
    failing.sort_by_key(|(line, it)| {
        (
            it.severity() != Severity::Fatal,
            line.category.parse() == Ok(Category::Cluster),
            EFFECTS.iter().any(|effect| it.name == *effect),
            it.name != CheckName::Agent,
        )
    });
    let (mut groups, mut more) = (Vec::<(&Finding, Vec<&str>)>::new(), false);
    for (line, finding) in failing {
        let same = |other: &Finding| {
            other.problem.as_ref().map(|it| &it.what) == finding.problem.as_ref().map(|it| &it.what)
        };
        match groups.iter().position(|it| same(it.0)) {
            Some(at) => {
                // All members report an alarm, but its cure is on one of them.
                if finding.cure().is_some() && groups[at].0.cure().is_none() {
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
        Cause {
            fatal: finding.severity() == Severity::Fatal,
            problem,
            curable: finding.cure().map(|_| finding.name.clone()),
        }
    };
    (groups.into_iter().map(cause).collect(), more)
}

pub fn is_failing(finding: &Finding) -> bool {
    !matches!(finding.severity(), Severity::Ok | Severity::Ignored)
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
    fn a_fault_of_nodes_comes_before_its_effects() {
        let line = |category: &str, node: &str, name: &str, severity: Severity| CheckLine {
            caused_by: String::new(),
            category: category.to_owned(),
            node: node.to_owned(),
            finding: Some(Finding {
                name: name.to_owned(),
                severity: severity.into(),
                problem: Some(Problem::unlisted("code", name)),
                cure: String::new(),
            }),
        };
        let (causes, _) = ranked(&[
            line("cluster", "prod", "EtcdQuorum", Severity::Fatal),
            line("node", "n1", "ClockSync", Severity::Warning),
            line("node", "n1", "Swap", Severity::Ok),
            line("node", "n1", "ApiServer", Severity::Fatal),
            line("node", "n1", "Kubelet", Severity::Fatal),
            line("node", "n2", "Kubelet", Severity::Fatal),
            line("node", "n3", "Agent", Severity::Fatal),
        ]);
        let shown = Vec::from_iter(
            causes
                .iter()
                .map(|it| format!("{}: {}", it.problem.r#where, it.problem.what)),
        );
        assert_eq!(
            shown,
            [
                "n3: Agent",
                "n1, n2: Kubelet",
                "n1: ApiServer",
                "prod: EtcdQuorum",
                "n1: ClockSync"
            ]
        );
    }
}
