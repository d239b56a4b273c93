//! Checks a chart's values against its JSON Schema, and words each violation for a customer. No message quotes a value.

use super::schema::{self, Schema};
use jsonschema::error::{TypeKind, ValidationErrorKind as Violation};
use jsonschema::{Draft, JsonType, ValidationError, Validator};
use serde_json::{Map, Value};
use std::net::{Ipv4Addr, Ipv6Addr};

/// A format's name, its description and its test.
type Format = (&'static str, &'static str, fn(&str) -> bool);

/// The formats that are enforced. Helm's versions disagree about the others, and about the details of these.
const FORMATS: [Format; 5] = [
    ("email", "an email address", |text| {
        is_like("^.+@[^@ ]+$", text)
    }),
    ("hostname", "a host name", |text| is_like(HOST_NAME, text)),
    ("uri", "a URL", |text| {
        is_like("^[[:alpha:]][[:alnum:]+.-]*:", text)
    }),
    ("ipv4", "an IPv4 address", |text| {
        text.parse::<Ipv4Addr>().is_ok()
    }),
    ("ipv6", "an IPv6 address", |text| {
        text.parse::<Ipv6Addr>().is_ok()
    }),
];
const HOST_NAME: &str = r"^([[:alnum:]]([[:alnum:]-]*[[:alnum:]])?\.?)+$";
/// Helm's patterns are Go's, which has these classes. Those of JSON Schema do not.
const POSIX_CLASSES: [(&str, &str); 14] = [
    ("[:alnum:]", "0-9A-Za-z"),
    ("[:alpha:]", "A-Za-z"),
    ("[:ascii:]", r"\x00-\x7F"),
    ("[:blank:]", r"\t "),
    ("[:cntrl:]", r"\x00-\x1F\x7F"),
    ("[:digit:]", "0-9"),
    ("[:graph:]", "!-~"),
    ("[:lower:]", "a-z"),
    ("[:print:]", " -~"),
    ("[:punct:]", r"!-/:-@\[-`{-~"),
    ("[:space:]", r"\t-\r "),
    ("[:upper:]", "A-Z"),
    ("[:word:]", "0-9A-Za-z_"),
    ("[:xdigit:]", "0-9A-Fa-f"),
];
const UNKNOWN_SETTING: &str = "is not a setting of this chart";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{} {message}", if .path.is_empty() { "the configuration" } else { .path.as_str() })]
pub struct Problem {
    /// Dotted, with the index of a list's item as a key.
    pub path: String,
    /// Continues a sentence that starts with the setting's name.
    pub message: String,
}

