//! Removes secrets from manifests and from the kubelet's settings by their place. The name of a variable, a header or a sidecar's argument
//! does not tell whether its value is a secret, so none of these values is kept.

use super::{MASK, is_word, redact};
use serde_json::Value;

/// Everything below these keys is free-form.
const OPAQUE: [&str; 6] = [
    "value",
    "exec",
    "options",
    "volumeAttributes",
    "staticPodURLHeader",
    "variables",
];
/// The annotations of kubeadm and quorate. Others may hold a copy of the whole manifest.
const KNOWN_ANNOTATIONS: [&str; 2] = ["kubeadm.kubernetes.io/", "quorate.dev/"];
/// kubeadm's containers, whose flags are known.
const COMPONENTS: [&str; 4] = [
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
];

/// Redacts the part of a document that is at `path`. There, the item of a list goes by its name.
pub fn redact_value(path: &[&str], value: &Value) -> Value {
    let below = |key: &str, it| redact_value(&[path, &[key]].concat(), it);
    match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(key, it)| (key.clone(), below(key, it)))
            .collect(),
        Value::Array(items) => items
            .iter()
            .map(|it| below(it["name"].as_str().unwrap_or_default(), it))
            .collect(),
        Value::Null => Value::Null,
        _ if path.iter().any(|it| OPAQUE.contains(it)) => MASK.into(),
        Value::String(text) => redact_text(path, text).into(),
        Value::Number(_) if matches!(path, [.., "command" | "args", _]) => MASK.into(),
        Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}

fn redact_text(path: &[&str], text: &str) -> String {
    match path {
        // The kubelet's flags.
        ["command", _] => redact_flag(text),
        ["spec", "containers", name, "command" | "args", _] if COMPONENTS.contains(name) => {
            redact_flag(text)
        }
        [.., "command" | "args", _] => without_value(text),
        [.., "annotations", key] if !KNOWN_ANNOTATIONS.iter().any(|it| key.starts_with(it)) => {
            MASK.to_owned()
        }
        [.., "httpGet", "path"] | ["staticPodURL"] => match text.split_once('?') {
            Some((before, _)) => format!("{}?{MASK}", redact(before)),
            None => redact(text),
        },
        _ => redact(text),
    }
}

/// Redacts one argument of a Kubernetes component. A word that is not a flag may be the value of the one before it, or a script.
pub fn redact_flag(word: &str) -> String {
    match flag_name(word) {
        Some(name) if !name.ends_with("-header") => redact(word),
        None if COMPONENTS.contains(&word) => word.to_owned(),
        Some(_) | None => without_value(word),
    }
}

fn without_value(word: &str) -> String {
    match flag_name(word) {
        Some(name) if name == word => word.to_owned(),
        Some(name) => format!("{name}={MASK}"),
        None => MASK.to_owned(),
    }
}

fn flag_name(word: &str) -> Option<&str> {
    let name = word.split('=').next()?;
    (name.starts_with("--") && name.bytes().all(is_word)).then_some(name)
}
