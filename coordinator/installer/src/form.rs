//! The settings of a chart: turns its `values.schema.json` and its default values into fields, and checks answers (pure).
//!
//! Nothing is fetched. A `$ref` that leads out of the file accepts any value.

mod described;
mod field;
mod schema;
#[cfg(test)]
mod tests;
mod validate;

use crate::path::{Step, ValuePath};
use described::Described;
pub use field::{Field, Kind, mark_saved};
use quorate_proto::v1::{ApplicationForm, FormField};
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
    described: Described,
    /// The defaults have a null in place of each secret, and of each list that holds one.
    lacks_secrets: bool,
}

/// A value on the way from the root to a field.
struct Level<'a> {
    /// An entry of a list has the key of the list.
    key: &'a str,
    index: Option<usize>,
    shape: Shape<'a>,
    default: Option<&'a Value>,
    /// It has a default, or the schema requires it.
    expected: bool,
}

impl Level<'_> {
    fn step(&self) -> Step {
        let key = || Step::Key(self.key.to_owned());
        self.index.map_or_else(key, Step::Index)
    }

    fn title(&self) -> String {
        let own = self.shape.text("title").filter(|title| *title != self.key);
        match (self.index, own) {
            (Some(index), _) => (index + 1).to_string(),
            (None, Some(title)) => title.to_owned(),
            (None, None) => field::words(self.key),
        }
    }
}

impl Form {
    /// `schema` is empty for a chart that has none. Its fields then follow from the defaults.
    pub fn new(schema: &str, defaults: &Value) -> Result<Self, String> {
        Ok(Form {
            schema: Schema::parse(schema)?,
            defaults: Value::Object(defaults.as_object().cloned().unwrap_or_default()),
            described: Described::default(),
            lacks_secrets: false,
        })
    }

    /// Adds what `installer.yaml` says about the fields.
    pub fn described(self, fields: &[FormField]) -> Self {
        Form {
            described: Described::new(fields),
            ..self
        }
    }

    /// The fields that a customer is asked for. They exclude what quorate sets, and a list in which it sets something.
    pub fn offered(shown: &ApplicationForm) -> Result<Vec<Field>, String> {
        let defaults = serde_json::from_str(&shown.defaults).unwrap_or_default();
        let form = Form {
            lacks_secrets: true,
            ..Form::new(&shown.schema, &defaults)?
        };
        let mut fields = form.described(&shown.described).fields(&shown.fields)?;
        for path in &shown.reserved_paths {
            let path: ValuePath = path.parse()?;
            let in_list = path.list().is_some();
            let is_reserved = |field: &Field| {
                field.path.is_within(&path) || in_list && path.is_within(&field.path)
            };
            fields.retain(|field| !is_reserved(field));
        }
        Ok(fields)
    }

    /// The fields at and beneath the paths in `shown`, or all if there are none, in the vendor's order.
    pub fn fields(&self, shown: &[String]) -> Result<Vec<Field>, String> {
        let mut fields = Vec::new();
        let mut trail = vec![Level {
            key: "",
            index: None,
            shape: self.schema.shape(),
            default: Some(&self.defaults),
            expected: true,
        }];
        if shown.is_empty() {
            self.collect(&mut trail, "", &mut fields)?;
        }
        for path in shown {
            let before = fields.len();
            let parsed = path.parse::<ValuePath>().ok();
            let dotted = parsed.as_ref().map_or(path.clone(), ValuePath::dotted);
            self.collect(&mut trail, &dotted, &mut fields)?;
            if fields.len() == before {
                fields.extend(parsed.and_then(|path| self.without_default(path)));
            }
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
        for field in &mut fields {
            self.described.apply(field);
        }
        Ok(fields)
    }

    /// A text field for a value that the defaults lack. Either the vendor describes it, or it is in a list that holds a secret.
    fn without_default(&self, path: ValuePath) -> Option<Field> {
        let is_known = match path.list() {
            Some(list) => self.lacks_secrets && list.get(&self.defaults).is_null(),
            None => self.described.has(&path),
        };
        let name = path.steps().last()?.name();
        let secret = path.list().is_some() || self.schema.shape().is_secret(&name, true);
        let mut titles = Vec::from_iter(path.steps().iter().map(|it| field::words(&it.name())));
        let title = titles.pop()?;
        is_known.then(|| Field {
            group: titles.join(" / "),
            title,
            description: String::new(),
            kind: Kind::Text,
            required: false,
            secret,
            generated: false,
            default: Value::Null,
            suggested: Value::Null,
            path,
        })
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
                index: None,
                shape: level.shape.property(key),
                default,
                expected: default.is_some_and(|value| !value.is_null())
                    || level.expected && level.shape.requires(key),
            };
            Some((child, rest))
        });
        let mut children = Vec::from_iter(children);
        let (first, rest) = wanted.split_once('.').unwrap_or((wanted, ""));
        if let Ok(index) = first.parse::<usize>()
            && let Some(entry) = level.default.and_then(|list| list.get(index))
        {
            let child = Level {
                key: level.key,
                index: Some(index),
                shape: level.shape.items(),
                default: Some(entry),
                expected: true,
            };
            children.push((child, rest));
        }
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
            path: parents.clone().chain([level]).map(Level::step).collect(),
            group: Vec::from_iter(parents.clone().map(Level::title)).join(" / "),
            title: level.title(),
            description: shape.text("description").unwrap_or_default().to_owned(),
            required: level.default.is_none() && level.expected,
            secret: secret
                || parents
                    .clone()
                    .any(|outer| outer.shape.is_secret(outer.key, false)),
            generated: false,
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
        let mut problems = validate::problems(&self.schema, &all);
        for lacking in self.described.lacking(values) {
            problems.retain(|problem| problem.path != lacking.path);
            problems.push(lacking);
        }
        problems
    }

    /// Like [`merge`], but keeps a null where there is a default, because that makes Helm remove it.
    pub fn patch(&self, settings: &mut Value, patch: &Value) {
        merge_above(&self.defaults, settings, patch);
    }

    /// Replaces the secrets in `values` by nulls, and returns their dotted paths. A list that holds one is replaced whole.
    pub fn withhold(&self, values: &mut Value) -> Vec<String> {
        let mut paths = Vec::new();
        withhold(&self.schema.shape(), "", values, "", &mut paths);
        self.described.withhold(values, &mut paths);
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
/// A mapping whose keys are indexes changes those entries of a list.
pub fn merge(under: &mut Value, over: &Value) {
    merge_above(&Value::Null, under, over);
}

fn merge_above(defaults: &Value, under: &mut Value, over: &Value) {
    let Some(changes) = over.as_object() else {
        *under = over.clone();
        return;
    };
    if let Some(list) = with_entries(defaults, under, changes) {
        *under = Value::Array(list);
        return;
    }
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

/// The list after the `changes` of its entries. `None` unless there is a list, and each key is one of its indexes.
fn with_entries(
    defaults: &Value,
    under: &Value,
    changes: &Map<String, Value>,
) -> Option<Vec<Value>> {
    let list = under.as_array().or(defaults.as_array());
    let mut list = list.filter(|_| !changes.is_empty())?.clone();
    for (key, change) in changes {
        let index: usize = key.parse().ok()?;
        while list.len() <= index {
            list.push(defaults.get(list.len())?.clone());
        }
        merge(&mut list[index], change);
    }
    Some(list)
}
