//! Copies what a chart's schemas refer to into them, because Helm would download it at each installation.
//!
//! A schema is edited as text, since the order of its keys is that of the form.

use super::repack;
use crate::download::cache::Cache;
use quorate_proto::v1::Chart;
use quorate_text::one_line;
use regex::{Captures, Regex};
use reqwest::Url;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::sync::LazyLock;

/// All of Kubernetes' types are fewer than a thousand.
const MAX_REFERENCES: usize = 5000;
static KEYWORD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#""\$(ref|id)"\s*:\s*("(?:[^"\\]|\\.)*")"#).expect("a valid pattern")
});

pub async fn inline(cache: &Cache<'_>, chart: &mut Chart, offline: bool) -> io::Result<()> {
    let mut schemas = BTreeMap::<String, String>::new();
    let mut documents = BTreeMap::<String, Value>::new();
    replace(chart, &mut |schema| {
        schemas
            .entry(schema.to_owned())
            .or_insert(schema.to_owned())
            .clone()
    })?;
    let mut fetch = async |url: &Url| {
        let (address, pointer) = url.as_str().split_once('#').unwrap_or((url.as_str(), ""));
        if !offline && !documents.contains_key(address) {
            let text = cache.document(address).await.unwrap_or_default();
            documents.insert(
                address.to_owned(),
                serde_json::from_slice(&text).unwrap_or_default(),
            );
        }
        let pointer = percent_encoding::percent_decode_str(pointer).decode_utf8_lossy();
        let found = documents
            .get(address)
            .and_then(|document| document.pointer(&pointer));
        found
            .filter(|part| !part.is_null())
            .cloned()
            .unwrap_or_else(|| {
                cache.streams.alert(&one_line(&format!(
                    "warning: the schema {url} is not available, so any value passes for it"
                )));
                json!({})
            })
    };
    for schema in schemas.values_mut() {
        *schema = inlined(schema, &mut fetch).await?;
    }
    replace(chart, &mut |schema| {
        schemas.get(schema).cloned().unwrap_or_default()
    })
}

async fn inlined(schema: &str, fetch: &mut impl AsyncFnMut(&Url) -> Value) -> io::Result<String> {
    let root: Value = serde_json::from_str(schema).unwrap_or_default();
    let base = root["$id"].as_str().and_then(|id| Url::parse(id).ok());
    let locate = |text: &str| Url::options().base_url(base.as_ref()).parse(text).ok();
    let document = |text: &str| locate(text.split('#').next()?);
    let ids = KEYWORD
        .captures_iter(schema)
        .filter(|found| &found[1] == "id");
    let embedded = Vec::from_iter(ids.filter_map(|found| document(&unquoted(&found))));
    let mut targets = Vec::new();
    let mut parts = Vec::new();
    let text = redirect(schema, &mut targets, |text| {
        locate(text).filter(|_| document(text).is_some_and(|url| !embedded.contains(&url)))
    });
    while let Some(url) = targets.get(parts.len()).cloned() {
        if parts.len() == MAX_REFERENCES {
            return Err(io::Error::other(
                "its schema has too many remote references",
            ));
        }
        let mut part = fetch(&url).await;
        if let Value::Object(part) = &mut part {
            part.retain(|key, _| {
                !["$id", "id", "$schema", "$defs", "definitions"].contains(&key.as_str())
            });
        }
        let part = redirect(&part.to_string(), &mut targets, |text| url.join(text).ok());
        parts.push(format!("\"s{}\": {part}", parts.len()));
    }
    Ok(match parts.is_empty() {
        true => text,
        false => text.replacen(
            '{',
            &format!("{{\"x-inlined\": {{{}}},", parts.join(",")),
            1,
        ),
    })
}

fn unquoted(found: &Captures<'_>) -> String {
    serde_json::from_str(&found[2]).unwrap_or_default()
}

/// Points each reference that `remote` resolves at its position among the targets.
fn redirect(text: &str, targets: &mut Vec<Url>, remote: impl Fn(&str) -> Option<Url>) -> String {
    let local = |found: &Captures<'_>| {
        let Some(url) = remote(&unquoted(found)).filter(|_| &found[1] == "ref") else {
            return found[0].to_owned();
        };
        let at = targets
            .iter()
            .position(|known| *known == url)
            .unwrap_or(targets.len());
        targets.extend((at == targets.len()).then_some(url));
        format!("\"$ref\": \"#/x-inlined/s{at}\"")
    };
    KEYWORD.replace_all(text, local).into_owned()
}

/// Replaces the schemas of the chart and its subcharts.
pub fn replace(chart: &mut Chart, change: &mut dyn FnMut(&str) -> String) -> io::Result<()> {
    repack::chart(chart, |path| path.ends_with("/values.schema.json"), change)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn remote_references_become_local_ones_even_in_a_cycle() {
        let schema =
            r##"{"$id": "https://a.example/own", "z": {"$ref": "tree"}, "a": {"$ref": "#/z"}}"##;
        let mut fetch =
            async |url: &Url| json!({"$id": "x", "items": {"$ref": "tree"}, "title": url.path()});
        let expected = concat!(
            r##"{"x-inlined": {"s0": {"items":{"$ref": "#/x-inlined/s0"},"title":"/tree"}},"##,
            r##""$id": "https://a.example/own", "z": {"$ref": "#/x-inlined/s0"}, "a": {"$ref": "#/z"}}"##
        );
        assert_eq!(inlined(schema, &mut fetch).await.unwrap(), expected);
    }
}
