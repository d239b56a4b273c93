//! Picks the lines of a log that report errors (pure). A pod that is ready says nowhere else that it cannot reach a server.

use quorate_proto::mask::CUT;
use quorate_proto::v1::LogLine;

const MAX_QUOTES: usize = 6;
const MAX_QUOTE_BYTES: usize = 500;
/// An agent writes a terminal's escape character in this way.
const COLOUR: &str = r"\u{1b}[";

#[rustfmt::skip]
const WORDS: [&str; 19] = [
    "error", "err", "fatal", "ftl", "panic", "crit", "critical", "emerg", "severe", "exception", "traceback", "failed", "failure", "refused",
    "denied", "unreachable", "killed", "cannot", "unable",
];
#[rustfmt::skip]
const PHRASES: [&str; 12] = [
    "[e]", "[f]", "could not", "can't", "no space left", "quota exceeded", "read-only file system", "out of memory", "no such host",
    "no route to host", "timed out", "i/o timeout",
];
/// What follows a field that says that nothing is wrong.
const NOTHING: [&str; 6] = ["0", "null", "nil", "none", "false", "<nil>"];

/// Lines that differ only in their numbers.
#[derive(Debug, PartialEq)]
pub struct Quote {
    /// The last of them.
    pub text: String,
    pub count: usize,
    pub first_ms: i64,
    pub last_ms: i64,
}

/// The last kinds of errors, newest last.
pub fn recent(lines: &[LogLine]) -> Vec<Quote> {
    let mut kinds = Vec::<(String, Quote)>::new();
    for line in lines.iter().rev().filter(|it| is_error(&it.text)) {
        let shape = shape(&line.text);
        if let Some((_, quote)) = kinds.iter_mut().find(|it| it.0 == shape) {
            quote.count += 1;
            quote.first_ms = line.unix_ms;
        } else if kinds.len() < MAX_QUOTES {
            let quote = Quote {
                text: shortened(&line.text),
                count: 1,
                first_ms: line.unix_ms,
                last_ms: line.unix_ms,
            };
            kinds.push((shape, quote));
        }
    }
    kinds.into_iter().rev().map(|it| it.1).collect()
}

pub fn shortened(line: &str) -> String {
    match line.len() > MAX_QUOTE_BYTES {
        true => format!(
            "{}{CUT}",
            &line[..line.floor_char_boundary(MAX_QUOTE_BYTES)]
        ),
        false => line.to_owned(),
    }
}

pub fn without_colours(line: &str) -> String {
    let mut parts = line.split(COLOUR);
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';');
        match rest.strip_prefix('m') {
            Some(text) => plain.push_str(text),
            None => plain.extend([COLOUR, part]),
        }
    }
    plain
}

/// The line without its times, addresses and IDs.
fn shape(line: &str) -> String {
    let words = line.split(|it: char| !it.is_alphanumeric());
    String::from_iter(words.filter(|word| !word.contains(|it: char| it.is_ascii_digit())))
}

fn is_error(line: &str) -> bool {
    let lower = line.to_lowercase();
    // A path stays in one piece, so that a request for /error is no error.
    let words = lower.split(|it: char| it.is_whitespace() || "\"':=,;()[]{}!|".contains(it));
    let words = words.map(|word| word.trim_end_matches('.'));
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    let reports = |(at, word): (usize, &&str)| {
        let is_named = WORDS.contains(word) || is_exception(word);
        let is_none_before = at > 0 && ["0", "no", "without"].contains(&words[at - 1]);
        let is_none_after = words.get(at + 1).is_some_and(|it| NOTHING.contains(it));
        // A word in capitals is the level of the line, whatever precedes it.
        let is_count = is_none_before && !line.contains(&word.to_uppercase());
        is_named && !is_count && !is_none_after
    };
    has_level_of_klog(line)
        || PHRASES.iter().any(|phrase| lower.contains(phrase))
        || words.iter().enumerate().any(reports)
}

/// As in `ConnectionError` or `java.net.ConnectException`.
fn is_exception(word: &str) -> bool {
    !word.contains(['/', '_', '-']) && (word.ends_with("error") || word.ends_with("exception"))
}

/// As in `E0109 12:00:00`.
fn has_level_of_klog(line: &str) -> bool {
    let date = line
        .strip_prefix(['E', 'F'])
        .and_then(|rest| rest.split_once(' '));
    date.is_some_and(|(date, _)| date.len() == 4 && date.bytes().all(|it| it.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_common_programs_are_recognized() {
        for line in [
            "2027/01/09 12:00:00 mailer.go:52:func1() [E] Failed to send emails: dial tcp 10.0.0.9:25",
            r#"2027-01-09 12:00:00.120 GMT [71] FATAL:  password authentication failed for user "gitea""#,
            "PANIC:  could not write to file \"pg_wal/xlogtemp.31\": No space left on device",
            r"\u{1b}[90m12:00:00\u{1b}[0m \u{1b}[31mERR\u{1b}[0m no servers",
            r#"{"level":"error","msg":"lost"}"#,
            "java.net.ConnectException: nobody listens",
            "E0109 12:00:00.000 1 main.go:1] lost",
        ] {
            assert!(is_error(&without_colours(line)), "{line}");
        }
        for line in [
            "router: completed GET /user/error for 10.0.0.1, 200 OK",
            "sync done: 12 updated, 0 failed",
            r#"{"level":"info","error":null,"failed":0}"#,
            "finished without error",
            "LOG:  database system is ready to accept connections",
        ] {
            assert!(!is_error(line), "{line}");
        }
    }

    #[test]
    fn a_repeated_error_does_not_crowd_out_a_rare_one() {
        let line = |unix_ms: i64| LogLine {
            unix_ms,
            text: match unix_ms {
                1 => "error: the disk is full".to_owned(),
                _ => format!("error: request a{unix_ms} has no session"),
            },
        };
        let quotes = recent(&Vec::from_iter((1..100).map(line)));
        let seen = quotes.iter().map(|it| (&*it.text, it.count, it.first_ms));
        let expected = [
            ("error: the disk is full", 1, 1),
            ("error: request a99 has no session", 98, 2),
        ];
        assert_eq!(Vec::from_iter(seen), expected);
    }
}
