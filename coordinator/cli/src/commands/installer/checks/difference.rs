//! Compares two versions of a field as the API server does: after its defaults, and with quantities by their amounts.

use serde_json::{Map, Value, json};

/// The defaults of fields, wherever they stand within an immutable one.
const DEFAULTS: [(&str, &str); 19] = [
    ("apiGroup", "rbac.authorization.k8s.io"),
    ("apiVersion", "v1"),
    ("attachRequired", "true"),
    ("completionMode", "NonIndexed"),
    ("defaultMode", "420"),
    ("dnsPolicy", "ClusterFirst"),
    ("enableServiceLinks", "true"),
    ("podManagementPolicy", "OrderedReady"),
    ("preemptionPolicy", "PreemptLowerPriority"),
    ("protocol", "TCP"),
    ("reclaimPolicy", "Delete"),
    ("revisionHistoryLimit", "10"),
    ("schedulerName", "default-scheduler"),
    ("terminationGracePeriodSeconds", "30"),
    ("terminationMessagePath", "/dev/termination-log"),
    ("terminationMessagePolicy", "File"),
    ("type", "Opaque"),
    ("volumeBindingMode", "Immediate"),
    ("volumeMode", "Filesystem"),
];
/// An unset one is false.
const SWITCHES: [&str; 7] = [
    "hostIPC",
    "hostNetwork",
    "hostPID",
    "immutable",
    "readOnly",
    "stdin",
    "tty",
];
/// The maps whose keys the user chooses, and which therefore have no defaults.
const FREE_MAPS: [&str; 8] = [
    "annotations",
    "binaryData",
    "data",
    "labels",
    "matchLabels",
    "nodeSelector",
    "parameters",
    "stringData",
];

/// The value of the field `key` without what the API server would fill in or drop. Null stands for an unset field.
pub fn normalized(key: &str, value: &Value) -> Value {
    let normal = match value {
        Value::Object(_) if FREE_MAPS.contains(&key) => value.clone(),
        Value::Object(amounts) if ["requests", "limits"].contains(&key) => amounts
            .iter()
            .map(|(name, amount)| {
                (
                    name.clone(),
                    quantity(amount).map_or(amount.clone(), Value::from),
                )
            })
            .collect(),
        Value::Object(fields) => Value::Object(normalized_fields(fields)),
        Value::Array(items) => items.iter().map(|item| normalized("", item)).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    };
    if is_default(key, &normal) {
        Value::Null
    } else {
        normal
    }
}

fn normalized_fields(fields: &Map<String, Value>) -> Map<String, Value> {
    let mut normal = Map::from_iter(
        fields
            .iter()
            .map(|(key, field)| (key.clone(), normalized(key, field))),
    );
    normal.retain(|key, field| !field.is_null() && key != "status");
    normal.retain(|key, field| key != "kind" || field != "PersistentVolumeClaim");
    if let Some(image) = fields.get("image").and_then(Value::as_str) {
        let is_latest = quorate_spec::images::full_name(image).ends_with(":latest");
        let policy = if is_latest { "Always" } else { "IfNotPresent" };
        normal.entry("imagePullPolicy").or_insert(json!(policy));
    }
    normal
}

fn is_default(key: &str, value: &Value) -> bool {
    let text = match value {
        Value::Null => return true,
        Value::Object(fields) => return fields.is_empty(),
        Value::Array(items) => return items.is_empty(),
        Value::Bool(false) => return SWITCHES.contains(&key),
        Value::Bool(true) | Value::Number(_) => value.to_string(),
        Value::String(text) => text.clone(),
    };
    // An empty name asks for no class, and a missing one for the default class.
    (text.is_empty() && key != "storageClassName") || DEFAULTS.contains(&(key, &text))
}

/// The path to the first difference between `old` and `new`. What differs between `old` and `old_again` is random, and does not count.
pub fn first(path: &str, old: &Value, old_again: &Value, new: &Value) -> Option<String> {
    match (old, new) {
        _ if old == new => None,
        (Value::Object(old_fields), Value::Object(new_fields)) => {
            let mut keys = old_fields.keys().chain(new_fields.keys());
            keys.find_map(|key| {
                first(
                    &format!("{path}.{key}"),
                    &old[key],
                    &old_again[key],
                    &new[key],
                )
            })
        }
        (Value::Array(old_items), Value::Array(new_items))
            if old_items.len() == new_items.len() =>
        {
            (0..old_items.len())
                .find_map(|at| first(&format!("{path}[{at}]"), &old[at], &old_again[at], &new[at]))
        }
        _ => (old == old_again).then(|| path.to_owned()),
    }
}

/// The amount of a Kubernetes quantity, in thousandths.
pub fn quantity(value: &Value) -> Option<f64> {
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    let number = text.trim_end_matches(char::is_alphabetic);
    let power = |prefixes: &str, prefix: &str| Some(prefixes.find(prefix)? as i32 + 1);
    let factor = match &text[number.len()..] {
        "" => 1.0,
        "m" => 0.001,
        unit => match unit.strip_suffix('i') {
            Some(prefix) => 1024_f64.powi(power("KMGTPE", prefix)?),
            None => 1000_f64.powi(power("kMGTPE", unit)?),
        },
    };
    Some((number.parse::<f64>().ok()? * factor * 1000.0).round())
}
