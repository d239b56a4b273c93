//! The settings of a chart: turns its `values.schema.json` and its default values into fields, and checks answers (pure).
//!
//! Nothing is fetched. A `$ref` that leads out of the file accepts any value.

mod field;
mod schema;
#[cfg(test)]
mod tests;
mod validate;

pub use field::{Field, Kind, mark_saved};
use schema::{Schema, Shape};
use serde_json::{Map, Value};
pub use validate::Problem;

/// References can multiply a short schema without end. Large public charts have about a thousand fields.
const MAX_FIELDS: usize = 5000;
/// Anything deeper is edited as YAML.
const MAX_DEPTH: usize = 12;

pub struct Form {
    schema: Schema,
    defaults: Value,
}

/// A value on the way from the root to a field.
struct Level<'a> {
    key: &'a str,
    shape: Shape<'a>,
    default: Option<&'a Value>,
    /// It has a default, or the schema requires it.
    expected: bool,
}

impl Form {
    /// `schema` is empty for a chart that has none. Its fields then follow from the defaults.
    pub fn new(schema: &str, defaults: &Value) -> Result<Self, String> {
        Ok(Form {
            schema: Schema::parse(schema)?,
            defaults: Value::Object(defaults.as_object().cloned().unwrap_or_default()),
        })
    }

    /// The fields at and beneath the dotted paths in `shown`, or all if there are none, in the vendor's order.
    pub fn fields(&self, shown: &[String]) -> Result<Vec<Field>, String> {
        let mut fields = Vec::new();
        let mut trail = vec![Level {
            key: "",
            shape: self.schema.shape(),
            default: Some(&self.defaults),
            expected: true,
        }];
        if shown.is_empty() {
            self.collect(&mut trail, "", &mut fields)?;
        }
        for path in shown {
            let before = fields.len();
            self.collect(&mut trail, path, &mut fields)?;
            if fields.len() == before {
                return Err(format!("the chart has no setting {path}"));
            }
        }
        let mut seen = std::collections::BTreeSet::new();
        fields.retain(|field| seen.insert(field.name()));
        let refused = validate::problems(&self.schema, &self.defaults);
        // A null may stand for a default that was withheld.
        for field in fields.iter_mut().filter(|field| !field.default.is_null()) {
            let name = field.name();
            field.required |= refused.iter().any(|problem| problem.concerns(&name));
        }
        Ok(fields)
    }

