//! Reads JSON and YAML that other programs write, in which a missing field counts as empty.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Deref;

/// Declares structs for JSON objects with camelCase keys. A field that is missing, null or of another type has its default value, so one
/// odd field hides neither its object nor the rest of a list. Read them with `From<Value>`, not from a stream.
macro_rules! lenient_structs {
    ($($(#[$about:meta])* struct $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)? })*) => {$(
        $(#[$about])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, serde::Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub struct $name {
            $($(#[$attribute])* #[serde(deserialize_with = "crate::json::or_default")] pub $field: $type),*
        }

        impl From<serde_json::Value> for $name {
            fn from(json: serde_json::Value) -> Self {
                serde::Deserialize::deserialize(&json).unwrap_or_default()
            }
        }
    )*};
}
pub(crate) use lenient_structs;

pub fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    field: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(field).unwrap_or_default())
}

/// A part of an object that is written back. It is read as a `T`, and serialized with every field that it came with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
#[serde(bound(serialize = "T: Clone", deserialize = "T: DeserializeOwned + Default"))]
pub struct Verbatim<T>(T, Value);

impl<T: DeserializeOwned + Default> From<Value> for Verbatim<T> {
    fn from(json: Value) -> Self {
        Verbatim(T::deserialize(&json).unwrap_or_default(), json)
    }
}

impl<T> From<Verbatim<T>> for Value {
    fn from(part: Verbatim<T>) -> Self {
        part.1
    }
}

impl<T> Deref for Verbatim<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// The string values of an object, such as labels. The API server may send an empty value of a Secret as null.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "BTreeMap<String, Value>")]
pub struct StringMap(pub BTreeMap<String, String>);

impl From<BTreeMap<String, Value>> for StringMap {
    fn from(all: BTreeMap<String, Value>) -> Self {
        let string = |(key, value)| Some((key, String::deserialize::<Value>(value).ok()?));
        StringMap(all.into_iter().filter_map(string).collect())
    }
}

impl StringMap {
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// The value, or an empty string.
    pub fn text(&self, key: &str) -> &str {
        self.get(key).unwrap_or_default()
    }
}

/// Reads a response's body. Invalid JSON counts as an empty object.
pub fn from_bytes<T: From<Value>>(bytes: &[u8]) -> T {
    T::from(serde_json::from_slice(bytes).unwrap_or_default())
}

/// Invalid YAML counts as an empty object.
pub fn from_yaml<T: From<Value>>(text: &str) -> T {
    T::from(quorate_proto::yaml::from_str(text).unwrap_or_default())
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    lenient_structs! {
        struct Sample { max_count: u64, names: Vec<String>, labels: StringMap, parts: Vec<Verbatim<Sample>> }
    }

    #[test]
    fn an_odd_field_is_empty_and_hides_no_other() {
        let parts = json!([{"maxCount": 2, "unknown": [null]}, "odd"]);
        let sample = Sample::from(
            json!({"maxCount": "25%", "names": null, "labels": {"a": "1", "b": null}, "parts": parts}),
        );
        assert_eq!((sample.max_count, sample.names.len()), (0, 0));
        assert_eq!(
            ["a", "b"].map(|it| sample.labels.get(it)),
            [Some("1"), None]
        );
        assert_eq!(sample.parts[0].max_count, 2);
        assert_eq!(json!(sample.parts), parts);
    }
}
