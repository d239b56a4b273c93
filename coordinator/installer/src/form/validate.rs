//! Checks a chart's values against its JSON Schema, and words each violation for a customer. No message quotes a value.

use super::schema::Schema;
use jsonschema::error::{TypeKind, ValidationErrorKind as Violation};
use jsonschema::{Draft, JsonType, ValidationError, Validator};
use serde_json::Value;

/// The formats that are enforced, with their names. Helm's versions disagree about the others.
const FORMATS: [(&str, &str); 5] = [
    ("email", "an email address"),
    ("hostname", "a host name"),
    ("uri", "a URL"),
    ("ipv4", "an IPv4 address"),
    ("ipv6", "an IPv6 address"),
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
    let dropped_references = drop_foreign_references(schema, &mut root);
    let Some(validator) = compile(root) else {
        return Vec::new();
    };
    let mut errors = Vec::from_iter(validator.iter_errors(values));
    // A dropped reference matches everything, so it may have matched where the real one would not.
    errors.retain(|error| dropped_references == 0 || !is_unwanted_match(error.kind()));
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

/// Removes each `$ref` whose target is not in the file, and returns their number.
fn drop_foreign_references(schema: &Schema, root: &mut Value) -> usize {
    let mut dropped = 0;
    let mut left = vec![root];
    while let Some(part) = left.pop() {
        let is_foreign = part["$ref"].is_string() && schema.target(part).is_none();
        match part {
            Value::Object(keywords) => {
                if is_foreign {
                    keywords.remove("$ref");
                    dropped += 1;
                }
                left.extend(keywords.values_mut());
            }
            Value::Array(items) => left.extend(items),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
    dropped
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
    let is_enforced = FORMATS.iter().any(|(name, _)| *name == format);
    let options = jsonschema::options().should_validate_formats(true);
    let schema = serde_json::json!({"format": format});
    let strict = is_enforced.then(|| options.build(&schema).ok()).flatten();
    move |text| text.is_empty() || strict.as_ref().is_none_or(|it| it.is_valid(&text.into()))
}

fn is_unwanted_match(violation: &Violation) -> bool {
    matches!(
        violation,
        Violation::OneOfMultipleValid { .. } | Violation::Not { .. }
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
            let known = FORMATS.iter().find(|(name, _)| name == format);
            format!(
                "must be {}",
                known.map_or(format.as_str(), |(_, words)| words)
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
