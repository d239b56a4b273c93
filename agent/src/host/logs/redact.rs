//! Removes secrets from log text. A secret is recognized by the name in front of it or by its own form. In a manifest, its place
//! shows it, which [`structure`] knows.

mod structure;

pub use structure::{redact_flag, redact_value};

use quorate_proto::mask::{MASK, Secrets, names_secret, normalized, with_masks};
use std::ops::Range;

/// Redacts text of one or more lines.
pub fn redact(text: &str) -> String {
    let mut redactor = Redactor::default();
    let lines: Vec<String> = text.split('\n').map(|line| redactor.line(line)).collect();
    lines.join("\n")
}

/// Also masks the known secrets. Both kinds are looked for in the original text, because a known value may be the name in front of another
/// secret, and a part of a known one may be all that its form gives away.
pub fn redact_output(text: &str, known: &Secrets) -> String {
    let mut secrets = known.find_in_output(text);
    let mut redactor = Redactor::default();
    let mut start = 0;
    for line in text.split('\n') {
        let found = redactor.find(line).into_iter();
        secrets.extend(found.map(|secret| start + secret.start..start + secret.end));
        start += line.len() + 1;
    }
    with_masks(text, secrets)
}

/// Redacts consecutive lines. It has state because a PEM key spans several lines.
#[derive(Default)]
pub(super) struct Redactor {
    in_key: bool,
}

impl Redactor {
    pub fn line(&mut self, line: &str) -> String {
        with_masks(line, self.find(line))
    }

    fn find(&mut self, line: &str) -> Vec<Range<usize>> {
        if self.in_key && line.trim().bytes().all(is_base64) {
            return Vec::from_iter(std::iter::once(0..line.len()));
        }
        self.in_key = false;
        let mut secrets = self.private_keys(line);
        for word in runs(line, is_word) {
            secrets.extend(named_value(line, word.clone()));
            secrets.extend(token(line, word));
        }
        secrets.extend(runs(line, is_base64).filter(|run| is_key_material(&line[run.clone()])));
        secrets.extend(url_passwords(line));
        secrets
    }

    /// The bodies of PEM private keys that start in this line.
    fn private_keys(&mut self, line: &str) -> Vec<Range<usize>> {
        const LABEL: &str = "PRIVATE KEY-----";
        let mut bodies = Vec::new();
        for (at, _) in line.match_indices(LABEL) {
            let opening = line[..at].rsplit("-----").next().unwrap_or_default();
            if opening.starts_with("BEGIN") {
                let start = at + LABEL.len();
                let end = line[start..].find("-----END");
                self.in_key = end.is_none();
                bodies.push(start..end.map_or(line.len(), |end| start + end));
            }
        }
        bodies.retain(|body| !body.is_empty());
        bodies
    }
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)
}

fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/".contains(&byte) || byte == b'='
}

/// The maximal runs of ASCII bytes that belong to a class.
fn runs(line: &str, class: fn(u8) -> bool) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let bytes = line.as_bytes();
        let start = end + bytes[end..].iter().position(|byte| class(*byte))?;
        let length = bytes[start..].iter().take_while(|byte| class(**byte));
        end = start + length.count();
        Some(start..end)
    })
}

/// A line of a PEM body, or longer. Digests are hexadecimal and paths are mostly lower case, so both are kept.
fn is_key_material(run: &str) -> bool {
    let count = |class: fn(&u8) -> bool| run.bytes().filter(class).count();
    run.len() >= 60
        && count(u8::is_ascii_uppercase) * 5 >= run.len()
        && count(u8::is_ascii_lowercase) * 8 >= run.len()
        && count(u8::is_ascii_digit) > 0
}

/// A JSON web token, a join token of quorate, or the secret half of a bootstrap token.
fn token(line: &str, word: Range<usize>) -> Option<Range<usize>> {
    let text = line[word.clone()].trim_end_matches('.');
    let end = word.start + text.len();
    if let Some(at) = text.find("eyJ")
        && text.len() - at >= 20
    {
        return Some(word.start + at..end);
    }
    let (id, secret) = text.split_once('.')?;
    let is_bootstrap = (id.len(), secret.len()) == (6, 16)
        && (id.bytes().chain(secret.bytes()))
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    (is_bootstrap || (id == "q1" && secret.len() >= 20)).then(|| end - secret.len()..end)
}

