//! Reads a JSON Schema, follows its references, and gathers what it says about one value.

use regex::Regex;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// Few charts mark their secrets, so a key that ends in one of these counts as one.
const SECRET_NAMES: [&str; 11] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "apikey",
    "accesskey",
    "secretkey",
    "privatekey",
    "encryptionkey",
    "credentials",
];

static ANYTHING: Value = Value::Bool(true);

pub struct Schema {
    pub root: Value,
    /// `Value` sorts keys. This maps the sorted keys of each `properties` to their order in the file.
    orders: BTreeMap<Vec<String>, Vec<String>>,
}

impl Schema {
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = Some(text.trim_end())
            .filter(|text| !text.is_empty())
            .unwrap_or("{}");
        let root = serde_json::from_str(text)
            .map_err(|error| format!("values.schema.json is not JSON: {error}"))?;
        let mut orders = BTreeMap::new();
        let mut left = vec![(false, text)];
        while let Some((is_properties, text)) = left.pop() {
            let items: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
            let entries: BTreeMap<String, &RawValue> =
                serde_json::from_str(text).unwrap_or_default();
            left.extend(items.into_iter().map(|item| (false, item.get())));
            left.extend(
                entries
                    .iter()
                    .map(|(key, &value)| (key == "properties", value.get())),
            );
            if is_properties {
                let mut keys = Vec::from_iter(entries.keys().cloned());
                keys.sort_by_key(|key| entries[key].get().as_ptr());
                orders.insert(Vec::from_iter(entries.into_keys()), keys);
            }
        }
        Ok(Schema { root, orders })
    }

    /// What the `$ref` of `part` names, if that is in this file.
    pub fn target(&self, part: &Value) -> Option<&Value> {
        let reference = part["$ref"].as_str()?;
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let document = match address {
            "" => &self.root,
            _ => descendants(&self.root).find(|value| value["$id"] == address)?,
        };
        let pointer = percent_encoding::percent_decode_str(fragment).decode_utf8_lossy();
        let anchored = || {
            descendants(document)
                .find(|value| value["$anchor"] == fragment || value["$id"] == reference)
        };
        document.pointer(&pointer).or_else(anchored)
    }

    pub fn shape(&self) -> Shape<'_> {
        Shape::new(self, vec![(&self.root, true)])
    }
}

/// The parts of a schema that describe one value, each with whether it always applies or is only an alternative.
pub struct Shape<'a> {
    schema: &'a Schema,
    parts: Vec<(&'a Value, bool)>,
}

impl<'a> Shape<'a> {
    fn new(schema: &'a Schema, mut parts: Vec<(&'a Value, bool)>) -> Self {
        let mut next = 0;
        while let Some(&(part, certain)) = parts.get(next) {
            let always = schema.target(part).into_iter().chain(list(&part["allOf"]));
            let maybe = ["anyOf", "oneOf", "then", "else"]
                .into_iter()
                .flat_map(|keyword| list(&part[keyword]));
            let dependent = ["dependencies", "dependentSchemas"]
                .into_iter()
                .flat_map(|keyword| entries(&part[keyword]));
            let maybe = maybe.chain(dependent.map(|(_, part)| part));
            for found in always
                .map(|part| (part, certain))
                .chain(maybe.map(|part| (part, false)))
            {
                if !parts.iter().any(|known| std::ptr::eq(known.0, found.0)) {
                    parts.push(found);
                }
            }
            next += 1;
        }
        Shape { schema, parts }
    }

    fn descend(&self, children: impl Fn(&'a Value) -> Vec<&'a Value>) -> Self {
        let found = self.parts.iter().flat_map(|&(part, certain)| {
            children(part)
                .into_iter()
                .map(move |child| (child, certain))
        });
        Shape::new(self.schema, found.collect())
    }

    pub fn property(&self, key: &str) -> Self {
        self.descend(|part| property(part, key))
    }

    pub fn items(&self) -> Self {
        self.descend(|part| {
            ["items", "prefixItems", "additionalItems"]
                .into_iter()
                .flat_map(|keyword| list(&part[keyword]))
                .collect()
        })
    }

    pub fn keys(&self) -> Vec<&'a str> {
        let schema = self.schema;
        let mut keys = Vec::new();
        for properties in self.all("properties") {
            let sorted = Vec::from_iter(entries(properties).map(|(key, _)| key.clone()));
            for key in schema.orders.get(&sorted).into_iter().flatten() {
                if !keys.contains(&key.as_str()) {
                    keys.push(key.as_str());
                }
            }
        }
        keys
    }

    pub fn parts(&self) -> impl Iterator<Item = &'a Value> {
        self.parts.iter().map(|part| part.0)
    }

    pub fn certain(&self) -> impl Iterator<Item = &'a Value> {
        self.parts.iter().filter(|part| part.1).map(|part| part.0)
    }

    pub fn all(&self, keyword: &str) -> impl Iterator<Item = &'a Value> {
        self.parts().filter_map(move |part| part.get(keyword))
    }

    /// An alternative's title or default is not that of the value, unless the value exists only in an alternative.
    pub fn first(&self, keyword: &str) -> Option<&'a Value> {
        self.parts()
            .take(1)
            .chain(self.certain())
            .find_map(|part| part.get(keyword))
    }

    pub fn text(&self, keyword: &str) -> Option<&'a str> {
        self.first(keyword)?
            .as_str()
            .filter(|text| !text.is_empty())
    }

    pub fn is_absent(&self) -> bool {
        self.parts.is_empty()
    }

    pub fn requires(&self, key: &str) -> bool {
        self.certain()
            .flat_map(|part| list(&part["required"]))
            .any(|name| name == key)
    }

    pub fn repeats(&self, outer: &Shape<'_>) -> bool {
        self.all("properties").any(|own| {
            outer
                .all("properties")
                .any(|other| std::ptr::eq(own, other))
        })
    }

    pub fn is_secret(&self, key: &str, is_text: bool) -> bool {
        let name = key.to_lowercase().replace(['-', '_'], "");
        // By convention, `existingSecret` only names a Secret.
        let named =
            !name.starts_with("existing") && SECRET_NAMES.iter().any(|end| name.ends_with(end));
        self.all("writeOnly")
            .any(|mark| mark.as_bool() == Some(true))
            || self.all("format").any(|format| format == "password")
            || is_text && named && self.first("writeOnly").is_none()
    }
}

/// What `part` itself says about the value of `key`.
pub fn property<'a>(part: &'a Value, key: &str) -> Vec<&'a Value> {
    let mut found = Vec::from_iter(part["properties"].get(key));
    for (pattern, child) in entries(&part["patternProperties"]) {
        found.extend(
            matches(pattern, key).map_or(Some(&ANYTHING), |matched| matched.then_some(child)),
        );
    }
    if found.is_empty() {
        found.extend(part.get("additionalProperties"));
    }
    found
}

/// `None` for a pattern that cannot be compiled, such as one that looks ahead.
pub fn matches(pattern: &str, text: &str) -> Option<bool> {
    Some(Regex::new(pattern).ok()?.is_match(text))
}

/// Many keywords take one value or a list of them.
pub fn list(value: &Value) -> &[Value] {
    match value.as_array() {
        Some(items) => items,
        None if value.is_null() => &[],
        None => std::slice::from_ref(value),
    }
}

pub fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

pub fn descendants(root: &Value) -> impl Iterator<Item = &Value> {
    let mut left = vec![root];
    std::iter::from_fn(move || {
        let value = left.pop()?;
        left.extend(
            entries(value)
                .map(|(_, child)| child)
                .chain(value.as_array().into_iter().flatten()),
        );
        Some(value)
    })
}
