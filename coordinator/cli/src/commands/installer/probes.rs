//! Renders a chart with marked values, to find the paths that change nothing and the default passwords that it installs.

use super::checks::Finding;
use super::samples::Sample;
use crate::download::cache::Cache;
use crate::download::render::{self, Rendered};
use data_encoding::BASE64;
use quorate_installer::deployment::{Deployment, Source};
use quorate_installer::path::{Step, ValuePath};
use quorate_proto::v1::{ApplicationChart, Manifest};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

/// Other secret names, such as `tlsSecret`, often only name an object.
const PASSWORD_NAMES: [&str; 3] = ["password", "passwd", "passphrase"];

pub struct Probes<'a> {
    pub cache: &'a Cache<'a>,
    pub helm: &'a Path,
    pub kubernetes: &'a str,
    pub deployment: &'a Deployment,
    pub chart: &'a ApplicationChart,
    pub sample: Sample,
    /// All add-ons and charts with their samples.
    pub rendered: &'a [Rendered],
}

impl Probes<'_> {
    /// The first path that quorate sets in vain, with the field of `installer.yaml` that names it.
    pub async fn idle_path(&self) -> Option<(&'static str, ValuePath)> {
        let mut all = Vec::new();
        for reserved in self.deployment.reserved(self.chart) {
            let field = match reserved.source {
                Source::Hostname => "hostnamePath",
                Source::Licence => "licencePath",
                Source::Ca => "caPath",
                Source::Proxy => "proxyPath",
                Source::NoProxy => "noProxyPath",
                Source::Setting { .. } => "copyTo",
            };
            all.push((field, reserved.path));
        }
        let defaults = self.deployment.defaults(self.chart);
        for (chart, path, said) in self.deployment.described() {
            // Only the rendering can show that a path without a default is misspelled.
            let is_doubtful = said.generate || path.get(&defaults).is_null();
            if chart.name == self.chart.name && is_doubtful {
                all.push(("form", path));
            }
        }
        for (field, path) in all {
            if !self.has_effect(&path).await {
                return Some((field, path));
            }
        }
        None
    }

    /// A template that fails on the changed value reads it.
    async fn has_effect(&self, path: &ValuePath) -> bool {
        let Some(marked) = self.text(&[(path, json!(mark(0)))]).await else {
            return true;
        };
        if marked.contains(&mark(0)) {
            return true;
        }
        let (Some(removed), Some(again)) = (
            self.text(&[(path, Value::Null)]).await,
            self.text(&[]).await,
        ) else {
            return true;
        };
        let own = self.rendered.iter();
        let usual = text(own.filter(|it| it.addon.name == self.chart.name));
        differs([&usual, &again], &marked) || differs([&usual, &again], &removed)
    }

    /// The passwords that every customer would have, because nothing replaces their defaults.
    pub async fn default_passwords(&self) -> Vec<Finding> {
        let reserved = self.deployment.reserved(self.chart).into_iter();
        let described = self.deployment.described();
        let is_replaced = |chart: &str, path: &ValuePath| {
            let mut all = described.iter();
            all.any(|(owner, own, said)| {
                owner.name == chart && own == path && (said.required || said.generate)
            })
        };
        let replaced = reserved.filter(|it| match &it.source {
            Source::Setting { chart, path } => is_replaced(chart, path),
            Source::Hostname | Source::Licence => true,
            Source::Ca | Source::Proxy | Source::NoProxy => false,
        });
        let replaced = Vec::from_iter(replaced.map(|it| it.path));
        let mut paths = passwords(&self.deployment.defaults(self.chart), &[], "");
        paths.retain(|path| !is_replaced(&self.chart.name, path) && !replaced.contains(path));
        if paths.is_empty() {
            return Vec::new();
        }
        let marks = paths.iter().enumerate();
        let marks = Vec::from_iter(marks.map(|(at, path)| (path, json!(mark(at)))));
        let marked = self.text(&marks).await;
        let titles = self.deployment.chart_titles();
        let title = titles.get(&self.chart.name).unwrap_or(&self.chart.name);
        let finding = |path: &ValuePath| Finding {
            subject: path.to_string(),
            ..Finding::of_whole(
                format!("chart {title}"),
                "every customer gets the same password, which anyone with the chart or the installer can read",
                "add it to the chart's `form` as {path: PATH, generate: true}, or with `required: true`",
            )
        };
        let is_installed = |at: usize| marked.as_ref().is_none_or(|text| text.contains(&mark(at)));
        let installed = paths.iter().enumerate().filter(|(at, _)| is_installed(*at));
        installed.map(|(_, path)| finding(path)).collect()
    }

    /// The chart at each size, or `None` if Helm fails. The CRDs before it decide which APIs it sees.
    async fn text(&self, changes: &[(&ValuePath, Value)]) -> Option<String> {
        let name = &self.chart.name;
        let before = self.rendered.iter();
        let before = before.take_while(|it| it.addon.name != *name);
        let mut addons = Vec::from_iter(before.flat_map(Rendered::manifests));
        addons.retain(|it: &Manifest| it.yaml.contains("CustomResourceDefinition"));
        addons.extend(self.sample.addons(changes));
        let all = render::addons(self.cache, self.helm, &addons, self.kubernetes).await;
        Some(text(all.ok()?.iter().filter(|it| it.addon.name == *name)))
    }
}

