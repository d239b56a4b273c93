//! Checks a value against a JSON Schema of any draft. What cannot be judged is accepted.

use super::schema::{self, Schema, entries, list};
use serde_json::Value;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Nested alternatives take exponential time. A large chart needs a few thousand steps.
const MAX_STEPS: usize = 200_000;
/// Keeps a chain of references within a thread's stack.
const MAX_DEPTH: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{} {message}", if .path.is_empty() { "the configuration" } else { .path.as_str() })]
pub struct Problem {
    /// Dotted, with the index of a list's item as a key.
    pub path: String,
    /// Continues a sentence that starts with the setting's name.
    pub message: String,
}

pub fn problems(schema: &Schema, part: &Value, value: &Value) -> Vec<Problem> {
    let mut check = Check {
        schema,
        active: Vec::new(),
        steps: 0,
        guesses: 0,
        found: Vec::new(),
    };
    check.value(part, value, "");
    check.found.sort();
    check.found.dedup();
    check.found
}

pub fn beneath(path: &str, key: &str) -> String {
    match path {
        "" => key.to_owned(),
        _ => format!("{path}.{key}"),
    }
}

struct Check<'a> {
    schema: &'a Schema,
    /// The parts and values that are being compared. A pair that comes up again is a cycle.
    active: Vec<(*const Value, *const Value)>,
    steps: usize,
    /// How often something was accepted because it could not be judged.
    guesses: usize,
    found: Vec<Problem>,
}

impl Check<'_> {
    fn fail(&mut self, path: &str, message: impl Into<String>) {
        self.found.push(Problem {
            path: path.to_owned(),
            message: message.into(),
        });
    }

    /// Whether the value fits, if that is known.
    fn fits(&mut self, part: &Value, value: &Value) -> Option<bool> {
        let (found, guesses) = (self.found.len(), self.guesses);
        self.value(part, value, "");
        let fits = self.found.split_off(found).is_empty();
        (!fits || guesses == self.guesses).then_some(fits)
    }

    fn value(&mut self, part: &Value, value: &Value, path: &str) {
        let (schema, pair) = (
            self.schema,
            (std::ptr::from_ref(part), std::ptr::from_ref(value)),
        );
        self.steps += 1;
        if self.steps > MAX_STEPS || self.active.len() > MAX_DEPTH || self.active.contains(&pair) {
            self.guesses += 1;
            return;
        }
        self.active.push(pair);
        let refers = part["$ref"].is_string();
        match schema.target(part) {
            Some(target) => self.value(target, value, path),
            None => self.guesses += usize::from(refers),
        }
        // Up to draft 7, a reference hides the keywords beside it.
        if !(refers
            && schema.root["$schema"]
                .as_str()
                .is_some_and(|draft| draft.contains("draft-0")))
        {
            match kind(part, value)
                .or_else(|| limits(part, value))
                .or_else(|| self.text(part, value.as_str()?))
            {
                Some(message) => self.fail(path, message),
                None => self.combinations(part, value, path),
            }
            self.children(part, value, path);
        }
        self.active.pop();
    }

    fn text(&mut self, part: &Value, text: &str) -> Option<String> {
        if let Some(pattern) = part["pattern"].as_str() {
            match schema::matches(pattern, text) {
                Some(false) => return Some(format!("must match the pattern {pattern}")),
                known => self.guesses += usize::from(known.is_none()),
            }
        }
        let like = |pattern| schema::matches(pattern, text) != Some(false);
        let (fits, name) = match part["format"].as_str()? {
            "email" => (like("^.+@[^@ ]+$"), "an email address"),
            "hostname" => (
                like(r"^([[:alnum:]]([[:alnum:]-]*[[:alnum:]])?\.?)+$"),
                "a host name",
            ),
            "uri" => (like("^[[:alpha:]][[:alnum:]+.-]*:"), "a URL"),
            "ipv4" => (text.parse::<Ipv4Addr>().is_ok(), "an IPv4 address"),
            "ipv6" => (text.parse::<Ipv6Addr>().is_ok(), "an IPv6 address"),
            _ => {
                self.guesses += 1;
                return None;
            }
        };
        // Charts leave optional text empty, and newer drafts do not enforce a format.
        self.guesses += usize::from(text.is_empty());
        (!fits && !text.is_empty()).then(|| format!("must be {name}"))
    }

    fn combinations(&mut self, part: &Value, value: &Value, path: &str) {
        for other in list(&part["allOf"]) {
            self.value(other, value, path);
        }
        for keyword in ["anyOf", "oneOf"] {
            let (options, start, mut fitting) = (list(&part[keyword]), self.found.len(), 0);
            let mut reasons = Vec::new();
            for option in options {
                let guesses = self.guesses;
                self.value(option, value, path);
                match self.found.split_off(start).into_iter().next() {
                    Some(problem) if problem.path == path => reasons.push(problem.message),
                    Some(problem) => reasons.push(format!("needs a change: {problem}")),
                    None => fitting += usize::from(guesses == self.guesses),
                }
            }
            if !options.is_empty() && reasons.len() == options.len() {
                reasons.dedup();
                self.fail(path, reasons.join(", or "));
            } else if keyword == "oneOf" && fitting > 1 {
                self.fail(path, "combines settings that exclude each other");
            }
        }
        if part.get("not").and_then(|other| self.fits(other, value)) == Some(true) {
            self.fail(path, "has a value that is not allowed");
        }
        if let Some(holds) = part.get("if").and_then(|other| self.fits(other, value)) {
            self.value(&part[if holds { "then" } else { "else" }], value, path);
        }
    }

    fn children(&mut self, part: &Value, value: &Value, path: &str) {
        let mut required = Vec::from_iter(list(&part["required"]));
        for (key, child) in entries(value) {
            let place = beneath(path, key);
            for other in schema::property(part, key) {
                self.value(other, child, &place);
            }
            if let Some(names) = part.get("propertyNames")
                && self.fits(names, &Value::from(key.as_str())) == Some(false)
            {
                self.fail(&place, "is not an allowed name");
            }
            for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
                match part[keyword].get(key) {
                    Some(Value::Array(names)) => required.extend(names),
                    Some(other) => self.value(other, value, path),
                    None => {}
                }
            }
        }
        for key in required.into_iter().filter_map(Value::as_str) {
            if value.is_object() && value.get(key).is_none() {
                self.fail(&beneath(path, key), "is required");
            }
        }
        let Some(items) = value.as_array() else {
            return;
        };
        let (first, rest) = match part["items"].is_array() {
            true => (&part["items"], &part["additionalItems"]),
            false => (&part["prefixItems"], &part["items"]),
        };
        for (index, item) in items.iter().enumerate() {
            self.value(
                first.get(index).unwrap_or(rest),
                item,
                &beneath(path, &index.to_string()),
            );
            if part["uniqueItems"].as_bool() == Some(true) && items[..index].contains(item) {
                self.fail(path, "has the same entry twice");
            }
        }
        if let Some(wanted) = part.get("contains").filter(|_| part["minContains"] != 0)
            && items
                .iter()
                .all(|item| self.fits(wanted, item) == Some(false))
        {
            self.fail(path, "lacks a required entry");
        }
    }
}

