//! Finds what an administrator has changed in a file that kubeadm generated, and carries it over to the next such file (pure).
//!
//! This is a three-way merge of the baseline, which kubeadm generated last, the file on the node, and what kubeadm generates now. Flags,
//! volumes and other lists of named items are compared by name.

use super::etcd_manifest::to_yaml;
use super::{etcd_hash_check, trust};
use crate::host::logs::redact_value;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Fields and flags that quorate or the version of kubeadm decide, by prefix.
const MANAGED: [&str; 7] = [
    "--initial-cluster",
    "--force-new-cluster",
    "--pod-infra-container-image",
    "--container-runtime-endpoint",
    "containerRuntimeEndpoint",
    "etcd-member",
    "quorate.dev/",
];
const NAMED_LISTS: [&str; 6] = [
    "containers",
    "command",
    "args",
    "env",
    "volumes",
    "volumeMounts",
];
const KUBELET_FLAGS: &str = "KUBELET_KUBEADM_ARGS=";
const MAX_SHOWN_CHARS: usize = 120;

#[derive(Default)]
pub struct Merged {
    pub text: String,
    /// The edits of fields that have also changed in the generated file. The text has the generated values.
    pub conflicts: Vec<String>,
    /// Such edits of the settings that yield. The text has the edited values.
    pub overrides: Vec<String>,
}

/// One line for each difference between the baseline and the file with this name.
pub fn find(name: &str, baseline: &str, current: &str) -> Result<Vec<String>, Problem> {
    let baseline = unmanaged(name, baseline)?;
    let current = unmanaged(name, current)?;
    let mut edits = Vec::new();
    differences(&[], Some(&baseline), Some(&current), &mut edits);
    // quorate sets these flags, which kubeadm alone does not.
    let ours = ["removes --node-ip=", "removes --provider-id="];
    edits.retain(|edit| !ours.iter().any(|start| edit.starts_with(start)));
    Ok(edits)
}

/// The file with this name without its secrets. It fails if the file cannot be parsed, because they cannot be recognized then.
pub fn redacted(name: &str, text: &str) -> Result<String, Problem> {
    render(name, &redact_value(&[], &parse(name, text)?))
}

pub fn merge(
    name: &str,
    baseline: &str,
    current: &str,
    next: &str,
    yielding: &BTreeSet<String>,
) -> Result<Merged, Problem> {
    let baseline = unmanaged(name, baseline)?;
    let current = unmanaged(name, current)?;
    let generated = parse(name, next)?;
    let mut found = Merged::default();
    let versions = [&baseline, &current, &generated].map(Some);
    let text = match merged(&[], versions, yielding, &mut found) {
        Some(value) if value != generated => render(name, &value)?,
        Some(_) | None => next.to_owned(),
    };
    Ok(Merged { text, ..found })
}

fn merged(
    path: &[&str],
    versions: [Option<&Value>; 3],
    yielding: &BTreeSet<String>,
    found: &mut Merged,
) -> Option<Value> {
    let [baseline, current, next] = versions;
    if current == baseline || current == next {
        return next.cloned();
    }
    let [before, Some(own), Some(new)] = versions.map(|it| entries(path, it?)) else {
        if next == baseline {
            return current.cloned();
        }
        if path.last().is_some_and(|it| yielding.contains(*it)) {
            differences(path, baseline, current, &mut found.overrides);
            return current.cloned();
        }
        differences(path, baseline, current, &mut found.conflicts);
        return next.cloned();
    };
    let before = before.unwrap_or_default();
    let values = keys(&new, &own).filter_map(|key| {
        let versions = [&before, &own, &new].map(|it| get(it, key));
        Some((
            key,
            merged(&[path, &[key]].concat(), versions, yielding, found)?,
        ))
    });
    Some(collect(next, values))
}

fn differences(path: &[&str], old: Option<&Value>, new: Option<&Value>, lines: &mut Vec<String>) {
    if old == new {
        return;
    }
    let [Some(before), Some(after)] = [old, new].map(|it| entries(path, it?)) else {
        return lines.push(describe(path, old, new));
    };
    for key in keys(&after, &before) {
        differences(
            &[path, &[key]].concat(),
            get(&before, key),
            get(&after, key),
            lines,
        );
    }
}

