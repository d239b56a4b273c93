//! Masks known secrets in a text, in the forms that programs give them.

mod forms;
#[cfg(test)]
mod tests;
mod values;

pub use values::{Found, find_in_values, is_ordinary, names_secret, normalized};

use crate::v1::{Manifest, OrderResult, Problem};
use forms::Words;
use std::collections::BTreeSet;
use std::ops::Range;

pub const MASK: &str = "[redacted]";
/// What follows a text that was cut short.
pub const CUT: &str = " [cut]";
/// What stands for the middle of a long line.
pub const GAP: &str = " [...] ";
/// A shorter value may be in any text by chance.
pub const DISTINCT_BYTES: usize = 6;
/// A shorter secret is a part of so many words that masking it in all of them would garble a text, and so reveal it.
const MASKED_IN_WORDS_BYTES: usize = 4;
/// Less of a secret may stand beside a cut by chance.
const REMNANT_BYTES: usize = 3;

/// The secrets to mask in texts. The type does not implement `Debug`, so that nothing prints them.
#[derive(Clone, Default)]
pub struct Secrets {
    /// Each form of the declared secrets.
    declared: BTreeSet<String>,
    /// The declared secrets that have characters which a program may escape.
    escapable: BTreeSet<Words>,
    /// Each form of the values that may be secret.
    suspected: BTreeSet<String>,
}

impl Secrets {
    /// The secrets that the add-ons' charts declare.
    pub fn of_addons(addons: &[Manifest]) -> Self {
        let charts = addons.iter().flat_map(|addon| &addon.chart);
        let mut secrets = Secrets::default();
        secrets.declare_all(charts.flat_map(|chart| &chart.secrets));
        secrets
    }

    /// Adds a secret that is masked wherever it stands. Each of its lines counts by itself, because a log shows them apart.
    pub fn declare(&mut self, secret: &str) {
        self.declared.extend(forms::encoded(secret));
        for line in secret.split(['\n', '\r']).map(str::trim) {
            self.declared.extend(forms::quoted(line));
            self.declared.extend(forms::encoded(line));
            self.escapable.extend(Words::of(line));
        }
        self.declared.remove("");
        if let Some(float) = forms::as_float(secret) {
            self.declare(&float);
        }
    }

    pub fn declare_all(&mut self, secrets: impl IntoIterator<Item = impl AsRef<str>>) {
        for secret in secrets {
            self.declare(secret.as_ref());
        }
    }

    /// Adds a value that may be a secret. It stays where it is part of a longer name, such as that of a pod.
    pub fn suspect(&mut self, value: &str) {
        self.suspected.extend(forms::quoted(value));
        self.suspected.extend(forms::encoded(value));
        self.suspected.remove("");
        if let Some(float) = forms::as_float(value) {
            self.suspect(&float);
        }
    }

    pub fn add(&mut self, found: &Found) {
        match found {
            Found::Secret(text) => self.declare(text),
            Found::Suspect(text) => self.suspect(text),
        }
    }

