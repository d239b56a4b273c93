//! Keeps passwords, tokens and keys out of an imported file.

use serde_json::Value;

const SECRET_WORDS: [&str; 7] = [
    "password",
    "passwd",
    "pass",
    "secret",
    "token",
    "key",
    "credentials",
];

/// Removes them wherever they are, and adds their paths to `removed`.
pub fn remove(value: &mut Value, path: &str, removed: &mut Vec<String>) {
    let mut keep = |name: &str, value: &mut Value| {
        // Arguments and variables are written as a name and a value.
        let (name, content) = match (value["name"].as_str(), value.get("value")) {
            (Some(name), Some(content)) => (name.to_owned(), content),
            _ => (name.to_owned(), &*value),
        };
        let path = [path, &name].join(".").trim_matches('.').to_owned();
        if is_secret(&name, content) {
            removed.push(path);
            return false;
        }
        remove(value, &path, removed);
        true
    };
    match value {
        Value::Object(map) => map.retain(|name, value| keep(name, value)),
        Value::Array(items) => items.retain_mut(|item| keep("", item)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn is_secret(name: &str, value: &Value) -> bool {
    let name = name.to_lowercase();
    // A field named only `key` is that of a taint or a label.
    let is_named_so = name != "key" && SECRET_WORDS.iter().any(|it| name.ends_with(it));
    match value {
        Value::String(text) => {
            let has_login = text
                .split_once('@')
                .is_some_and(|(before, _)| before.contains(':') && !text.contains("@sha256:"));
            let is_path = text.starts_with('/') && text.contains('.');
            has_login || text.contains("PRIVATE KEY") || (is_named_so && !is_path)
        }
        Value::Number(_) => is_named_so,
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => false,
    }
}
