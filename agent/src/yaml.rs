//! Reads and writes the YAML of other programs.

use serde::de::DeserializeOwned;
use serde_json::Value;

/// The error quotes nothing of the text.
pub fn parse_yaml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    quorate_proto::yaml::from_str(text).map_err(|error| yaml_error(&error))
}

/// Serializes a value, and verifies that the text parses back to it.
pub fn to_yaml(value: &Value) -> Result<String, String> {
    let text = serde_saphyr::to_string(value).map_err(|error| error.to_string())?;
    match parse_yaml::<Value>(&text)? == *value {
        true => Ok(text),
        false => Err("its content changes when it is written as YAML".to_owned()),
    }
}

/// The elements of a list. One that is absent has none, and a value of another type is an error.
pub fn list(value: &Value) -> Result<&[Value], &'static str> {
    let elements = value.as_array().map(Vec::as_slice);
    let absent = value.is_null().then_some(&[][..]);
    elements.or(absent).ok_or("is not a list")
}

/// Where a YAML text is invalid. The parser's own message quotes the lines around that place, which may hold a secret.
pub fn yaml_error(error: &serde_saphyr::Error) -> String {
    match error.location() {
        Some(it) => format!("invalid YAML at line {} column {}", it.line(), it.column()),
        None => "invalid YAML".to_owned(),
    }
}
