//! The ConfigMap with the CAs and the Secret with the proxy's variables, for the charts whose values name them (pure).
//!
//! Each name gets a digest of its content, also in the values. Helm therefore replaces the pods when the content changes, and a
//! rollback finds the earlier objects.

use data_encoding::BASE64;
use quorate_proto::v1::ApplicationChart;
use quorate_spec::{charts, items};
use ring::digest::{SHA256, digest};
use serde_json::{Map, Value, json};

pub const CA: &str = "quorate-ca";
pub const PROXY: &str = "quorate-proxy";
/// The attachment of a release with the public CAs. A release has it if a chart names [`CA`].
pub const PUBLIC_CAS: &str = "installer:/application/public-cas.pem";
/// Debian and Alpine have their bundle under this name.
const CA_KEY: &str = "ca-certificates.crt";
const DIGEST_BYTES: usize = 5;

pub struct Object {
    /// The name that a vendor writes.
    written: &'static str,
    name: String,
    kind: &'static str,
    data: Value,
}

impl Object {
    pub(crate) fn of_cas(public: &str, own: &str) -> Self {
        let bundle = format!("{public}{own}");
        Object::new(CA, "ConfigMap", &bundle, json!({CA_KEY: bundle}))
    }

    /// Without a proxy, the variables are empty. Programs differ in the case that they read.
    pub(crate) fn of_proxy(outbound: &super::Outbound, exceptions: &str) -> Self {
        let url = outbound.proxy_url().unwrap_or_default();
        let variables = [
            ("HTTP_PROXY", &*url),
            ("HTTPS_PROXY", &*url),
            ("NO_PROXY", exceptions),
        ];
        let data = Map::from_iter(variables.into_iter().flat_map(|(name, value)| {
            let names = [name.to_owned(), name.to_lowercase()];
            names.map(|name| (name, json!(BASE64.encode(value.as_bytes()))))
        }));
        let id = outbound
            .proxy
            .as_ref()
            .map_or("", |proxy| proxy.id.as_str());
        Object::new(
            PROXY,
            "Secret",
            &format!("{id} {exceptions}"),
            Value::Object(data),
        )
    }

    fn new(written: &'static str, kind: &'static str, identity: &str, data: Value) -> Self {
        let digest = digest(&SHA256, identity.as_bytes());
        Object {
            written,
            name: format!(
                "{written}-{}",
                hex::encode(&digest.as_ref()[..DIGEST_BYTES])
            ),
            kind,
            data,
        }
    }

    pub fn is_named_by(&self, chart: &ApplicationChart) -> bool {
        is_named_by(self.written, chart)
    }

    /// The values with the object's real name.
    pub fn named_in(&self, values: &str) -> String {
        let mut text = values.to_owned();
        for at in places(values, self.written).into_iter().rev() {
            text.replace_range(at..at + self.written.len(), &self.name);
        }
        text
    }
}

/// Whether the vendor's values of the chart have this name.
pub fn is_named_by(name: &str, chart: &ApplicationChart) -> bool {
    let values = chart.chart.iter().flat_map(|packed| &packed.values);
    values
        .chain([&chart.ha_values])
        .any(|text| !places(text, name).is_empty())
}

/// Where the name stands by itself, and is no part of a path or of a longer name.
fn places(text: &str, name: &str) -> Vec<usize> {
    let continues = |letter: char| letter.is_alphanumeric() || "-_./".contains(letter);
    let starts = text.match_indices(name).map(|(at, _)| at);
    let is_whole = |at: &usize| {
        !text[..*at].ends_with(continues) && !text[at + name.len()..].starts_with(continues)
    };
    starts.filter(is_whole).collect()
}

/// The manifest of the objects. It has their namespace too, unless one of the `other_files` does: applying that twice would drop its labels.
pub fn manifest<'a>(
    namespace: &str,
    objects: &[&Object],
    other_files: impl Iterator<Item = &'a String>,
) -> String {
    let is_it =
        |object: &Value| object["kind"] == "Namespace" && object["metadata"]["name"] == namespace;
    let candidates = other_files.filter(|text| text.contains("Namespace"));
    let mut others = candidates.flat_map(|text| charts::documents(text).unwrap_or_default());
    let is_defined = others.any(|other| is_it(&other) || items(&other["items"]).any(is_it));
    let own = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
    let objects = objects.iter().map(|object| {
        let metadata = json!({"name": object.name, "namespace": namespace});
        json!({"apiVersion": "v1", "kind": object.kind, "metadata": metadata, "immutable": true, "data": object.data})
    });
    let documents = (!is_defined).then_some(own).into_iter().chain(objects);
    String::from_iter(documents.map(|document| format!("---\n{document}\n")))
}
