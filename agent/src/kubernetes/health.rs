//! The health of the pods that a cluster needs: DNS, kube-proxy, the controllers and the add-ons.
//!
//! - [`pod`]: the state of one pod; [`causes`]: why it does not run;
//! - [`workload`]: Deployments, DaemonSets and StatefulSets with their pods;
//! - [`addons`]: the record of what each add-on consists of; `crashes`: the crash loops of charts;
//! - [`dns`]: queries the cluster DNS; [`findings`]: turns these states into findings for reports and checks;
//! - [`fragile`]: the workloads that would not survive the loss of a node; [`nodes`]: the nodes that cannot start pods.

pub mod addons;
pub mod causes;
mod crashes;
pub mod dns;
pub mod findings;
#[cfg(test)]
pub mod fixtures;
pub mod fragile;
pub mod nodes;
pub mod pod;
pub mod workload;

use crate::host::logs::redact_output;
use quorate_proto::mask::{GAP, Secrets};

/// Log lines quoted in an error.
pub const QUOTED_LINES: usize = 8;
/// Longer log lines are cut. Go programs put the reason for a failure at the end of the line, so the middle is dropped.
const QUOTED_CHARS: usize = 600;

/// Like [`quote`], for the raw output of a program. Secrets go before a line is shortened, because neither half of one may be recognized.
pub fn quote_output(lines: &[String], secrets: &Secrets) -> String {
    let text = redact_output(&lines.join("\n"), secrets);
    quote(&Vec::from_iter(text.lines().map(str::to_owned)))
}

/// Log lines as the cause of a [`quorate_proto::v1::Problem`], aligned under its first line.
pub fn quote(lines: &[String]) -> String {
    // A usage text or a stack trace may follow the line that names the error.
    const HEADLINES: [&str; 7] = [
        r#"{"level":"panic""#,
        r#"{"level":"fatal""#,
        "flag provided but",
        "invalid value",
        "Error:",
        "panic:",
        "fatal error:",
    ];
    let is_headline = |line: &&String| HEADLINES.iter().any(|it| line.starts_with(it));
    let (earlier, last) = lines.split_at(lines.len().saturating_sub(QUOTED_LINES));
    let is_routine = |line: &&String| {
        line.starts_with(r#"{"level":"info""#) || line.contains("apply request took too long")
    };
    let last = last.iter().filter(|line| !is_routine(line));
    let quoted = earlier.iter().rfind(is_headline).into_iter().chain(last);
    let shortened: Vec<String> = quoted.map(|line| shorten(line)).collect();
    if shortened.is_empty() && !lines.is_empty() {
        return "its log ends without an error, as when it is stopped, killed or out of memory"
            .to_owned();
    }
    shortened.join("\n         ")
}

fn shorten(line: &str) -> String {
    let characters: Vec<char> = line.chars().collect();
    if characters.len() <= QUOTED_CHARS {
        return line.to_owned();
    }
    let start = String::from_iter(&characters[..QUOTED_CHARS / 2]);
    let end = String::from_iter(&characters[characters.len() - QUOTED_CHARS / 2..]);
    format!("{start}{GAP}{end}")
}

/// Whether a program's last lines say that it exited because another service was unavailable or slow. A restart may cure that.
pub fn blames_dependency(lines: &[String]) -> bool {
    const PATTERNS: [&str; 10] = [
        "connection refused",
        "deadline exceeded",
        "i/o timeout",
        "timed out",
        "no route to host",
        "leaderelection lost",
        "leader election lost",
        "PostStartHook",
        // etcd logs these when the members that it joins are unreachable or do not list it yet. "discovery failed" is no such sign,
        // because etcd logs that for every failed start.
        "cannot fetch cluster info",
        "error validating peerURLs",
    ];
    // A stack trace may follow the message.
    let messages = lines.iter().rev().filter(|line| !is_stack_trace(line));
    messages
        .take(3)
        .any(|line| PATTERNS.iter().any(|sign| line.contains(sign)))
}

fn is_stack_trace(line: &str) -> bool {
    let is_call = line.ends_with(')') && line.split('(').next().is_some_and(|it| !it.contains(' '));
    line.is_empty() || line.starts_with(' ') || line.starts_with("goroutine ") || is_call
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unavailable_dependency_differs_from_a_wrong_configuration() {
        for (log, expected) in [
            ("Error: unknown flag: --nope", false),
            ("[FATAL] plugin/loop: Loop detected", false),
            ("", false),
            (
                "F0101 Error creating leases: context deadline exceeded",
                true,
            ),
            ("E0101 \"leaderelection lost\"", true),
            (
                r#"{"msg":"discovery failed","error":"cannot fetch cluster info from peer urls"}"#,
                true,
            ),
            (
                r#"{"msg":"discovery failed","error":"bind: cannot assign requested address"}"#,
                false,
            ),
            ("dial: connection refused\na\nb\nError: bad policy", false),
            (
                "panic: dial: i/o timeout\n\ngoroutine 1 [running]:\nmain.run(0x1, 0x2)\n /a.go:1\nmain.main()\n /a.go:2",
                true,
            ),
        ] {
            let lines: Vec<String> = log.lines().map(str::to_owned).collect();
            assert_eq!(blames_dependency(&lines), expected, "{log}");
        }
    }

    #[test]
    fn a_long_line_keeps_its_end() {
        let quoted = quote(&[format!("{}: no such file", "é".repeat(5_000))]);
        assert!(quoted.ends_with(": no such file") && quoted.chars().count() < 700);
    }

    #[test]
    fn a_secret_is_masked_before_its_line_is_cut_or_redacted() {
        let mut secrets = Secrets::default();
        secrets.declare("QZ XJ-KW");
        for padding in 280..320 {
            let line = format!("{}-pQZ XJ-KW{}", "a".repeat(padding), "b".repeat(600));
            let quoted = quote_output(&[line, "password=QZ XJ-KW".to_owned()], &secrets);
            assert!(!quoted.contains(char::is_uppercase), "{quoted}");
        }
    }

    #[test]
    fn the_routine_lines_of_etcd_are_no_cause() {
        let mut lines = vec![r#"{"level":"info","msg":"trace"}"#.to_owned(); 20];
        assert!(quote(&lines).starts_with("its log ends without an error"));
        lines[5] = r#"{"level":"panic","msg":"failed to open database"}"#.to_owned();
        assert_eq!(quote(&lines), lines[5]);
    }

    #[test]
    fn a_usage_text_does_not_hide_the_error() {
        let mut lines = vec!["flag provided but not defined: -nope".to_owned()];
        lines.resize(30, "  etcd [flags]".to_owned());
        assert!(quote(&lines).starts_with("flag provided but not defined: -nope\n"));
    }
}
