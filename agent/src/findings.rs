//! Builds the findings of checks, and downgrades those that the user has chosen to ignore.

use quorate_proto::v1::{Finding, Problem, Severity};

/// A passed check. It includes what was observed, so that the user can verify it.
pub fn ok(name: impl Into<String>, seen: impl Into<String>) -> Finding {
    with_severity(name, Severity::Ok, Problem::new("ok", seen))
}

pub fn warning(name: impl Into<String>, problem: Problem) -> Finding {
    with_severity(name, Severity::Warning, problem)
}

pub fn fatal(name: impl Into<String>, problem: Problem) -> Finding {
    with_severity(name, Severity::Fatal, problem)
}

fn with_severity(name: impl Into<String>, severity: Severity, problem: Problem) -> Finding {
    Finding {
        name: name.into(),
        severity: severity as i32,
        problem: Some(problem),
    }
}

/// Names the check of a path as kubeadm does: `FileAvailable--etc-kubernetes-kubelet.conf`.
pub fn path_check_name(check: &str, path: &str) -> String {
    format!("{check}-{}", path.replace('/', "-"))
}

/// Downgrades fatal findings that are listed in `ignored`. They stay visible but no longer block.
pub fn ignore(findings: &mut [Finding], ignored: &[String]) {
    for finding in findings {
        if finding.severity() == Severity::Fatal && is_ignored(ignored, &finding.name) {
            finding.severity = Severity::Ignored as i32;
        }
    }
}

pub fn any_fatal(findings: &[Finding]) -> bool {
    findings
        .iter()
        .any(|finding| finding.severity() == Severity::Fatal)
}

/// Whether the user has chosen to ignore this check.
pub fn is_ignored(ignored: &[String], check: &str) -> bool {
    ignored
        .iter()
        .any(|name| name.eq_ignore_ascii_case("all") || name.eq_ignore_ascii_case(check))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_fatal_findings_are_ignored() {
        let problem = || Problem::new("x", "x");
        let findings = || {
            vec![
                ok("NumCPU", "4"),
                warning("Swap", problem()),
                fatal("Mem", problem()),
                fatal("Port-6443", problem()),
            ]
        };
        type Row<'a> = (&'a [&'a str], [Severity; 4], bool);
        let (good, warn, bad, dropped) = (
            Severity::Ok,
            Severity::Warning,
            Severity::Fatal,
            Severity::Ignored,
        );
        let table: [Row; 4] = [
            (&[], [good, warn, bad, bad], true),
            (&["mem", "swap", "numcpu"], [good, warn, dropped, bad], true),
            (&["MEM", "port-6443"], [good, warn, dropped, dropped], false),
            (&["All"], [good, warn, dropped, dropped], false),
        ];
        for (ignored, expected, still_fatal) in table {
            let ignored: Vec<String> = ignored.iter().map(|name| (*name).to_owned()).collect();
            let mut findings = findings();
            ignore(&mut findings, &ignored);
            let severities: Vec<Severity> = findings.iter().map(Finding::severity).collect();
            assert_eq!(severities, expected, "{ignored:?}");
            assert_eq!(any_fatal(&findings), still_fatal, "{ignored:?}");
        }
    }

    #[test]
    fn a_path_is_named_as_kubeadm_does() {
        assert_eq!(
            path_check_name("FileAvailable", "/etc/kubernetes/kubelet.conf"),
            "FileAvailable--etc-kubernetes-kubelet.conf"
        );
    }
}