/// The value after a word that names a secret: `token=x`, `"password": "x"`, `--token x` or `Bearer x`.
fn named_value(line: &str, word: Range<usize>) -> Option<Range<usize>> {
    let written = &line[word.clone()];
    let name = normalized(written);
    let is_bearer = name == "bearer";
    if !is_bearer && !names_secret(written) {
        return None;
    }
    let after = &line[word.end..];
    let assigned = after.trim_start_matches(['\\', '"', '\'']).trim_start();
    let rest = match assigned.strip_prefix(['=', ':']) {
        Some(rest) => rest,
        None if is_bearer || written.starts_with("--") => after.strip_prefix(' ')?,
        None => return None,
    };
    // A line may be redacted again on its way out.
    if rest.trim_start_matches(' ').starts_with(MASK) {
        return None;
    }
    let rest = rest.trim_start_matches([' ', '[']);
    let quote = ["\\\"", "\"", "'"]
        .into_iter()
        .find(|quote| rest.starts_with(quote));
    if let Some(quote) = quote {
        let value = &rest[quote.len()..];
        let start = line.len() - value.len();
        let mut closing = value.match_indices(quote).map(|(at, _)| at);
        let length = closing.find(|at| !value[..*at].ends_with('\\'));
        return Some(start..start + length.unwrap_or(value.len()))
            .filter(|value| !value.is_empty());
    }
    let scheme = ["bearer ", "basic ", "token "].into_iter().find(|scheme| {
        let head = rest.get(..scheme.len());
        name.ends_with("authorization") && head.is_some_and(|h| h.eq_ignore_ascii_case(scheme))
    });
    let rest = &rest[scheme.map_or(0, str::len)..];
    if rest.starts_with(MASK) {
        return None;
    }
    let length = rest.find([' ', '\t', '"']).unwrap_or(rest.len());
    let value = rest[..length].trim_end_matches([',', ';', ':', ']', '\\']);
    // In "invalid bearer token" and "failed to fetch token: connection refused", the next word is part of the sentence.
    let in_sentence = is_bearer || (after.starts_with(": ") && length < rest.len());
    let is_prose = in_sentence
        && scheme.is_none()
        && !name.contains("pass")
        && value.len() <= 15
        && value.bytes().all(|byte| byte.is_ascii_alphabetic());
    let start = line.len() - rest.len();
    (!is_prose && !value.is_empty()).then(|| start..start + value.len())
}

/// The passwords in `scheme://user:password@host`.
fn url_passwords(line: &str) -> impl Iterator<Item = Range<usize>> {
    line.match_indices("://").filter_map(|(at, separator)| {
        let start = at + separator.len();
        let ca = line[start..].split(['/', ' ', '"']).next()?;
        let user = &ca[..ca.rfind('@')?];
        Some(start + user.find(':').map_or(0, |colon| colon + 1)..start + user.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted() {
        for (raw, expected) in [
            ("join abcdef.0123456789abcdef.", "join abcdef.#."),
            ("--token s3cr3t --v=2", "--token # --v=2"),
            ("--certificate-key=0a1b2c x", "--certificate-key=# x"),
            ("DB_PASSWORD=hunter", "DB_PASSWORD=#"),
            ("password: hunter is wrong", "password: # is wrong"),
            ("token: abcdef", "token: #"),
            (r#"{"token":"a \"b","a":1}"#, r##"{"token":"#","a":1}"##),
            (
                r#"b="{\"secret\": \"x y\"}""#,
                r##"b="{\"secret\": \"#\"}""##,
            ),
            (
                "Authorization: Bearer abc def",
                "Authorization: Bearer # def",
            ),
            ("authorization: Basic dTpw", "authorization: Basic #"),
            ("sent bearer a1b2c3", "sent bearer #"),
            ("got eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJ4In0.c2ln ü", "got # ü"),
            ("enroll q1.eyJpZCI6IjEiLCJzZWNyZXQiOiIifQ", "enroll q1.#"),
            ("via http://me:p@ss@proxy:80/", "via http://me:#@proxy:80/"),
            ("client-key-data: LS0tLS1CRUdJTg==", "client-key-data: #"),
            (
                "-----BEGIN EC PRIVATE KEY-----\nAAAA\nBB==\n-----END EC PRIVATE KEY-----\nok",
                "-----BEGIN EC PRIVATE KEY-----\n#\n#\n-----END EC PRIVATE KEY-----\nok",
            ),
            (
                r"k=-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----",
                "k=-----BEGIN PRIVATE KEY-----#-----END PRIVATE KEY-----",
            ),
            (
                "MHcCAQEEIBq3k9ZxT0aLmN4pQr7sUvWy2bDfGh5jKl8oPzXcVbNmoAoGCCqGSM49",
                "#",
            ),
        ] {
            assert_eq!(redact(raw), expected.replace('#', MASK));
            assert_eq!(redact(&redact(raw)), redact(raw));
        }
    }

    #[test]
    fn a_known_value_does_not_hide_the_name_of_another_secret() {
        let mut known = Secrets::default();
        known.suspect("password");
        known.declare("two words");
        let redacted = redact_output("start\n+ DB_password=hunter2\ntoken=two words", &known);
        assert_eq!(redacted, "start\n+ DB_#=#\ntoken=#".replace('#', MASK));
    }

    #[test]
    fn ordinary_lines_are_kept() {
        for line in [
            "Error: unknown flag: --audit-log-maxag",
            "failed to fetch token: connection refused",
            "err=\"[invalid bearer token, token lookup failed]\"",
            "secret \"regcred\" not found",
            "--tls-private-key-file=/etc/kubernetes/pki/apiserver.key --authorization-mode=Node",
            "image sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
            "Get \"https://10.0.0.1:6443/api/v1/nodes?limit=500\": EOF",
            "order=01JD0000000000000000000001 kind=install outcome=failed",
        ] {
            assert_eq!(redact(line), line);
        }
    }

    proptest::proptest! {
        #[test]
        fn text_around_a_secret_cannot_expose_it(
            text in "(token|Bearer|://|@|[=: \"'\\\\ü]|-----BEGIN PRIVATE KEY-----|\\PC){0,12}",
        ) {
            let redacted = redact(&format!("{text} abcdef.0123456789abcdef {text}"));
            proptest::prop_assert!(!redacted.contains("0123456789abcdef"));
        }
    }
}
