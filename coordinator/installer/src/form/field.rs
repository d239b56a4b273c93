//! One setting, and how its value becomes text and back.

use super::schema::{Shape, entries, list};
use crate::path::ValuePath;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Stands for a secret inside a field of YAML.
const SAVED: &str = "(saved secret)";

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Text,
    /// Text of several lines.
    Paragraph,
    Number,
    /// Such as a port that may have a name.
    TextOrNumber,
    Switch,
    /// Each value with its label.
    Choice(Vec<(Value, String)>),
    /// A list of texts, one on each line.
    Lines,
    Yaml,
}

#[derive(Clone, Debug)]
pub struct Field {
    pub path: ValuePath,
    /// The titles of the mappings around it.
    pub group: String,
    pub title: String,
    pub description: String,
    pub kind: Kind,
    /// The chart has no default that the schema accepts.
    pub required: bool,
    pub secret: bool,
    /// quorate generates it when the chart is installed, unless the customer gives it.
    pub generated: bool,
    pub default: Value,
    /// A default that only the schema has. Helm ignores it, so it counts only as an answer.
    pub suggested: Value,
}

impl Kind {
    pub(super) fn of(shape: &Shape<'_>, default: Option<&Value>) -> Kind {
        let default = default.unwrap_or(&Value::Null);
        let choices = choices(shape);
        let declared = types(shape);
        let guessed = match default {
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Null if shape.all("$ref").next().is_none() => "string",
            Value::Null | Value::Array(_) | Value::Object(_) => "object",
        };
        let types = if declared.is_empty() {
            vec![guessed]
        } else {
            declared
        };
        match types[..] {
            _ if !choices.is_empty() => Kind::Choice(choices),
            ["boolean"] if default.is_boolean() => Kind::Switch,
            ["boolean"] => Kind::Choice(vec![
                (json!(true), "Yes".to_owned()),
                (json!(false), "No".to_owned()),
            ]),
            ["string"] if shape.first("contentMediaType").is_some() => Kind::Paragraph,
            ["string"] => Kind::Text,
            ["number"] => Kind::Number,
            ["number", "string"] => Kind::TextOrNumber,
            ["array"] if self::types(&shape.items()) == ["string"] => Kind::Lines,
            _ => Kind::Yaml,
        }
    }
}

/// Sorted, without null, and with integers as numbers.
fn types<'a>(shape: &Shape<'a>) -> Vec<&'a str> {
    let names = shape
        .all("type")
        .flat_map(list)
        .filter_map(Value::as_str)
        .filter(|name| *name != "null");
    Vec::from_iter(BTreeSet::from_iter(
        names.map(|name| if name == "integer" { "number" } else { name }),
    ))
}

/// An `enum`, or alternatives that are all constants.
fn choices(shape: &Shape<'_>) -> Vec<(Value, String)> {
    let labelled = |value: &Value, title: &Value| {
        (
            value.clone(),
            title.as_str().map_or_else(|| plain(value), str::to_owned),
        )
    };
    if let Some(values) = shape.first("enum") {
        return list(values)
            .iter()
            .map(|value| labelled(value, &Value::Null))
            .collect();
    }
    let options = shape
        .first("oneOf")
        .or(shape.first("anyOf"))
        .into_iter()
        .flat_map(list);
    let all: Option<Vec<_>> = options
        .map(|option| Some(labelled(option.get("const")?, &option["title"])))
        .collect();
    all.unwrap_or_default()
}

impl Field {
    pub fn name(&self) -> String {
        self.path.dotted()
    }

