//! The findings of checks.

pub use crate::check_name::FindingName;
use crate::v1::{Category, CheckLine, CheckName, Code, Finding, Problem, Reason, Severity};

/// Warnings that a condition is false. Any other warning is advice.
const FALSE: [Code; 4] = [
    Code::EtcdDegraded,
    Code::JoinUnfinished,
    Code::KeepalivedFailed,
    Code::NodeDead,
];
/// Warnings that a condition could not be judged.
const UNKNOWN: [Code; 3] = [
    Code::ComponentsUnknown,
    Code::NodesUnknown,
    Code::PodNetworkUnknown,
];

impl CheckLine {
    /// `node` is the cluster's name for a line about the cluster.
    pub fn new(category: Category, node: &str, finding: Finding) -> Self {
        CheckLine {
            category: category.to_string(),
            node: node.to_owned(),
            finding: Some(finding),
            caused_by: String::new(),
        }
    }

    pub fn is_of_node(&self) -> bool {
        self.category.parse() == Ok(Category::Node)
    }

    pub fn reason(&self) -> Option<Reason> {
        self.finding.as_ref()?.reason()
    }

    /// What `caused_by` refers to.
    pub fn key(&self) -> String {
        format!(
            "{}/{}",
            self.node,
            self.finding.as_ref().map_or("", |finding| &finding.name)
        )
    }

    pub fn check(&self) -> Option<CheckName> {
        self.finding.as_ref()?.name.split('-').next()?.parse().ok()
    }

    pub fn problem(&self) -> Option<&Problem> {
        self.finding.as_ref()?.problem.as_ref()
    }

    pub fn severity(&self) -> Severity {
        self.finding
            .as_ref()
            .map_or(Severity::Unspecified, Finding::severity)
    }

    pub fn has_code(&self, codes: &[Code]) -> bool {
        self.problem().is_some_and(|it| it.is_one_of(codes))
    }

    pub fn truth(&self) -> Option<bool> {
        self.finding.as_ref()?.truth()
    }

    pub fn holds(&self) -> bool {
        self.truth() == Some(true)
    }

    /// Whether it holds without a warning.
    pub fn passes(&self) -> bool {
        matches!(self.severity(), Severity::Ok | Severity::Ignored)
    }
}

impl Finding {
    /// Whether the condition is true, or `None` if that is unknown.
    pub fn truth(&self) -> Option<bool> {
        let has = |codes: &[Code]| self.problem.as_ref().is_some_and(|it| it.is_one_of(codes));
        let frontend = self.subject(CheckName::Backends);
        match self.severity() {
            Severity::Ok | Severity::Ignored => Some(true),
            Severity::Warning => (!has(&UNKNOWN)).then(|| !has(&FALSE)),
            // A frontend often exists before the application behind it, which is no fault of the cluster.
            Severity::Fatal => Some(frontend.is_some_and(|name| name != "api")),
            Severity::Unspecified => None,
        }
    }

    pub fn with_reason(mut self, reason: impl Into<Option<Reason>>) -> Self {
        self.reason = reason
            .into()
            .as_ref()
            .map(Reason::to_string)
            .unwrap_or_default();
        self
    }

    /// `None` also for the reason of a newer release.
    pub fn reason(&self) -> Option<Reason> {
        self.reason.parse().ok()
    }

    pub fn new(name: impl Into<FindingName>, severity: Severity, problem: Option<Problem>) -> Self {
        Finding {
            name: name.into().0,
            severity: severity.into(),
            problem,
            ..Finding::default()
        }
    }

    /// The subject, if this is a finding of `check` about one.
    pub fn subject(&self, check: CheckName) -> Option<&str> {
        self.name.strip_prefix(check.as_ref())?.strip_prefix('-')
    }
}

impl Problem {
    pub fn is_one_of(&self, codes: &[Code]) -> bool {
        codes.iter().any(|code| self.code == *code)
    }

    pub fn warning(self, name: impl Into<FindingName>) -> Finding {
        warning(name, self)
    }

    pub fn fatal(self, name: impl Into<FindingName>) -> Finding {
        fatal(name, self)
    }

    /// Makes a finding that is fatal if `is_fatal` is set, and a warning otherwise.
    pub fn fatal_if(self, is_fatal: bool, name: impl Into<FindingName>) -> Finding {
        match is_fatal {
            true => fatal(name, self),
            false => warning(name, self),
        }
    }
}

pub fn passed(name: CheckName) -> Finding {
    Finding::new(name, Severity::Ok, None)
}

/// A passed check. It includes what was observed, so that the user can verify it.
pub fn ok(name: impl Into<FindingName>, seen: impl Into<String>) -> Finding {
    Finding::new(name, Severity::Ok, Some(Problem::new(Code::Ok, seen)))
}

pub fn warning(name: impl Into<FindingName>, problem: Problem) -> Finding {
    Finding::new(name, Severity::Warning, Some(problem))
}

pub fn fatal(name: impl Into<FindingName>, problem: Problem) -> Finding {
    Finding::new(name, Severity::Fatal, Some(problem))
}

/// What the trial could not try is unknown, and does not pass. `node` is empty for the whole cluster.
pub fn untried(name: CheckName, node: &str, cause: impl Into<String>) -> Finding {
    let problem = Problem::new(
        Code::Untried,
        "unknown: it could not be tried with a new pod",
    )
    .at(node)
    .because(cause)
    .next(format!(
        "remove the cause and check again; if it is intended, add {name} to ignorePreflightErrors"
    ));
    warning(name, problem)
}

/// What the trial has tried in vain, though a policy may intend that. The cluster's health is unknown until the user says which it is.
pub fn inconclusive(name: CheckName, node: &str, cause: String) -> Finding {
    let problem = Problem::new(Code::PodNetworkUnknown, "unknown: a policy or a fault has stopped the trial pod")
        .at(node)
        .because(cause)
        .next(format!("exempt pods with the label quorate.dev/check from the policy, or add {name} to ignorePreflightErrors"));
    warning(name, problem)
}

/// Whether `ignorePreflightErrors` covers the finding with this name.
pub fn is_ignored(ignored: &[String], name: impl AsRef<str>) -> bool {
    ignored
        .iter()
        .any(|it| it.eq_ignore_ascii_case("all") || it.eq_ignore_ascii_case(name.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_backends_of_the_api_are_a_condition() {
        for (frontend, holds) in [("api", false), ("web", true)] {
            let line = CheckLine {
                finding: Some(fatal(CheckName::Backends.of(frontend), Problem::default())),
                ..CheckLine::default()
            };
            assert_eq!((line.holds(), line.passes()), (holds, false));
        }
    }

    #[test]
    fn a_subject_is_named_as_kubeadm_does() {
        let file = ok(
            CheckName::FileAvailable.of("/etc/kubernetes/kubelet.conf"),
            "",
        );
        assert_eq!(file.name, "FileAvailable--etc-kubernetes-kubelet.conf");

        let reached = ok(CheckName::ReachedFrom.of("cp1-2380"), "");
        assert_eq!(reached.subject(CheckName::ReachedFrom), Some("cp1-2380"));
        assert_eq!(reached.subject(CheckName::Reach), None);
    }
}
