//! The secrets that come with an order. They need no recognizable name or form.

use super::redact::names_secret;
use quorate_proto::mask::{DISTINCT_BYTES, Secrets};
use quorate_proto::v1::{JoinMaterial, Manifest};
use serde_json::Value;

/// The keys under which charts name their images. A failed pull cannot be explained without them.
const IMAGE_KEYS: [&str; 4] = ["image", "registry", "repository", "tag"];

pub fn known_secrets(material: Option<&JoinMaterial>) -> Secrets {
    let parts = material.and_then(|material| material.withheld.as_ref());
    let mut secrets = parts.map_or_else(Secrets::default, |parts| of_addons(&parts.manifests));
    secrets.declare_all(parts.and_then(|parts| parts.apt_login.rsplit(':').next()));
    if let Some(access) = material.and_then(|material| material.access.as_ref()) {
        secrets.declare_all(access.registries.values().map(|login| &login.password));
    }
    secrets
}

/// Any of a chart's values may be secret, and one under a key such as `password` is.
fn of_addons(addons: &[Manifest]) -> Secrets {
    let mut secrets = Secrets::of_addons(addons);
    let charts = || addons.iter().flat_map(|addon| &addon.chart);
    // A release's name and namespace are shown anyway, and advice needs them.
    let is_shown = |value: &str| {
        addons.iter().any(|addon| addon.name == value)
            || charts().any(|chart| chart.namespace == value)
    };
    for text in charts().flat_map(|chart| &chart.values) {
        let document: Value = quorate_proto::yaml::from_str(text).unwrap_or_default();
        for (key, value) in lines("", &document) {
            // Most short values are no secrets.
            if value.len() < DISTINCT_BYTES || is_shown(value) {
                continue;
            }
            match names_secret(key) && !key.starts_with("existing") {
                true => secrets.declare(value),
                false => secrets.suspect(value),
            }
        }
    }
    secrets
}

/// The lines of all strings but the names of images, each with its key.
fn lines<'a>(key: &'a str, value: &'a Value) -> Vec<(&'a str, &'a str)> {
    match value {
        Value::String(text) => text.lines().map(|line| (key, line.trim())).collect(),
        Value::Array(items) => items.iter().flat_map(|item| lines(key, item)).collect(),
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, value)| !(IMAGE_KEYS.contains(&key.as_str()) && value.is_string()))
            .flat_map(|(key, value)| lines(key, value))
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}
