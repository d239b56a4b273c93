//! The wildcard patterns of `.helmignore`, which have the syntax of Go's `filepath.Match`.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::str::Chars;

pub struct Pattern(Vec<Term>);

enum Term {
    /// `*`: any characters but `/`.
    Run,
    /// One character in the ranges.
    OneOf(Vec<RangeInclusive<char>>),
    /// One character outside the ranges.
    NoneOf(Vec<RangeInclusive<char>>),
}

#[derive(Debug, thiserror::Error)]
pub enum Malformed {
    #[error("Helm does not support **; a pattern without / matches at any depth")]
    DoubleStar,
    #[error("a [ has no ]")]
    UnclosedClass,
    #[error("between [ and ], a character is missing, or a - or ] lacks its backslash")]
    MissingCharacter,
    #[error("nothing follows the backslash")]
    TrailingBackslash,
}

type Input<'a> = Peekable<Chars<'a>>;

impl Pattern {
    pub fn parse(text: &str) -> Result<Self, Malformed> {
        if text.contains("**") {
            return Err(Malformed::DoubleStar);
        }
        let only = |character| std::iter::once(character..=character).collect();
        let literal = |character| Term::OneOf(only(character));
        let mut input = text.chars().peekable();
        let mut terms = Vec::new();
        while let Some(character) = input.next() {
            terms.push(match character {
                '*' => Term::Run,
                '?' => Term::NoneOf(only('/')),
                '[' => class(&mut input)?,
                '\\' => literal(input.next().ok_or(Malformed::TrailingBackslash)?),
                other => literal(other),
            });
        }
        Ok(Pattern(terms))
    }

    /// Whether it matches all of `text`.
    pub fn matches(&self, text: &str) -> bool {
        let text = Vec::from_iter(text.chars());
        // Each position at which the terms so far can end.
        let mut ends = BTreeSet::from([0]);
        for term in &self.0 {
            let after = |start: usize| term.lengths(&text[start..]).map(move |taken| start + taken);
            ends = ends.into_iter().flat_map(after).collect();
        }
        ends.contains(&text.len())
    }
}

impl Term {
    /// How many characters it can take from the start of `text`.
    fn lengths(&self, text: &[char]) -> std::ops::Range<usize> {
        let is_in = |ranges: &[RangeInclusive<char>], first: &char| {
            ranges.iter().any(|range| range.contains(first))
        };
        match (self, text.first()) {
            (Term::Run, _) => 0..text.iter().take_while(|next| **next != '/').count() + 1,
            (Term::OneOf(ranges), Some(first)) if is_in(ranges, first) => 1..2,
            (Term::NoneOf(ranges), Some(first)) if !is_in(ranges, first) => 1..2,
            (Term::OneOf(_) | Term::NoneOf(_), _) => 0..0,
        }
    }
}

/// Reads what follows a `[`. Only `^` negates a class; `!` is an ordinary character.
fn class(input: &mut Input<'_>) -> Result<Term, Malformed> {
    let is_negated = input.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    while ranges.is_empty() || input.next_if_eq(&']').is_none() {
        let first = class_character(input)?;
        let last = match input.next_if_eq(&'-') {
            Some(_) => class_character(input)?,
            None => first,
        };
        ranges.push(first..=last);
    }
    Ok(match is_negated {
        true => Term::NoneOf(ranges),
        false => Term::OneOf(ranges),
    })
}

fn class_character(input: &mut Input<'_>) -> Result<char, Malformed> {
    match input.next().ok_or(Malformed::UnclosedClass)? {
        '-' | ']' => Err(Malformed::MissingCharacter),
        '\\' => input.next().ok_or(Malformed::TrailingBackslash),
        other => Ok(other),
    }
}