fn kind(part: &Value, value: &Value) -> Option<String> {
    if part.as_bool() == Some(false) {
        return Some("is not a setting of this chart".to_owned());
    }
    let judge = |name: &Value| match name.as_str().unwrap_or_default() {
        "string" => (value.is_string(), "text"),
        "integer" => (
            value.as_f64().is_some_and(|number| number.fract() == 0.0),
            "a whole number",
        ),
        "number" => (value.is_number(), "a number"),
        "boolean" => (value.is_boolean(), "true or false"),
        "array" => (value.is_array(), "a list"),
        "object" => (value.is_object(), "a mapping"),
        "null" => (value.is_null(), "empty"),
        _ => (true, ""),
    };
    let (fits, names): (Vec<bool>, Vec<&str>) = list(&part["type"]).iter().map(judge).unzip();
    if !fits.is_empty() && !fits.contains(&true) {
        return Some(format!("must be {}", names.join(" or ")));
    }
    let allowed = part
        .get("const")
        .map_or(list(&part["enum"]), std::slice::from_ref);
    let same =
        |other: &Value| other == value || value.is_number() && other.as_f64() == value.as_f64();
    (!allowed.is_empty() && !allowed.iter().any(same)).then(|| {
        format!(
            "must be {}",
            Vec::from_iter(allowed.iter().map(Value::to_string)).join(" or ")
        )
    })
}

fn limits(part: &Value, value: &Value) -> Option<String> {
    let (size, least, most, verb, unit) = match value {
        Value::Number(number) => (number.as_f64()?, "minimum", "maximum", "be", ""),
        Value::String(text) => (
            text.chars().count() as f64,
            "minLength",
            "maxLength",
            "have",
            " characters",
        ),
        Value::Array(items) => (
            items.len() as f64,
            "minItems",
            "maxItems",
            "have",
            " entries",
        ),
        Value::Object(keys) => (
            keys.len() as f64,
            "minProperties",
            "maxProperties",
            "have",
            " entries",
        ),
        Value::Null | Value::Bool(_) => return None,
    };
    // In draft 4, an exclusive limit is a flag on the inclusive one.
    let numeric = |keyword: &str, flagged: &str| {
        part[if part[keyword].as_bool() == Some(true) {
            flagged
        } else {
            keyword
        }]
        .as_f64()
        .filter(|_| value.is_number())
    };
    let broken = [
        (
            "at least",
            part[least].as_f64().filter(|limit| size < *limit),
        ),
        ("at most", part[most].as_f64().filter(|limit| size > *limit)),
        (
            "more than",
            numeric("exclusiveMinimum", least).filter(|limit| size <= *limit),
        ),
        (
            "less than",
            numeric("exclusiveMaximum", most).filter(|limit| size >= *limit),
        ),
        (
            "a multiple of",
            numeric("multipleOf", "")
                .filter(|step| (size / step - (size / step).round()).abs() > 1e-9),
        ),
    ];
    broken.into_iter().find_map(|(words, limit)| match limit? {
        1.0 if size == 0.0 && !value.is_number() => Some("must not be empty".to_owned()),
        limit => Some(format!("must {verb} {words} {limit}{unit}")),
    })
}