    /// Its value among `values`, or null.
    pub fn within<'a>(&self, values: &'a Value) -> &'a Value {
        self.path.get(values)
    }

    pub fn text(&self, value: &Value) -> String {
        match self.kind {
            Kind::Lines => Vec::from_iter(list(value).iter().map(plain)).join("\n"),
            Kind::Yaml if [json!(null), json!({}), json!([])].contains(value) => String::new(),
            Kind::Yaml => serde_saphyr::to_string(value).unwrap_or_else(|_| value.to_string()),
            Kind::Text
            | Kind::Paragraph
            | Kind::Number
            | Kind::TextOrNumber
            | Kind::Switch
            | Kind::Choice(_) => plain(value),
        }
    }

    /// Adds the change from `old` to what was typed to `patch`, which is for [`super::Form::patch`]. An error never quotes the text.
    pub fn answer(&self, old: &Value, typed: &str, patch: &mut Value) -> Result<(), &'static str> {
        let typed = typed.replace("\r\n", "\n");
        if typed == self.text(old) {
            return Ok(());
        }
        let number = typed.trim().parse().map(Value::Number);
        let new = match &self.kind {
            _ if typed.is_empty() && self.default.is_null() => Value::Null,
            Kind::Text | Kind::Paragraph => json!(typed),
            Kind::Lines => typed
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty())
                .collect(),
            Kind::Choice(all) => all
                .iter()
                .find(|choice| plain(&choice.0) == typed)
                .ok_or("is none of the choices")?
                .0
                .clone(),
            Kind::Yaml if typed.trim().is_empty() && old.is_array() => json!([]),
            Kind::Yaml if typed.trim().is_empty() && old.is_object() => json!({}),
            Kind::Number if typed.trim().is_empty() => self.default.clone(),
            _ if typed.trim().is_empty() => Value::Null,
            Kind::Number => number.map_err(|_| "must be a number")?,
            Kind::TextOrNumber => number
                .ok()
                .filter(Value::is_i64)
                .unwrap_or_else(|| json!(typed)),
            Kind::Switch => json!(typed == "true"),
            Kind::Yaml => {
                // Helm reads a file mode such as 0644 as octal.
                let options = serde_saphyr::options! { legacy_octal_numbers: true };
                quorate_proto::yaml::from_str_with_options(&typed, options)
                    .map_err(|_| "is not valid YAML")?
            }
        };
        let change = difference(old, new);
        if change.to_string().contains(SAVED) {
            return Err("has a saved secret under a new key, so type its value again");
        }
        self.set(change, patch);
        Ok(())
    }

    pub fn set(&self, value: Value, patch: &mut Value) {
        self.path.keys().set(patch, &Value::Null, value);
    }
}

/// Drops the keys that have not changed, and adds a null for each that only `old` has.
fn difference(old: &Value, mut new: Value) -> Value {
    if let Some(changes) = new.as_object_mut() {
        for (key, old) in entries(old) {
            let value = changes.remove(key);
            if value.as_ref() != Some(old) {
                changes.insert(key.clone(), difference(old, value.unwrap_or_default()));
            }
        }
    }
    new
}

/// Puts a placeholder where a secret was withheld, so that it is removed only by someone who has seen its line.
pub fn mark_saved(values: &mut Value, path: &str) {
    let Some(map) = values.as_object_mut() else {
        return;
    };
    for (key, inner) in map.iter_mut().filter(|(_, inner)| inner.is_object()) {
        if let Some(rest) = path.strip_prefix(&format!("{key}.")) {
            return mark_saved(inner, rest);
        }
    }
    map.insert(path.to_owned(), json!(SAVED));
}

fn plain(value: &Value) -> String {
    match value.as_str() {
        Some(text) => text.replace("\r\n", "\n"),
        None if value.is_null() => String::new(),
        None => value.to_string(),
    }
}

/// `replicaCount` becomes `Replica count`, and `baseURL` becomes `Base URL`.
pub(super) fn words(key: &str) -> String {
    let mut text = String::new();
    let mut letters = key.chars().peekable();
    text.extend(letters.next().map(|first| first.to_ascii_uppercase()));
    while let Some(letter) = letters.next() {
        let starts = letter.is_uppercase() && text.ends_with(char::is_lowercase);
        text.extend(starts.then_some(' '));
        text.push(match letter {
            '_' => ' ',
            _ if starts && letters.peek().is_some_and(|next| next.is_lowercase()) => {
                letter.to_ascii_lowercase()
            }
            _ => letter,
        });
    }
    text
}
