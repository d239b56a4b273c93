//! Lays what `installer.yaml` says about a field over what the chart's schema says.

use super::{Field, Kind, Problem};
use crate::path::ValuePath;
use quorate_proto::v1::FormField;
use serde_json::Value;

#[derive(Default)]
pub struct Described(Vec<(ValuePath, FormField)>);

fn is_empty(value: &Value) -> bool {
    value.is_null() || value == ""
}

impl Described {
    pub fn new(fields: &[FormField]) -> Self {
        let with_path = |field: &FormField| Some((field.path.parse().ok()?, field.clone()));
        Described(fields.iter().filter_map(with_path).collect())
    }

    pub fn has(&self, path: &ValuePath) -> bool {
        self.0.iter().any(|(own, _)| own == path)
    }

    pub fn apply(&self, field: &mut Field) {
        let Some((_, said)) = self.0.iter().find(|(path, _)| *path == field.path) else {
            return;
        };
        if !said.title.is_empty() {
            field.title.clone_from(&said.title);
        }
        if !said.description.is_empty() {
            field.description.clone_from(&said.description);
        }
        field.secret |= said.secret;
        field.generated = said.generate;
        if said.generate {
            (field.required, field.kind) = (false, Kind::Text);
        }
        if said.required {
            (field.required, field.default) = (true, Value::Null);
        }
    }

    /// The required fields that `values` lack. The chart's defaults do not count.
    pub fn lacking(&self, values: &Value) -> impl Iterator<Item = Problem> {
        let required = self.0.iter().filter(|(_, said)| said.required);
        let lacking = required.filter(move |(path, _)| is_empty(path.get(values)));
        lacking.map(|(path, _)| Problem {
            path: path.dotted(),
            message: "is required".to_owned(),
        })
    }

    /// As [`super::Form::withhold`].
    pub fn withhold(&self, values: &mut Value, paths: &mut Vec<String>) {
        for (path, said) in &self.0 {
            if said.secret && !is_empty(path.get(values)) {
                let whole = path.list().unwrap_or_else(|| path.clone());
                whole.set(values, &Value::Null, Value::Null);
                paths.push(whole.dotted());
            }
        }
    }
}