impl Problem {
    /// Whether it is about the setting with this dotted path, or one beneath it.
    pub(super) fn concerns(&self, setting: &str) -> bool {
        let rest = self.path.strip_prefix(setting);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}

/// A schema that is valid in no draft finds no problems, and is left to Helm.
pub fn problems(schema: &Schema, values: &Value) -> Vec<Problem> {
    let mut root = schema.root.clone();
    let dropped_references = adapt(schema, &mut root);
    let Some(validator) = compile(root) else {
        return Vec::new();
    };
    let mut errors = Vec::from_iter(validator.iter_errors(values));
    errors.retain(|error| dropped_references == 0 || !may_follow_from_dropped_reference(error));
    let mut problems = Vec::from_iter(errors.iter().flat_map(describe));
    problems.sort();
    problems.dedup();
    problems
}

pub fn beneath(path: &str, key: &str) -> String {
    match path {
        "" => key.to_owned(),
        _ => format!("{path}.{key}"),
    }
}

/// Translates the patterns, and removes each `$ref` whose target is not in the file, and each condition that has one.
/// Returns how many references it has removed.
fn adapt(schema: &Schema, root: &mut Value) -> usize {
    let is_foreign = |part: &Value| part["$ref"].is_string() && schema.target(part).is_none();
    let mut dropped = 0;
    let mut left = vec![root];
    while let Some(part) = left.pop() {
        let has_foreign_reference = is_foreign(part);
        let has_unknown_condition = schema::descendants(&part["if"]).any(is_foreign);
        match part {
            Value::Object(keywords) => {
                if has_unknown_condition {
                    keywords.remove("if");
                }
                if has_foreign_reference {
                    keywords.remove("$ref");
                    dropped += 1;
                }
                translate_patterns(keywords);
                left.extend(keywords.values_mut());
            }
            Value::Array(items) => left.extend(items),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
    dropped
}

fn translate_patterns(keywords: &mut Map<String, Value>) {
    let translate = |pattern: &str| {
        let classes = POSIX_CLASSES.iter();
        classes.fold(pattern.to_owned(), |text, (class, ranges)| {
            text.replace(class, ranges)
        })
    };
    if let Some(Value::String(pattern)) = keywords.get_mut("pattern") {
        *pattern = translate(pattern);
    }
    if let Some(Value::Object(by_pattern)) = keywords.get_mut("patternProperties") {
        let entries = std::mem::take(by_pattern).into_iter();
        by_pattern.extend(entries.map(|(pattern, part)| (translate(&pattern), part)));
    }
}

/// Many charts name no draft, or another than they use, so this takes the first in which the schema is valid.
fn compile(mut root: Value) -> Option<Validator> {
    let named = root.as_object_mut().and_then(|it| it.remove("$schema"));
    let named = named.as_ref().and_then(Value::as_str).unwrap_or_default();
    let drafts = [
        ("2020-12", Draft::Draft202012),
        ("2019-09", Draft::Draft201909),
        ("draft-07", Draft::Draft7),
        ("draft-06", Draft::Draft6),
        ("draft-04", Draft::Draft4),
    ];
    let own = drafts.iter().filter(|(name, _)| named.contains(name));
    own.chain(&drafts).find_map(|&(_, draft)| {
        let mut options = jsonschema::options()
            .with_draft(draft)
            .should_validate_formats(true);
        let known = Vec::from_iter(options.known_formats(draft).into_iter().map(str::to_owned));
        for format in known {
            let check = format_check(&format);
            options = options.with_format(format, check);
        }
        options.build(&root).ok()
    })
}

/// Accepts empty text, because charts leave optional settings empty.
fn format_check(format: &str) -> impl Fn(&str) -> bool + Send + Sync + use<> {
    let enforced = FORMATS.iter().find(|(name, ..)| *name == format);
    move |text| text.is_empty() || enforced.is_none_or(|(_, _, fits)| fits(text))
}

fn is_like(pattern: &str, text: &str) -> bool {
    schema::matches(pattern, text) != Some(false)
}

/// A dropped reference matches everything, and describes no property.
fn may_follow_from_dropped_reference(error: &ValidationError<'_>) -> bool {
    matches!(
        error.kind(),
        Violation::OneOfMultipleValid { .. }
            | Violation::Not { .. }
            | Violation::UnevaluatedProperties { .. }
            | Violation::UnevaluatedItems { .. }
    )
}

fn describe(error: &ValidationError<'_>) -> Vec<Problem> {
    let segments = error.instance_path().into_iter();
    let path = Vec::from_iter(segments.map(|segment| segment.to_string())).join(".");
    let of_key = |key: &str, message: &str| Problem {
        path: beneath(&path, key),
        message: message.to_owned(),
    };
    let message = match error.kind() {
        Violation::Required { property } => {
            return vec![of_key(property.as_str().unwrap_or_default(), "is required")];
        }
        Violation::AdditionalProperties { unexpected }
        | Violation::UnevaluatedProperties { unexpected } => {
            return Vec::from_iter(unexpected.iter().map(|key| of_key(key, UNKNOWN_SETTING)));
        }
        Violation::PropertyNames { error } => {
            let name = error.instance().as_str().unwrap_or_default();
            return vec![of_key(name, "is not an allowed name")];
        }
        Violation::AnyOf { context } | Violation::OneOfNotValid { context } => {
            alternatives(&path, context)
        }
        Violation::OneOfMultipleValid { .. } => "combines settings that exclude each other".into(),
        Violation::Not { .. } => "has a value that is not allowed".into(),
        Violation::FalseSchema => UNKNOWN_SETTING.into(),
        Violation::Type { kind } => format!("must be {}", type_names(kind)),
        Violation::Constant { expected_value } => format!("must be {expected_value}"),
        Violation::Enum { options } => {
            let options = options.as_array().into_iter().flatten();
            format!(
                "must be {}",
                Vec::from_iter(options.map(Value::to_string)).join(" or ")
            )
        }
        Violation::Format { format } => {
            let known = FORMATS.iter().find(|(name, ..)| name == format);
            format!(
                "must be {}",
                known.map_or(format.as_str(), |(_, words, _)| words)
            )
        }
        Violation::Pattern { pattern } => format!("must match the pattern {pattern}"),
        Violation::Minimum { limit } => format!("must be at least {limit}"),
        Violation::Maximum { limit } => format!("must be at most {limit}"),
        Violation::ExclusiveMinimum { limit } => format!("must be more than {limit}"),
        Violation::ExclusiveMaximum { limit } => format!("must be less than {limit}"),
        Violation::MultipleOf { multiple_of } => format!("must be a multiple of {multiple_of}"),
        Violation::MinLength { limit: 1 }
        | Violation::MinItems { limit: 1 }
        | Violation::MinProperties { limit: 1 } => "must not be empty".into(),
        Violation::MinLength { limit } => format!("must have at least {limit} characters"),
        Violation::MaxLength { limit } => format!("must have at most {limit} characters"),
        Violation::MinItems { limit } | Violation::MinProperties { limit } => {
            format!("must have at least {limit} entries")
        }
        Violation::MaxItems { limit } | Violation::MaxProperties { limit } => {
            format!("must have at most {limit} entries")
        }
        Violation::AdditionalItems { .. } | Violation::UnevaluatedItems { .. } => {
            "has too many entries".into()
        }
        Violation::UniqueItems => "has the same entry twice".into(),
        Violation::Contains | Violation::MinContains { .. } => "lacks a required entry".into(),
        Violation::MaxContains { .. } => "has too many entries of one kind".into(),
        // Helm does not check a text's encoding, and the others say nothing about the value.
        Violation::ContentEncoding { .. }
        | Violation::ContentMediaType { .. }
        | Violation::FromUtf8 { .. }
        | Violation::BacktrackLimitExceeded { .. }
        | Violation::Custom { .. }
        | Violation::Referencing(_) => return Vec::new(),
    };
    vec![Problem { path, message }]
}

/// Joins the first problem of each alternative.
fn alternatives(path: &str, errors: &[Vec<ValidationError<'_>>]) -> String {
    let first_problems = errors
        .iter()
        .filter_map(|it| it.iter().flat_map(describe).next());
    let mut reasons = Vec::from_iter(first_problems.map(|problem| match problem.path == path {
        true => problem.message,
        false => format!("needs a change: {problem}"),
    }));
    reasons.dedup();
    reasons.join(", or ")
}

fn type_names(kind: &TypeKind) -> String {
    let name = |kind| match kind {
        JsonType::String => "text",
        JsonType::Integer => "a whole number",
        JsonType::Number => "a number",
        JsonType::Boolean => "true or false",
        JsonType::Array => "a list",
        JsonType::Object => "a mapping",
        JsonType::Null => "empty",
    };
    match kind {
        TypeKind::Single(kind) => name(*kind).to_owned(),
        TypeKind::Multiple(kinds) => Vec::from_iter(kinds.iter().map(name)).join(" or "),
    }
}
