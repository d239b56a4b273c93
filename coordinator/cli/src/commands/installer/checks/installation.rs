//! The rendered add-ons and charts of an installer, as the checks read them.

use crate::download::builtin_apis;
use crate::download::render::{self, Document, Rendered};
use quorate_proto::v1::Manifest;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

const HOOK: &str = "helm.sh/hook";

/// The add-ons and the charts in the order of their installation, either on one machine or highly available.
pub struct Installation(pub Vec<Addon>);

pub struct Addon {
    pub manifest: Manifest,
    pub objects: Vec<Object>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Origin {
    Manifest,
    /// Helm updates and deletes it with its release.
    Template,
    /// Helm creates it again for each of its events.
    Hook,
    /// A definition in a chart's `crds` directory.
    CrdsDirectory,
}

pub struct Object {
    /// Such as `chart wiki`.
    pub owner: String,
    pub origin: Origin,
    pub api_version: String,
    pub kind: String,
    pub metadata: Metadata,
    /// The whole object, without its null fields.
    pub json: Value,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Metadata {
    pub name: String,
    /// An object without one has that of its add-on, even if its kind has no namespaces.
    pub namespace: String,
    pub labels: BTreeMap<String, Value>,
    pub annotations: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Header {
    api_version: String,
    kind: String,
    #[serde(default)]
    metadata: Metadata,
}

impl Installation {
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.0.iter().flat_map(|addon| &addon.objects)
    }

    pub fn builtin<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Object> {
        self.objects().filter(move |object| object.is(kind))
    }

    pub fn addon(&self, name: &str) -> Option<&Addon> {
        self.0.iter().find(|addon| addon.manifest.name == name)
    }
}

impl Addon {
    /// `title` is what people call it.
    pub fn new(rendered: &Rendered, title: &str) -> Self {
        let manifest = rendered.addon.clone();
        let owner = match manifest.chart {
            Some(_) => format!("chart {title}"),
            None => format!("add-on {title}"),
        };
        let mut objects = Vec::new();
        for document in &rendered.documents {
            for json in &document.objects {
                let items = json["items"].as_array().map(Vec::as_slice);
                for item in items.unwrap_or(std::slice::from_ref(json)) {
                    objects.extend(Object::new(&manifest, &owner, document, item));
                }
            }
        }
        objects.retain(|object| !object.is_only_for_uninstalling());
        Addon { manifest, objects }
    }

    /// Its own version of an object of another release.
    pub fn counterpart(&self, other: &Object) -> Option<&Object> {
        self.objects
            .iter()
            .find(|object| object.identity() == other.identity())
    }
}

impl Object {
    fn new(addon: &Manifest, owner: &str, document: &Document, json: &Value) -> Option<Self> {
        let mut json = json.clone();
        remove_nulls(&mut json);
        let Header {
            api_version,
            kind,
            mut metadata,
        } = Header::deserialize(&json).ok()?;
        if metadata.namespace.is_empty() {
            let namespace = addon
                .chart
                .as_ref()
                .map_or("default", |chart| &chart.namespace);
            metadata.namespace = namespace.to_owned();
        }
        let is_template =
            render::source(&document.text).is_some_and(|path| path.contains("/templates/"));
        let origin = if addon.chart.is_none() {
            Origin::Manifest
        } else if kind == "CustomResourceDefinition" && !is_template {
            Origin::CrdsDirectory
        } else if metadata.annotations.contains_key(HOOK) {
            Origin::Hook
        } else {
            Origin::Template
        };
        Some(Object {
            owner: owner.to_owned(),
            origin,
            api_version,
            kind,
            metadata,
            json,
        })
    }

    pub fn group(&self) -> &str {
        builtin_apis::group_of(&self.api_version)
    }

    pub fn is_custom(&self) -> bool {
        !builtin_apis::is_builtin(self.group())
    }

    /// Whether it is of this kind of Kubernetes itself.
    pub fn is(&self, kind: &str) -> bool {
        self.kind == kind && !self.is_custom()
    }

    /// The value at a dotted path, or null.
    pub fn field(&self, path: &str) -> &Value {
        path.split('.').fold(&self.json, |value, key| &value[key])
    }

    /// The value at a dotted path, or the default if it is missing or has another type.
    pub fn read<'a, T: Default + Deserialize<'a>>(&'a self, path: &str) -> T {
        T::deserialize(self.field(path)).unwrap_or_default()
    }

    fn identity(&self) -> [&str; 4] {
        [
            self.group(),
            &self.kind,
            &self.metadata.namespace,
            &self.metadata.name,
        ]
    }

    /// quorate uninstalls nothing, so such a hook never runs.
    fn is_only_for_uninstalling(&self) -> bool {
        let events = self.metadata.annotation(HOOK);
        events.is_some_and(|events| {
            events
                .split(',')
                .all(|event| event.trim().ends_with("-delete"))
        })
    }
}

impl Metadata {
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations.get(key)?.as_str()
    }
}

fn remove_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, field| !field.is_null());
        fields.values_mut().for_each(remove_nulls);
    } else if let Value::Array(items) = value {
        items.iter_mut().for_each(remove_nulls);
    }
}

/// The fields at any depth, each with its key.
pub fn nested_fields(value: &Value) -> Vec<(&str, &Value)> {
    let mut found = Vec::new();
    for (key, field) in value.as_object().into_iter().flatten() {
        found.push((key.as_str(), field));
        found.extend(nested_fields(field));
    }
    found.extend(
        value
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(nested_fields),
    );
    found
}

#[cfg(test)]
pub mod testing {
    use super::*;
    use quorate_proto::v1::Chart;

    /// A chart with `keepData`, in the namespace of its name. Each object is the output of a template.
    pub fn chart(name: &str, objects: &[&str]) -> Addon {
        let chart = Chart {
            namespace: name.to_owned(),
            keep_data: true,
            ..Chart::default()
        };
        let addon = Manifest {
            name: name.to_owned(),
            chart: Some(chart),
            ..Manifest::default()
        };
        let document =
            |object: &&str| format!("\n---\n# Source: {name}/templates/a.yaml\n{object}");
        let rendered = Rendered::read(addon, &String::from_iter(objects.iter().map(document)));
        assert_eq!(rendered.warnings, [""; 0]);
        Addon::new(&rendered, name)
    }

    /// An installation of the chart `app`.
    pub fn app(objects: &[&str]) -> Installation {
        Installation(vec![chart("app", objects)])
    }

    /// An object named `a`.
    pub fn object(api_version: &str, kind: &str, fields: &str) -> String {
        format!("{{apiVersion: {api_version}, kind: {kind}, metadata: {{name: a}}, {fields}}}")
    }

    pub fn annotated(object: &str, annotation: &str) -> String {
        object.replacen(
            "name: a",
            &format!("name: a, annotations: {{{annotation}}}"),
            1,
        )
    }
}
