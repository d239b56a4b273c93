//! Reads loosely typed JSON, in which a missing field counts as empty, and describes the errors of YAML that is read as such.

use serde_json::Value;

/// The elements of an array. Any other value has none.
pub fn array(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Where a YAML text is invalid. The parser's own message quotes the lines around that place, which may hold a secret.
pub fn yaml_error(error: &serde_saphyr::Error) -> String {
    match error.location() {
        Some(it) => format!("invalid YAML at line {} column {}", it.line(), it.column()),
        None => "invalid YAML".to_owned(),
    }
}
