//! Reads loosely typed JSON, in which a missing field counts as empty.

use serde_json::Value;

/// The elements of an array. Any other value has none.
pub fn array(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