/// It is valid as a host name and as a password, and is no part of another mark.
fn mark(number: usize) -> String {
    format!("quorate{number}probe")
}

/// The documents, followed by the decoded data of their Secrets.
fn text<'a>(rendered: impl Iterator<Item = &'a Rendered>) -> String {
    let mut all = Vec::new();
    for document in rendered.flat_map(|it| &it.documents) {
        all.push(document.text.clone());
        let secrets = document.objects.iter().filter(|it| it["kind"] == "Secret");
        let data = secrets.filter_map(|it| it["data"].as_object()).flatten();
        let decoded = data.filter_map(|(_, it)| BASE64.decode(it.as_str()?.as_bytes()).ok());
        all.extend(decoded.map(|bytes| hex_unless_text(&bytes)));
    }
    all.join("\n")
}

/// Random bytes would have a random number of lines.
fn hex_unless_text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| data_encoding::HEXLOWER.encode(bytes), str::to_owned)
}

/// Whether `changed` differs from two `usual` renderings in more than what is random, which differs between those too.
fn differs(usual: [&str; 2], changed: &str) -> bool {
    let [first, second] = usual.map(|text| BTreeSet::from_iter(text.lines()));
    let lines = BTreeSet::from_iter(changed.lines());
    let count = changed.lines().count();
    usual.iter().all(|text| text.lines().count() != count)
        || first
            .intersection(&second)
            .any(|line| !lines.contains(line))
}

/// The paths of the passwords that have a value. `name` is the key of `value`, or what stands for that.
fn passwords(value: &Value, path: &[Step], name: &str) -> Vec<ValuePath> {
    let below =
        |step: Step, inner: &Value, name: &str| passwords(inner, &[path, &[step]].concat(), name);
    match value {
        Value::Object(map) => {
            let beside = value["name"].as_str().filter(|_| !is_password(name));
            let of_value = beside.unwrap_or(name);
            let entry = |(key, inner): (&String, &Value)| {
                let name = if key == "value" {
                    of_value
                } else {
                    key.as_str()
                };
                below(Step::Key(key.clone()), inner, name)
            };
            map.iter().flat_map(entry).collect()
        }
        Value::Array(list) => {
            let entries = list.iter().enumerate();
            entries
                .flat_map(|(at, inner)| below(Step::Index(at), inner, name))
                .collect()
        }
        Value::String(text) if text.is_empty() || text.contains("{{") => Vec::new(),
        Value::String(_) | Value::Number(_) if is_password(name) => {
            vec![path.iter().cloned().collect()]
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    }
}

fn is_password(key: &str) -> bool {
    let name = key.to_lowercase();
    !name.starts_with("existing") && PASSWORD_NAMES.iter().any(|end| name.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_random_is_no_change() {
        let usual = ["a: 1\nkey: x", "a: 1\nkey: y"];
        assert!(!differs(usual, "a: 1\nkey: z"));
        assert!(differs(usual, "a: 2\nkey: z"));
        assert!(differs(usual, "a: 1\nkey: z\nb: 1"));
    }

    #[test]
    fn a_password_with_a_default_is_found_by_its_name() {
        let values = json!({
            "admin": {"password": "public", "existingPassword": "name", "passwordMode": "keep"},
            "db": {"password": "", "usePassword": true, "PASSWD": "{{ .Values.x }}"},
            "env": [{"name": "DB_PASSWORD", "value": "a"}, {"name": "USER", "value": "b"}],
        });
        let found = passwords(&values, &[], "");
        let found = Vec::from_iter(found.iter().map(ValuePath::to_string));
        assert_eq!(found, ["admin.password", "env[0].value"]);
    }

    #[test]
    fn a_mark_is_found_in_a_secrets_data() {
        let data = BASE64.encode(format!("postgres://a:{}@db", mark(1)).as_bytes());
        let yaml = format!("{{kind: Secret, data: {{url: '{data}'}}}}");
        let found = text([Rendered::read(Manifest::default(), &yaml)].iter());
        assert!(found.contains(&mark(1)) && !found.contains(&mark(0)));
    }
}
