//! Merges the user's kubeadm documents over quorate's.

pub use quorate_proto::kubeadm::documents::{Kind, parse, refused};
use serde_json::{Map, Value};

/// Merges `over` into `under`. Maps merge by key, argument lists by argument name and `certSANs` as a set. Other values are replaced.
pub fn merge(under: &mut Value, over: &Value) {
    match (under, over) {
        (Value::Object(under), Value::Object(over)) => merge_maps(under, over),
        (under, over) => *under = over.clone(),
    }
}

fn merge_maps(under: &mut Map<String, Value>, over: &Map<String, Value>) {
    for (key, value) in over {
        match under.get_mut(key) {
            None => {
                under.insert(key.clone(), value.clone());
            }
            Some(present) => match (&mut *present, value) {
                (Value::Array(ours), Value::Array(theirs)) if is_arguments(key) => {
                    merge_arguments(ours, theirs);
                }
                (Value::Array(ours), Value::Array(theirs)) if key == "certSANs" => {
                    add_missing(ours, theirs);
                }
                _ => merge(present, value),
            },
        }
    }
}

/// v1beta4 writes arguments as a list of `{name, value}`, in which a name may repeat.
fn is_arguments(key: &str) -> bool {
    matches!(key, "extraArgs" | "kubeletExtraArgs" | "extraEnvs")
}

fn merge_arguments(ours: &mut Vec<Value>, theirs: &[Value]) {
    ours.retain(|our| !theirs.iter().any(|their| their["name"] == our["name"]));
    ours.extend(theirs.iter().cloned());
}

fn add_missing(ours: &mut Vec<Value>, theirs: &[Value]) {
    for value in theirs {
        if !ours.contains(value) {
            ours.push(value.clone());
        }
    }
}

/// Renders a multi-document YAML stream. Each document is JSON, which is valid YAML and quotes every string.
pub fn render<'a>(documents: impl IntoIterator<Item = &'a Value>) -> String {
    documents
        .into_iter()
        .map(|document| format!("{document:#}\n"))
        .collect::<Vec<_>>()
        .join("---\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn merges_by_the_shape_of_the_field() {
        for (under, over, expected) in [
            (
                json!({"a": {"b": 1, "c": 2}}),
                json!({"a": {"b": 3}}),
                json!({"a": {"b": 3, "c": 2}}),
            ),
            (json!({"a": [1, 2]}), json!({"a": [3]}), json!({"a": [3]})),
            (
                json!({"a": {"b": 1}}),
                json!({"a": null}),
                json!({"a": null}),
            ),
            (
                json!({"certSANs": ["x", "y"]}),
                json!({"certSANs": ["y", "z"]}),
                json!({"certSANs": ["x", "y", "z"]}),
            ),
            (
                json!({"extraArgs": [{"name": "v", "value": "2"}, {"name": "w", "value": "1"}]}),
                json!({"extraArgs": [{"name": "v", "value": "4"}, {"name": "v", "value": "5"}]}),
                json!({"extraArgs": [{"name": "w", "value": "1"}, {"name": "v", "value": "4"}, {"name": "v", "value": "5"}]}),
            ),
        ] {
            let mut merged = under.clone();
            merge(&mut merged, &over);
            assert_eq!(merged, expected, "{under} under {over}");
        }
    }

    #[test]
    fn renders_documents_that_parse_back() {
        let documents = [
            json!({"kind": "A", "odd": "0x1f: yes"}),
            json!({"kind": "B"}),
        ];
        let back: Vec<Value> = quorate_proto::yaml::from_multiple(&render(&documents)).unwrap();
        assert_eq!(back, documents);
    }
}
