//! A document from which the converted fields are removed, so that the rest can be listed.

use quorate_proto::v1::{Code, Problem};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Far more than a cluster has, and few enough that a mistyped range does not exhaust the memory.
const MAX_RANGE: u32 = 10_000;
/// The longest DNS name.
const MAX_NAME: usize = 253;

pub struct Source {
    pub kind: String,
    pub value: Value,
}

impl Source {
    pub fn new(value: Value) -> Self {
        let kind = value["kind"].as_str().unwrap_or_default().to_owned();
        Source { kind, value }
    }

    /// Removes the field at a JSON pointer. An empty one counts as absent.
    pub fn take(&mut self, pointer: &str) -> Option<Value> {
        take(&mut self.value, pointer)
    }

    pub fn text(&mut self, pointer: &str) -> Option<String> {
        text(&mut self.value, pointer)
    }

    /// A list, or a text with commas.
    pub fn list(&mut self, pointer: &str) -> Vec<String> {
        take_list(&mut self.value, pointer)
    }

    /// Anything but a boolean stays, such as a template.
    pub fn flag(&mut self, pointer: &str) -> Option<bool> {
        let flag = match scalar(self.value.pointer(pointer)?)?
            .to_lowercase()
            .as_str()
        {
            "true" | "yes" | "on" | "1" => true,
            "false" | "no" | "off" | "0" => false,
            _ => return None,
        };
        self.take(pointer).map(|_| flag)
    }

    /// Removes the field if it has this value, and returns whether it had.
    pub fn take_if(&mut self, pointer: &str, expected: impl ToString) -> bool {
        let found = self.value.pointer(pointer).and_then(scalar);
        found == Some(expected.to_string()) && self.take(pointer).is_some()
    }

    /// The first of these fields that is set. One that differs from it stays.
    pub fn first(&mut self, pointers: &[&str]) -> Option<String> {
        let found = pointers.iter().find_map(|it| self.text(it))?;
        for pointer in pointers {
            self.take_if(pointer, &found);
        }
        Some(found)
    }

    /// The paths of the fields that still have a value.
    pub fn remaining(mut self) -> Vec<String> {
        self.take("/apiVersion");
        self.take("/kind");
        let mut paths = BTreeSet::new();
        collect(&self.value, self.kind, &mut paths);
        Vec::from_iter(paths)
    }
}

pub fn take(value: &mut Value, pointer: &str) -> Option<Value> {
    Some(value.pointer_mut(pointer)?.take()).filter(|it| !is_empty(it))
}

/// Removes a scalar. Anything else stays, and so is listed.
pub fn text(value: &mut Value, pointer: &str) -> Option<String> {
    let text = scalar(value.pointer(pointer)?)?;
    take(value, pointer).map(|_| text)
}

/// Removes a list of scalars, or a text with commas. Anything else stays.
pub fn take_list(value: &mut Value, pointer: &str) -> Vec<String> {
    let is_flat = match value.pointer(pointer) {
        Some(Value::Array(items)) => items.iter().all(|it| is_empty(it) || scalar(it).is_some()),
        other => other.and_then(scalar).is_some(),
    };
    list(is_flat.then(|| take(value, pointer)).flatten())
}

/// The first IP address in these fields. A field that holds any other address stays.
pub fn address(value: &mut Value, pointers: &[&str]) -> Option<String> {
    let items = |value: &Value, pointer| list(value.pointer(pointer).cloned());
    let mut all = pointers.iter().flat_map(|it| items(value, *it));
    let found = all.find(|it| it.parse::<IpAddr>().is_ok())?;
    for pointer in pointers {
        if items(value, *pointer) == [found.as_str()] {
            take(value, pointer);
        }
    }
    Some(found)
}

fn list(value: Option<Value>) -> Vec<String> {
    match value {
        Some(Value::Array(items)) => items.iter().filter_map(scalar).collect(),
        Some(other) => {
            let text = scalar(&other).unwrap_or_default();
            let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
            items.map(str::to_owned).collect()
        }
        None => Vec::new(),
    }
}

pub fn map(value: Option<Value>) -> Map<String, Value> {
    match value {
        Some(Value::Object(map)) => map,
        Some(_) | None => Map::new(),
    }
}

pub fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.iter().all(is_empty),
        Value::Object(map) => map.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn collect(value: &Value, path: String, paths: &mut BTreeSet<String>) {
    match value {
        _ if is_empty(value) => {}
        Value::Object(map) => {
            for (key, value) in map {
                let dot = if path.is_empty() { "" } else { "." };
                collect(value, format!("{path}{dot}{key}"), paths);
            }
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for item in items {
                collect(item, format!("{path}[]"), paths);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            paths.insert(path);
        }
    }
}

/// The names in a pattern such as `node[1:10]`, `node[01:10:2]` or `node-[a:c]`. Both ends are included.
pub fn expand(pattern: &str) -> Result<Vec<String>, Problem> {
    let Some((prefix, rest)) = pattern.split_once('[') else {
        return Ok(vec![pattern.to_owned()]);
    };
    let invalid = || {
        Problem::new(
            Code::ImportRange,
            format!("the host range {pattern:?} is invalid or too large"),
        )
        .next("write it as in node[1:10], or list the hosts one by one")
    };
    let rest = Some(rest)
        .filter(|it| it.len() <= MAX_NAME)
        .ok_or_else(invalid)?;
    let (range, suffix) = rest.split_once(']').ok_or_else(invalid)?;
    let middles = range_items(range)
        .filter(|it| !it.is_empty())
        .ok_or_else(invalid)?;
    let suffixes = expand(suffix)
        .ok()
        .filter(|it| it.len() * middles.len() <= MAX_RANGE as usize);
    let suffixes = suffixes.ok_or_else(invalid)?;
    let names = middles.iter().flat_map(|middle| {
        suffixes
            .iter()
            .map(move |it| format!("{prefix}{middle}{it}"))
    });
    Ok(names.collect())
}

fn range_items(range: &str) -> Option<Vec<String>> {
    let (first, rest) = range.split_once(':')?;
    let (last, step) = rest.split_once(':').unwrap_or((rest, "1"));
    let step = step.parse().ok().filter(|it| *it > 0)?;
    if let (Ok(from), Ok(to)) = (first.parse::<u32>(), last.parse::<u32>()) {
        let width = first.len();
        let numbers = (to.checked_sub(from)? < MAX_RANGE).then_some(from..=to)?;
        return Some(
            numbers
                .step_by(step)
                .map(|it| format!("{it:0width$}"))
                .collect(),
        );
    }
    let letter = |text: &str| text.parse().ok().filter(char::is_ascii_alphabetic);
    Some(
        (letter(first)?..=letter(last)?)
            .step_by(step)
            .map(String::from)
            .collect(),
    )
}