    /// Adds those of a chart's values that are or may be secret, except the texts that are shown anyway.
    pub fn add_values(&mut self, values: &serde_json::Value, is_shown: impl Fn(&str) -> bool) {
        for found in find_in_values(values) {
            if !is_shown(found.text()) {
                self.add(&found);
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.declared.is_empty() && self.suspected.is_empty()
    }

    /// Masks the secrets in a text that has quorate's own words. The shortest secrets are masked only where a value stands.
    pub fn mask(&self, text: &str) -> String {
        let found = self.find(text, |found| {
            found.len() >= MASKED_IN_WORDS_BYTES || is_value(text, found)
        });
        with_masks(text, found)
    }

    /// Masks the secrets in the output of a program that was given them, however short they are.
    pub fn mask_output(&self, text: &str) -> String {
        with_masks(text, self.find_in_output(text))
    }

    /// The parts that [`Self::mask_output`] replaces.
    pub fn find_in_output(&self, text: &str) -> Vec<Range<usize>> {
        self.find(text, |_| true)
    }

    pub fn mask_problem(&self, problem: &mut Problem) {
        for text in [&mut problem.what, &mut problem.r#where, &mut problem.cause] {
            *text = self.mask(text);
        }
    }

    /// A text that is only a node's name stays, because a finding belongs to that node by it. Every role sees those names anyway.
    pub fn mask_result(&self, result: &mut OrderResult, is_node: impl Fn(&str) -> bool) {
        for text in result.texts_mut().filter(|text| !is_node(text)) {
            *text = self.mask(text);
        }
    }

    /// All secrets are looked for in the original text, because they may overlap.
    fn find(&self, text: &str, counts: impl Fn(&Range<usize>) -> bool) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for form in &self.declared {
            found.extend(occurrences(text, form).filter(&counts));
        }
        for words in &self.escapable {
            found.extend(words.find_in(text).filter(&counts));
        }
        for form in &self.suspected {
            found.extend(occurrences(text, form).filter(|at| !is_part_of_name(text, at)));
        }
        found.extend(self.remnants(text));
        // A text may be masked again, and a secret may be a part of the mask.
        found.extend(occurrences(text, MASK));
        found
    }

    /// What is left of a secret where the text was cut, or redacted in part, by someone who did not know the secret.
    fn remnants(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        let marks = [MASK, CUT, GAP].map(|mark| occurrences(text, mark));
        for mark in marks.into_iter().flatten() {
            let before = &text[..mark.start];
            let after = &text[mark.end..];
            // Masks are so common that a part of a mere suspect would often stand beside one by chance.
            let is_cut = &text[mark.clone()] != MASK;
            let suspected = is_cut.then_some(&self.suspected).into_iter().flatten();
            for form in self.declared.iter().chain(suspected) {
                let halves = || form.char_indices().map(|(at, _)| form.split_at(at));
                let head = halves().rfind(|(head, _)| before.ends_with(head));
                let tail = halves().find(|(_, tail)| after.starts_with(tail));
                found.extend(head.map(|(head, _)| mark.start - head.len()..mark.start));
                found.extend(tail.map(|(_, tail)| mark.end..mark.end + tail.len()));
            }
        }
        found.retain(|remnant| remnant.len() >= REMNANT_BYTES);
        found
    }
}

fn occurrences<'a>(text: &'a str, part: &'a str) -> impl Iterator<Item = Range<usize>> + 'a {
    text.match_indices(part).map(|(at, _)| at..at + part.len())
}

/// Replaces these parts of the text. Those that overlap or touch get one mask.
pub fn with_masks(text: &str, mut ranges: Vec<Range<usize>>) -> String {
    ranges.sort_by_key(|range| range.start);
    let mut masked = String::new();
    let mut done = 0;
    for range in ranges {
        if range.start > done || masked.is_empty() {
            masked.push_str(&text[done..range.start]);
            masked.push_str(MASK);
        }
        done = done.max(range.end);
    }
    masked + &text[done..]
}

fn is_in_names(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '-'
}

fn is_part_of_name(text: &str, found: &Range<usize>) -> bool {
    let before = &text[..found.start];
    // The letter of an escape, as in a text that is printed as JSON, belongs to no name.
    let follows_escape = [r"\n", r"\r", r"\t"].iter().any(|it| before.ends_with(it));
    (before.ends_with(is_in_names) && !follows_escape) || text[found.end..].starts_with(is_in_names)
}

/// Whether it is neither punctuation, nor part of a name or an address, nor a word or a count in the middle of a sentence.
fn is_value(text: &str, found: &Range<usize>) -> bool {
    let before = &text[..found.start];
    let continues_after = |separator: char| {
        let rest = text[found.end..].strip_prefix(separator);
        rest.is_some_and(|rest| rest.starts_with(is_in_names))
    };
    let is_punctuation = !text[found.clone()].contains(char::is_alphanumeric);
    let is_dotted = before.ends_with('.') || continues_after('.');
    let is_in_sentence = continues_after(' ') && !before.ends_with(['=', ':']);
    !(is_punctuation || is_part_of_name(text, found) || is_dotted || is_in_sentence)
}