    /// `wanted` is what is left of the path that was asked for.
    fn collect<'a>(
        &'a self,
        trail: &mut Vec<Level<'a>>,
        wanted: &str,
        fields: &mut Vec<Field>,
    ) -> Result<(), String> {
        let Some((level, above)) = trail.split_last() else {
            return Ok(());
        };
        let mut keys = level.shape.keys();
        if !wanted.is_empty() || keys.is_empty() && (above.is_empty() || level.shape.is_absent()) {
            let known = level.default.and_then(Value::as_object).into_iter();
            keys.extend(known.flat_map(Map::keys).map(String::as_str));
        }
        let endless =
            above.len() >= MAX_DEPTH || above.iter().any(|outer| level.shape.repeats(&outer.shape));
        let other_type = level
            .default
            .is_some_and(|value| !value.is_object() && !value.is_null());
        if wanted.is_empty() && !above.is_empty() && (keys.is_empty() || endless || other_type) {
            if fields.len() >= MAX_FIELDS {
                return Err(format!(
                    "the chart has more than {MAX_FIELDS} settings; list those that the form shows"
                ));
            }
            fields.push(self.field(above, level));
            return Ok(());
        }
        let children = keys.into_iter().filter_map(|key| {
            let rest = match wanted.is_empty() || wanted == key {
                true => "",
                false => wanted.strip_prefix(key)?.strip_prefix('.')?,
            };
            let default = level.default.and_then(|value| value.get(key));
            let child = Level {
                key,
                shape: level.shape.property(key),
                default,
                expected: default.is_some_and(|value| !value.is_null())
                    || level.expected && level.shape.requires(key),
            };
            Some((child, rest))
        });
        let children = Vec::from_iter(children);
        for (child, rest) in children {
            trail.push(child);
            self.collect(trail, rest, fields)?;
            trail.pop();
        }
        Ok(())
    }

    fn field(&self, above: &[Level<'_>], level: &Level<'_>) -> Field {
        let shape = &level.shape;
        let parents = above.iter().skip(1);
        let title = |level: &Level<'_>| {
            level
                .shape
                .text("title")
                .filter(|title| *title != level.key)
                .map_or_else(|| field::words(level.key), str::to_owned)
        };
        let offered = level.default.is_none() && above.iter().all(|outer| outer.expected);
        let suggested = shape.first("default").filter(|_| offered);
        let kind = Kind::of(shape, level.default.or(suggested));
        let secret = shape.is_secret(
            above
                .last()
                .filter(|_| level.key == "value")
                .unwrap_or(level)
                .key,
            matches!(kind, Kind::Text | Kind::Paragraph | Kind::TextOrNumber),
        );
        Field {
            path: parents
                .clone()
                .chain([level])
                .map(|level| level.key.to_owned())
                .collect(),
            group: Vec::from_iter(parents.clone().map(title)).join(" / "),
            title: title(level),
            description: shape.text("description").unwrap_or_default().to_owned(),
            required: level.default.is_none() && level.expected,
            secret: secret
                || parents
                    .clone()
                    .any(|outer| outer.shape.is_secret(outer.key, false)),
            default: level.default.cloned().unwrap_or_default(),
            suggested: suggested.cloned().unwrap_or_default(),
            kind,
        }
    }

    /// Checks what the chart would get: `values` on top of the defaults. No problem quotes a value.
    pub fn validate(&self, values: &Value) -> Vec<Problem> {
        let mut all = self.defaults.clone();
        if !values.is_null() {
            merge(&mut all, values);
        }
        validate::problems(&self.schema, &all)
    }

    /// Like [`merge`], but keeps a null where there is a default, because that makes Helm remove it.
    pub fn patch(&self, settings: &mut Value, patch: &Value) {
        merge_above(&self.defaults, settings, patch);
    }

    /// Replaces the secrets in `values` by nulls, and returns their dotted paths. A list that holds one is replaced whole.
    pub fn withhold(&self, values: &mut Value) -> Vec<String> {
        let mut paths = Vec::new();
        withhold(&self.schema.shape(), "", values, "", &mut paths);
        paths
    }
}

fn withhold(shape: &Shape<'_>, key: &str, value: &mut Value, path: &str, paths: &mut Vec<String>) {
    let mut inner = Vec::new();
    for item in value.as_array_mut().into_iter().flatten() {
        withhold(&shape.items(), key, item, path, &mut inner);
    }
    let is_empty = value.is_null() || value.as_str() == Some("");
    if !inner.is_empty()
        || !is_empty && shape.is_secret(key, value.is_string() || value.is_number())
    {
        *value = Value::Null;
        paths.push(path.to_owned());
    }
    // The name of a `value` is beside it, as for an environment variable, or above it.
    let beside = value["name"]
        .as_str()
        .filter(|_| !shape.is_secret(key, true));
    let name = beside.unwrap_or(key).to_owned();
    for (key, value) in value.as_object_mut().into_iter().flatten() {
        let name = if key == "value" { &name } else { key };
        withhold(
            &shape.property(key),
            name,
            value,
            &validate::beneath(path, key),
            paths,
        );
    }
}

/// Merges mappings key by key, and replaces anything else. A null removes its key, and with it a mapping that it leaves empty.
pub fn merge(under: &mut Value, over: &Value) {
    merge_above(&Value::Null, under, over);
}

fn merge_above(defaults: &Value, under: &mut Value, over: &Value) {
    let Some(changes) = over.as_object() else {
        *under = over.clone();
        return;
    };
    let mut entries = under
        .as_object_mut()
        .map(std::mem::take)
        .unwrap_or_default();
    for (key, change) in changes {
        let mut value = entries.remove(key).unwrap_or_default();
        merge_above(&defaults[key], &mut value, change);
        let emptied = value.as_object().is_some_and(Map::is_empty) && value != *change;
        if !(emptied || value.is_null() && defaults[key].is_null()) {
            entries.insert(key.clone(), value);
        }
    }
    *under = Value::Object(entries);
}
