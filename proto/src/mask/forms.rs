//! How programs write a secret: quoted, escaped or encoded.

use super::DISTINCT_BYTES;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use std::ops::Range;

/// The longest escape of one byte, such as `&quot;` or `\\u0026`.
const ESCAPE_BYTES: usize = 8;
/// Go prints a float below a million with all its digits.
const FIRST_PRINTED_EXPONENT: u32 = 6;

/// The secret as it is, as Go and JSON quote it, as bash and dash trace it, and as quorate prints it in a log line.
pub fn quoted(secret: &str) -> [String; 5] {
    [
        secret.to_owned(),
        secret.replace('\\', r"\\").replace('"', r#"\""#),
        secret.replace('\'', r"'\''"),
        secret.replace('\'', r#"'"'"'"#),
        secret.replace(char::is_control, " "),
    ]
}

/// A number as a template prints it, such as `8.473192e+07`. Helm reads every number as a float, and Go gives large ones an exponent.
pub fn as_float(secret: &str) -> Option<String> {
    // The result has a letter, so it has no such form itself.
    if secret.contains(char::is_alphabetic) {
        return None;
    }
    let printed = format!("{:e}", secret.parse::<f64>().ok()?);
    let (digits, exponent) = printed.split_once('e')?;
    let exponent = exponent.parse::<u32>().ok()?;
    (exponent >= FIRST_PRINTED_EXPONENT).then(|| format!("{digits}e+{exponent:02}"))
}

/// The base64 forms of the secret: alone, as a Secret has it, and within a longer text, such as `USER:PASSWORD`.
pub fn encoded(secret: &str) -> Vec<String> {
    let mut forms = vec![BASE64_STANDARD.encode(secret)];
    if secret.len() >= DISTINCT_BYTES {
        forms.extend((0..3).map(|offset| encoded_at(secret, offset)));
    }
    forms
}

/// The characters that depend on the secret alone if `offset` bytes precede it. Each has six bits.
fn encoded_at(secret: &str, offset: usize) -> String {
    let padded = " ".repeat(offset) + secret;
    let first = (offset * 8).div_ceil(6);
    let end = padded.len() * 8 / 6;
    BASE64_STANDARD_NO_PAD.encode(padded)[first..end].to_owned()
}

/// A secret's runs of letters and digits. No escaping changes them, so they find it in a URL, in HTML and in nested quotes alike.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Words {
    first: String,
    /// Each with the characters before it.
    rest: Vec<(String, String)>,
}

impl Words {
    /// `None` if there is nothing to escape, or too little to recognize.
    pub fn of(secret: &str) -> Option<Self> {
        let inner = secret.trim_matches(is_special);
        let mut words = inner.split(is_special).filter(|word| !word.is_empty());
        let separators = inner.split(is_plain).filter(|run| !run.is_empty());
        let first = words.next()?.to_owned();
        let rest = separators.map(str::to_owned).zip(words.map(str::to_owned));
        let rest = Vec::from_iter(rest);
        let is_distinct = !rest.is_empty() || first.len() >= DISTINCT_BYTES;
        (is_distinct && secret.contains(is_special)).then_some(Words { first, rest })
    }

    pub fn find_in<'a>(&'a self, text: &'a str) -> impl Iterator<Item = Range<usize>> + 'a {
        let starts = text.match_indices(self.first.as_str());
        starts.filter_map(move |(start, _)| {
            let mut end = start + self.first.len();
            for (separator, word) in &self.rest {
                end += escape_length(&text[end..], separator, word)? + word.len();
            }
            Some(start..end)
        })
    }
}

/// How many bytes at the start of the text stand for the separator, if the word follows them.
fn escape_length(text: &str, separator: &str, word: &str) -> Option<usize> {
    let limit = separator.len() * ESCAPE_BYTES;
    let ends = text.char_indices().skip(1).map(|(at, _)| at);
    let length = ends
        .take_while(|at| *at <= limit)
        .find(|at| text[*at..].starts_with(word))?;
    let escape = &text[..length];
    let has_space = |text: &str| text.contains(char::is_whitespace);
    let is_escape = escape.starts_with(is_special) && (has_space(separator) || !has_space(escape));
    is_escape.then_some(length)
}

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric()
}

fn is_special(letter: char) -> bool {
    !is_plain(letter)
}
