//! Builds the findings of checks, and downgrades those that the user has chosen to ignore.

pub use quorate_proto::check::{FindingName, fatal, is_ignored, ok, warning};
use quorate_proto::v1::{Finding, Severity};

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

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{CheckName, Problem};

    #[test]
    fn only_listed_fatal_findings_are_ignored() {
        let problem = || Problem::unlisted("x", "x");
        let findings = || {
            vec![
                ok(CheckName::NumCPU, "4"),
                warning(CheckName::Swap, problem()),
                fatal(CheckName::Mem, problem()),
                fatal(CheckName::Port.of(6443), problem()),
            ]
        };
        type Row<'a> = (&'a [&'a str], [Severity; 4], bool);
        let good = Severity::Ok;
        let warn = Severity::Warning;
        let bad = Severity::Fatal;
        let dropped = Severity::Ignored;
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
}
