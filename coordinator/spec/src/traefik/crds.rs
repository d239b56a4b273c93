//! The definitions of Traefik's kinds.
//!
//! A new pod of Traefik reads none of its objects while a kind is missing, or while one object has a value of the wrong type. So the
//! schemas check the types. They accept unknown fields, which Traefik ignores.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub static DOCUMENTS: LazyLock<String> = LazyLock::new(|| {
    let kinds: BTreeMap<String, Shape> = quorate_proto::yaml::from_str(include_str!("kinds.yaml"))
        .expect("the built-in file is valid");
    let definitions = kinds.iter().map(|(kind, spec)| definition(kind, spec));
    // kubectl before 1.33 reads a file that begins with a brace as JSON, and fails at the first separator.
    String::from_iter(definitions.map(|it| format!("---\n{it}\n")))
});

/// The only field of an object that is a map.
const ANY_KEY: &str = "*";

#[derive(Deserialize)]
#[serde(untagged)]
enum Shape {
    Scalar(Scalar),
    List([Box<Shape>; 1]),
    Object(BTreeMap<String, Shape>),
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Scalar {
    Boolean,
    Integer,
    String,
    Either,
}

impl Shape {
    fn schema(&self) -> Value {
        match self {
            Shape::Scalar(Scalar::Either) => json!({"x-kubernetes-int-or-string": true}),
            Shape::Scalar(scalar) => json!({"type": scalar}),
            Shape::List([item]) => json!({"type": "array", "items": item.schema()}),
            Shape::Object(fields) => match fields.get(ANY_KEY) {
                Some(value) => json!({"type": "object", "additionalProperties": value.schema()}),
                None => {
                    let schemas = fields.iter().map(|(name, shape)| (name, shape.schema()));
                    open_object(Value::from_iter(schemas))
                }
            },
        }
    }
}

fn open_object(properties: Value) -> Value {
    json!({"type": "object", "properties": properties, "x-kubernetes-preserve-unknown-fields": true})
}

fn definition(kind: &str, spec: &Shape) -> Value {
    let singular = kind.to_ascii_lowercase();
    let plural = format!("{singular}s");
    let schema = open_object(json!({"spec": spec.schema()}));
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.traefik.io"), "labels": {"app.kubernetes.io/managed-by": "quorate"}},
        "spec": {
            "group": "traefik.io",
            "scope": "Namespaced",
            "names": {"kind": kind, "listKind": format!("{kind}List"), "singular": singular, "plural": plural},
            "versions": [{"name": "v1alpha1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merged_field_has_its_type() {
        let parse = |text| serde_json::from_str::<Value>(text).unwrap();
        let definitions = Vec::from_iter(DOCUMENTS.split("---\n").skip(1).map(parse));
        assert_eq!(definitions.len(), 10);
        let route = &definitions[0]["spec"];
        assert_eq!(route["names"]["kind"], "IngressRoute");
        let service = "/versions/0/schema/openAPIV3Schema/properties/spec/properties/routes/items/properties/services/items/properties";
        let fields = route.pointer(service).unwrap();
        assert_eq!(fields["name"], json!({"type": "string"}));
        assert_eq!(fields["port"], json!({"x-kubernetes-int-or-string": true}));
    }
}
