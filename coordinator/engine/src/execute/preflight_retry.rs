//! Decides whether a failed preflight check is retried. A retry changes nothing on the node, and an operation should
//! not fail because a machine is still booting.

use quorate_planner::model::{DesiredNode, DesiredState, MAX_ATTEMPTS, StepFailure, StepKind};
use quorate_proto::v1::{Code, Finding, Severity};
use quorate_state::FindingsRecord;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The codes of problems that can clear by themselves, for example when a machine boots or a network or registry recovers.
const TRANSIENT: [Code; 3] = [
    Code::PeerUnreachable,
    Code::PeerRefused,
    Code::ImagesMissing,
];

/// Describes the fatal findings if all of them are transient and this was not the last attempt.
pub fn transient_failure(
    findings: &[Finding],
    subject: &str,
    failures: &[StepFailure],
) -> Option<String> {
    let fatal = findings
        .iter()
        .filter(|finding| finding.severity() == Severity::Fatal)
        .map(|finding| finding.problem.clone().unwrap_or_default());
    let fatal: Vec<_> = fatal.collect();
    let transient = fatal
        .iter()
        .all(|it| TRANSIENT.iter().any(|code| it.code == *code));
    let tried = failures
        .iter()
        .find(|it| it.kind == StepKind::Preflight && it.subject.0 == subject)
        .map_or(0, |it| it.attempts);
    if fatal.is_empty() || !transient || tried + 1 >= MAX_ATTEMPTS {
        return None;
    }
    let messages: Vec<_> = fatal.into_iter().map(|it| it.what).collect();
    Some(messages.join("; "))
}

/// Whether a node that stays in the cluster has failed its preflight checks permanently. The operator must then act anyway, so transient
/// failures on other nodes are not retried.
pub fn is_refused(
    desired: &DesiredState,
    findings: &BTreeMap<String, Arc<FindingsRecord>>,
) -> bool {
    let unfit = |node: &DesiredNode| {
        let record = findings.get(&node.name.0);
        record.is_some_and(|it| it.digest == node.markers.preflight.0 && !it.fatal().is_empty())
    };
    let mut nodes = desired.nodes.iter();
    nodes.any(|node| !desired.is_being_removed(&node.name) && unfit(node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::finding;
    use quorate_planner::model::{NodeName, Time};
    use quorate_proto::v1::Problem;

    fn fatal(code: &str) -> Finding {
        finding("F", Severity::Fatal, Some(Problem::unlisted(code, code)))
    }

    fn tried(kind: StepKind, subject: &str, attempts: u32) -> StepFailure {
        StepFailure {
            subject: NodeName(subject.to_owned()),
            kind,
            attempts,
            last_error: String::new(),
            retry_at: Time(0),
            permanent: false,
        }
    }

    #[test]
    fn only_transient_failures_are_retried() {
        let away = fatal("peer-unreachable");
        let wrong = fatal("port-in-use");
        let refused = fatal("peer-refused");
        let before = |n| vec![tried(StepKind::Preflight, "n1", n)];
        for (findings, failures, passes) in [
            (vec![], vec![], false),
            (vec![away.clone()], vec![], true),
            (vec![away.clone(), refused], before(1), true),
            (vec![away.clone()], before(2), false),
            (
                vec![away.clone()],
                vec![tried(StepKind::Install, "n1", 2)],
                true,
            ),
            (
                vec![away.clone()],
                vec![tried(StepKind::Preflight, "n2", 2)],
                true,
            ),
            (vec![wrong.clone()], vec![], false),
            (vec![away, wrong], vec![], false),
        ] {
            let found = transient_failure(&findings, "n1", &failures);
            assert_eq!(found.is_some(), passes, "{findings:?} {failures:?}");
        }
    }
}
