//! JSON output: the API messages, with a schema version, readable timestamps and names for enum values.

use super::escape::needs_escape;
use super::units;
use quorate_proto::v1::{ArtifactKind, Code, Distribution, DrillPart, Problem, Severity};
use serde::Serialize;
use serde_json::{Map, Value};

/// Incremented when a field is renamed or changes its meaning, but not for new fields.
const SCHEMA_VERSION: u32 = 1;

/// Converts a message into the document that `-o json` and `-o yaml` print.
pub fn document<T: Serialize>(message: &T) -> Result<Value, Problem> {
    let mut value = serde_json::to_value(message)
        .map_err(|error| Problem::new(Code::OutputFailed, error.to_string()))?;
    decorate(&mut value);
    if let Value::Object(map) = &mut value {
        map.insert("schema_version".to_owned(), SCHEMA_VERSION.into());
    }
    Ok(value)
}

/// Indented JSON that is safe to print on a terminal.
pub fn pretty(value: &Value) -> String {
    escape(&format!("{value:#}")) + "\n"
}

/// JSON on a single line that is safe to print on a terminal.
pub fn line(value: &Value) -> String {
    escape(&value.to_string()) + "\n"
}

/// serde_json leaves DEL, C1 controls and direction marks unescaped. They occur only inside strings, where an escape
/// sequence has the same meaning.
fn escape(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        if c != '\n' && needs_escape(c) {
            let mut units = [0; 2];
            for unit in c.encode_utf16(&mut units) {
                out.push_str(&format!("\\u{unit:04x}"));
            }
        } else {
            out.push(c);
        }
    }
    out
}

fn decorate(value: &mut Value) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(decorate),
        Value::Object(map) => {
            map.values_mut().for_each(decorate);
            name_enums(map);
            add_times(map);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn name_enums(map: &mut Map<String, Value>) {
    for (key, value) in map.iter_mut() {
        let Some(number) = value.as_i64().and_then(|n| i32::try_from(n).ok()) else {
            continue;
        };
        let name = match key.as_str() {
            "distribution" => Distribution::try_from(number).ok().map(distribution_name),
            "severity" => Severity::try_from(number).ok().map(severity_name),
            "part" => DrillPart::try_from(number).ok().map(part_name),
            "kind" => ArtifactKind::try_from(number).ok().map(artifact_kind_name),
            _ => None,
        };
        if let Some(name) = name {
            *value = name.into();
        }
    }
}

/// `expires_unix: 1795225380` gets a sibling `expires: "2026-11-21T01:43:00Z"`.
fn add_times(map: &mut Map<String, Value>) {
    let mut times = Vec::new();
    for (key, value) in map.iter() {
        let Some(number) = value.as_i64().filter(|n| *n != 0) else {
            continue;
        };
        let found = match key.strip_suffix("_unix") {
            Some(stem) => Some((stem, units::ms(number))),
            None if key == "unix_ms" => Some(("time", number)),
            None => key.strip_suffix("_unix_ms").map(|stem| (stem, number)),
        };
        if let Some((stem, ms)) = found {
            times.push((stem.to_owned(), units::rfc3339(ms)));
        }
    }
    for (key, text) in times {
        map.entry(key).or_insert(text.into());
    }
}

/// `DRILL_PART_CONTROL_PLANE` becomes `control-plane`.
fn value_name(name: &str, prefix: &str) -> String {
    match name.trim_start_matches(prefix) {
        "UNSPECIFIED" => "unknown".to_owned(),
        value => value.to_lowercase().replace('_', "-"),
    }
}

pub fn distribution_name(distribution: Distribution) -> String {
    value_name(distribution.as_str_name(), "DISTRIBUTION_")
}

fn severity_name(severity: Severity) -> String {
    value_name(severity.as_str_name(), "SEVERITY_")
}

fn part_name(part: DrillPart) -> String {
    value_name(part.as_str_name(), "DRILL_PART_")
}

pub fn artifact_kind_name(kind: ArtifactKind) -> String {
    value_name(kind.as_str_name(), "ARTIFACT_KIND_")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{AuditEntry, ClusterStatus, StatusResponse, TokenInfo};

    #[test]
    fn adds_times_names_and_version() {
        let token = document(&TokenInfo {
            expires_unix: 1_795_225_380,
            ..TokenInfo::default()
        })
        .unwrap();
        assert_eq!(token["expires"], "2026-11-21T01:43:00Z");
        assert_eq!(token["expires_unix"], 1_795_225_380);
        assert!(token.get("created").is_none(), "0 is unset");
        let entry = document(&AuditEntry {
            unix_ms: 1_795_225_380_000,
            ..AuditEntry::default()
        })
        .unwrap();
        assert_eq!(entry["time"], "2026-11-21T01:43:00Z");
        let status = document(&StatusResponse {
            version: "0.1.0".into(),
            clusters: vec![ClusterStatus {
                distribution: Distribution::Etcd as i32,
                ..ClusterStatus::default()
            }],
            ..StatusResponse::default()
        })
        .unwrap();
        assert_eq!(status["clusters"][0]["distribution"], "etcd");
        assert_eq!(status["version"], "0.1.0");
        assert_eq!(status["schema_version"], 1);
    }

    #[test]
    fn escapes_control_characters_losslessly() {
        let text = "\x1b[2J\u{9b}31m\u{7f}\u{202e}\u{e0041}é\n";
        let literal = line(&text.into());
        assert!(!literal.trim_end().contains(needs_escape), "{literal:?}");
        assert_eq!(serde_json::from_str::<String>(&literal).unwrap(), text);
    }
}