fn describe(path: &[&str], old: Option<&Value>, new: Option<&Value>) -> String {
    let field = match path {
        ["spec", "containers", _, rest @ ..] if !rest.is_empty() => rest,
        whole => whole,
    };
    let shown = |value: &Value| {
        let value = redact_value(path, value);
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        match text.char_indices().nth(MAX_SHOWN_CHARS) {
            Some((at, _)) => format!("{}...", &text[..at]),
            None => text,
        }
    };
    let name = field.join(".");
    match (field, old.map(shown), new.map(shown)) {
        // The key of an argument is its text, so the path is not shown.
        ([.., "command" | "args", _], Some(old), Some(new)) => format!("replaces {old} with {new}"),
        ([.., "command" | "args", _], Some(old), None) => format!("removes {old}"),
        ([.., "command" | "args", _], None, Some(new)) => format!("adds {new}"),
        (_, _, None) => format!("removes {name}"),
        // Variables often hold passwords.
        (["env" | "variables", ..], _, Some(_)) => format!("sets {name}"),
        (_, None, Some(new)) => format!("sets {name} to {new}"),
        (_, Some(old), Some(new)) => format!("sets {name} to {new} instead of {old}"),
    }
}

type Entries<'a> = Vec<(String, &'a Value)>;

/// The fields of a map, or the items of a list by their names. `None` for a value that is compared as a whole.
fn entries<'a>(path: &[&str], value: &'a Value) -> Option<Entries<'a>> {
    if let Some(map) = value.as_object() {
        return Some(map.iter().map(|(key, it)| (key.clone(), it)).collect());
    }
    let is_named = path.last().is_some_and(|it| NAMED_LISTS.contains(it));
    let mut found = Entries::new();
    for item in value.as_array().filter(|_| is_named)? {
        let name = item.as_str().or(item["name"].as_str()).unwrap_or_default();
        let mut key = name.split('=').next().unwrap_or_default().to_owned();
        // A flag may be repeated.
        while get(&found, &key).is_some() {
            key.push('+');
        }
        found.push((key, item));
    }
    Some(found)
}

fn get<'a>(entries: &Entries<'a>, key: &str) -> Option<&'a Value> {
    entries.iter().find(|it| it.0 == key).map(|it| it.1)
}

fn keys<'a>(first: &'a Entries<'_>, second: &'a Entries<'_>) -> impl Iterator<Item = &'a str> {
    let others = second.iter().filter(|it| get(first, &it.0).is_none());
    first.iter().chain(others).map(|it| it.0.as_str())
}

/// Builds a list if `like` is one, and otherwise a map.
fn collect<'a>(like: Option<&Value>, values: impl Iterator<Item = (&'a str, Value)>) -> Value {
    match like.is_some_and(Value::is_array) {
        true => Value::from_iter(values.map(|it| it.1)),
        false => Value::from_iter(values),
    }
}

fn unmanaged(name: &str, text: &str) -> Result<Value, Problem> {
    fn strip(key: &str, value: &Value) -> Option<Value> {
        let Some(all) = entries(&[key], value) else {
            return Some(value.clone()).filter(|it| !it.is_null());
        };
        let kept = all
            .iter()
            .filter(|it| !MANAGED.iter().any(|prefix| it.0.starts_with(prefix)))
            .filter(|it| !etcd_hash_check::FLAGS.iter().any(|flag| it.1 == flag));
        let kept = kept.filter_map(|(key, it)| Some((key.as_str(), strip(key, it)?)));
        // `emptyDir: {}` has a meaning.
        let is_void = |it: &Value| *it == json!({}) && ["annotations", "status"].contains(&key);
        Some(collect(Some(value), kept)).filter(|it| !is_void(it))
    }
    Ok(strip("", &parse(name, &trust::without_signer(text))?).unwrap_or_default())
}

fn parse(name: &str, text: &str) -> Result<Value, Problem> {
    if name.ends_with(".env") {
        let lines = text.lines().map(str::trim).filter(|it| !it.is_empty());
        let (flags, others): (Vec<_>, Vec<_>) = lines.partition(|it| it.starts_with(KUBELET_FLAGS));
        let flags = flags.last().map_or("", |it| &it[KUBELET_FLAGS.len()..]);
        let flags = flags.trim_matches(['"', '\'']).split_whitespace();
        return Ok(json!({"command": Value::from_iter(flags), "variables": others}));
    }
    let value = quorate_proto::yaml::from_str(text)
        .ok()
        .filter(Value::is_object);
    value.ok_or_else(|| {
        Problem::new(Code::Manifest, format!("{name} is not valid YAML"))
            .because("it was edited by hand")
            .next("correct the file on the node")
    })
}

fn render(name: &str, value: &Value) -> Result<String, Problem> {
    if !name.ends_with(".env") {
        return to_yaml(value);
    }
    let words = |key: &str| {
        value[key]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    };
    let flags = Vec::from_iter(words("command")).join(" ");
    let others = String::from_iter(words("variables").map(|it| format!("{it}\n")));
    Ok(format!("{KUBELET_FLAGS}\"{flags}\"\n{others}"))
}

#[cfg(test)]
mod tests;
