//! A release with the customer's settings and licence, and the add-ons and attachments that it becomes (pure).

mod outbound;
mod passwords;
mod reserved;
#[cfg(test)]
mod tests;

pub use passwords::{Password, Passwords, new_password};
pub use reserved::{Reserved, Source};

use crate::form::{self, Form};
use crate::inputs::{self, Inputs};
use crate::licence::{self, Licence};
use crate::outbound::Outbound;
use data_encoding::BASE64;
use quorate_proto::v1::{
    ApplicationChart, ApplicationForm, ApplicationRelease, ArtifactRef, Code, Problem,
    SettingProblem,
};
use quorate_spec::addons::secrets_path;
use quorate_spec::file::Addon;
use quorate_spec::{APPLICATION, INSTALLER, charts};
use quorate_text::input;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub type Attachments = BTreeMap<String, String>;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deployment {
    pub release: ApplicationRelease,
    /// By chart.
    pub settings: BTreeMap<String, Settings>,
    /// The text of its file.
    pub licence: Option<String>,
    pub is_highly_available: bool,
    /// The last version that has brought another image under a tag of the one before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub images_replaced_in: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https: Option<Site>,
    #[serde(skip_serializing_if = "quorate_proto::is_default")]
    pub ingress: IngressChoices,
    #[serde(skip_serializing_if = "quorate_proto::is_default")]
    pub outbound: Outbound,
}

/// The customer's settings of Traefik. Each is `None` if the customer has not chosen.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct IngressChoices {
    pub trusted_proxies: Option<Vec<String>>,
    pub access_log: Option<bool>,
}

/// The customer's host name.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Site {
    pub hostname: String,
    /// `None`: quorate issues it.
    pub certificate: Option<quorate_certificate::Certificate>,
    /// Whether its visitors are sent from port 80 to HTTPS. `None` if the customer has not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    pub values: Value,
    /// The dotted paths that were secret when they were set. They stay so under a later schema.
    pub secrets: BTreeSet<String>,
    /// The dotted paths of the passwords that quorate has generated, and that nobody has replaced.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub generated: BTreeSet<String>,
}

impl Deployment {
    /// Undoes [`Self::attach`].
    pub fn attached(attachments: &Attachments) -> Option<Self> {
        let mut deployment: Self = serde_json::from_str(attachments.get(APPLICATION)?).ok()?;
        for (path, content) in &mut deployment.release.attachments {
            content.clone_from(attachments.get(path)?);
        }
        for chart in &mut deployment.release.charts {
            let archive = attachments.get(&path(&chart.name, "chart.tgz"))?;
            chart.chart.as_mut()?.archive.clone_from(archive);
        }
        Some(deployment)
    }

    /// Replaces the installer's attachments, and returns the charts as add-ons. No value is in their text, so no export shows one.
    pub fn attach(&self, attachments: &mut Attachments) -> Result<Vec<Addon>, Problem> {
        attachments.retain(|path, _| !path.starts_with(INSTALLER));
        let mut rest = self.clone();
        let mut addons = Vec::new();
        for (path, content) in &mut rest.release.attachments {
            attachments.insert(path.clone(), std::mem::take(content));
        }
        let objects = self.objects();
        let mut namespaces = BTreeSet::new();
        for chart in &mut rest.release.charts {
            let named = Vec::from_iter(objects.iter().filter(|object| object.is_named_by(chart)));
            if !named.is_empty() && namespaces.insert(outbound::namespace(chart).to_owned()) {
                addons.push(self.attach_objects(outbound::namespace(chart), &objects, attachments));
            }
            attachments.insert(
                secrets_path(&path(&chart.name, "chart.tgz")),
                self.secrets_given_to(chart).join("\n"),
            );
            let mut documents = self.vendor_values(chart);
            let mut values = yaml(&self.values(chart)?);
            // The comment makes even an unchanged chart a new revision, whose hooks run and whose pods get the new image.
            if let Some(version) = &self.images_replaced_in {
                values += &format!("\n# images of {}\n", json!(version));
            }
            documents.push(values);
            for object in named {
                documents
                    .iter_mut()
                    .for_each(|text| *text = object.named_in(text));
            }
            // With it in their names, an earlier export cannot name only some of the files and so drop the settings.
            let count = documents.len();
            let mut add = |file: &str, content: String| {
                attachments.insert(path(&chart.name, file), content);
                path(&chart.name, file)
            };
            let packed = chart.chart.get_or_insert_default();
            let documents = documents.into_iter().enumerate();
            addons.push(Addon {
                name: Some(chart.name.clone()),
                chart: Some(add("chart.tgz", std::mem::take(&mut packed.archive))),
                namespace: Some(packed.namespace.clone()),
                values_files: documents
                    .map(|(at, text)| add(&format!("values-{}-of-{count}.yaml", at + 1), text))
                    .collect(),
                pod_security: serde_json::from_value(json!(chart.pod_security)).ok(),
                keep_data: Some(true),
                timeout: (packed.timeout_seconds > 0)
                    .then(|| format!("{}s", packed.timeout_seconds)),
                ..Addon::default()
            });
        }
        attachments.insert(APPLICATION.to_owned(), json!(rest).to_string());
        Ok(addons)
    }

    /// What [`Self::images_replaced_in`] becomes in an update to this release.
    pub fn images_replaced_after(&self, update: &ApplicationRelease) -> Option<String> {
        match replaced_archives(&self.release.artifacts, &update.artifacts).is_empty() {
            true => self.images_replaced_in.clone(),
            false => Some(update.version.clone()),
        }
    }

    /// What people call each chart, by release.
    pub fn chart_titles(&self) -> BTreeMap<String, String> {
        let all = self.release.charts.iter();
        charts::titles(all.filter_map(|chart| Some((chart.name.as_str(), chart.chart.as_ref()?))))
    }

    /// This application on the cluster of another release. Kubernetes and its add-ons never go back with the charts.
    pub fn on(mut self, cluster: &ApplicationRelease) -> Self {
        self.release.cluster_file.clone_from(&cluster.cluster_file);
        let own = &mut self.release.attachments;
        own.retain(|path, _| inputs::belongs_to_charts(path));
        let of_cluster = cluster.attachments.clone().into_iter();
        own.extend(of_cluster.filter(|(path, _)| !inputs::belongs_to_charts(path)));
        self
    }

    /// The release as it is before the customer has answered anything.
    pub fn unanswered(&self) -> Self {
        Deployment {
            release: self.release.clone(),
            ..Deployment::default()
        }
    }

    pub fn licence(&self) -> Result<Option<Licence>, Problem> {
        let verify =
            |text: &String| licence::verify(text, &self.release.vendor_key, &self.release.name);
        self.licence.as_ref().map(verify).transpose()
    }

    pub fn chart(&self, name: &str) -> Option<&ApplicationChart> {
        self.release.charts.iter().find(|chart| chart.name == name)
    }

    pub fn settings_of(&self, chart: &str) -> Value {
        self.settings
            .get(chart)
            .map_or(json!({}), |settings| settings.values.clone())
    }

    pub fn patched(&self, chart: &ApplicationChart, patch: &Value) -> Result<Self, Problem> {
        let mut patched = self.clone();
        let mut values = self.settings_of(&chart.name);
        self.form(chart)?.0.patch(&mut values, patch);
        if values != self.settings_of(&chart.name) {
            let all = leaves(&values, "");
            let stored = patched.settings.entry(chart.name.clone()).or_default();
            stored.secrets.retain(|path| {
                !all.get(path)
                    .is_some_and(|value| value.is_null() || value == "")
            });
            let before = leaves(&stored.values, "");
            let is_unchanged = |path: &String| all.get(path) == before.get(path);
            stored.generated.retain(is_unchanged);
            stored.values = values;
            let secrets = BTreeSet::from_iter(patched.form(chart)?.1.secrets);
            patched
                .settings
                .entry(chart.name.clone())
                .or_default()
                .secrets = secrets;
        }
        Ok(patched)
    }

    fn vendor_values(&self, chart: &ApplicationChart) -> Vec<String> {
        let more =
            Some(&chart.ha_values).filter(|text| self.is_highly_available && !text.is_empty());
        chart
            .chart
            .iter()
            .flat_map(|packed| &packed.values)
            .chain(more)
            .cloned()
            .collect()
    }

    /// The chart's own values with the vendor's. They include those of its subcharts, as when Helm validates them.
    pub fn defaults(&self, chart: &ApplicationChart) -> Value {
        let mut packed = chart.chart.clone().unwrap_or_default();
        packed.values = self.vendor_values(chart);
        let mut all = charts::values(&packed);
        let own = all
            .pop()
            .and_then(|(_, own)| own.as_object().cloned())
            .unwrap_or_default();
        let subcharts = all
            .into_iter()
            .filter_map(|(key, values)| Some((key?, values)));
        Value::Object(own.into_iter().chain(subcharts).collect())
    }

    /// The chart's form, and what may be shown of it.
    pub fn form(&self, chart: &ApplicationChart) -> Result<(Form, ApplicationForm), Problem> {
        let archive = chart.chart.as_ref().map_or("", |packed| &packed.archive);
        let archive = BASE64.decode(archive.as_bytes()).unwrap_or_default();
        let schema =
            charts::file(&archive[..], |path| path == "values.schema.json").unwrap_or_default();
        let schema = input::decode_lossy(&schema);
        let mut defaults = self.defaults(chart);
        let inputs = Inputs::of(&self.release, chart);
        let form = Form::new(&schema, &defaults).map_err(|cause| {
            Problem::new(Code::RefusedApplication, "the chart's schema is invalid")
                .next("ask the vendor for a corrected file")
                .at(&chart.name)
                .because(cause)
        })?;
        let form = form.described(&inputs.described);
        let mut settings = self.settings_of(&chart.name);
        let mut secrets = form.withhold(&mut settings);
        let earlier = self
            .settings
            .get(&chart.name)
            .into_iter()
            .flat_map(|stored| &stored.secrets);
        for path in earlier {
            if !secrets.contains(path) && remove(&mut settings, path) {
                secrets.push(path.clone());
            }
        }
        form.withhold(&mut defaults);
        let reserved = self.reserved(chart).into_iter();
        let stored = self.settings.get(&chart.name).into_iter();
        let shown = ApplicationForm {
            chart: chart.name.clone(),
            schema,
            defaults: defaults.to_string(),
            fields: chart.fields.clone(),
            settings: settings.to_string(),
            secrets,
            licence_path: String::from_iter(inputs.licence.first().map(ToString::to_string)),
            reserved_paths: reserved.map(|it| it.path.to_string()).collect(),
            described: inputs.described,
            generated: stored.flat_map(|it| it.generated.clone()).collect(),
        };
        Ok((form, shown))
    }

    pub fn problems(&self, chart: &ApplicationChart) -> Result<Vec<SettingProblem>, Problem> {
        let problems = self
            .form(chart)?
            .0
            .validate(&self.values(chart)?)
            .into_iter();
        let reserved = self.reserved(chart);
        let explained = |problem: form::Problem| {
            let covering = reserved.iter().find(|it| it.covers(&problem.path));
            let origin = covering.map(|it| format!(", and comes from {}", it.origin()));
            SettingProblem {
                chart: chart.name.clone(),
                path: problem.path,
                message: problem.message + &origin.unwrap_or_default(),
            }
        };
        Ok(problems.map(explained).collect())
    }

    /// The texts in the secret settings.
    pub fn secrets(&self) -> Vec<String> {
        self.settings
            .keys()
            .flat_map(|chart| self.secrets_of(chart))
            .chain(self.outbound.secrets())
            .collect()
    }

    /// The chart's own secrets, the proxy's password, and those that it gets as copies from other charts.
    fn secrets_given_to(&self, chart: &ApplicationChart) -> Vec<String> {
        let mut secrets = self.secrets_of(&chart.name);
        secrets.extend(self.outbound.secrets());
        for Reserved { source, value, .. } in self.reserved(chart) {
            if let (Source::Setting { chart: owner, .. }, Some(value)) = (source, value)
                && owner != chart.name
            {
                let copied = Vec::from_iter(leaves(&value, "").values().map(text));
                let of_owner = self.secrets_of(&owner).into_iter();
                secrets.extend(of_owner.filter(|secret| copied.contains(secret)));
            }
        }
        secrets
    }

    fn secrets_of(&self, name: &str) -> Vec<String> {
        let stored = self.settings.get(name).into_iter();
        let mut paths = Vec::from_iter(stored.flat_map(|it| it.secrets.clone()));
        if let Some(Ok((_, shown))) = self.chart(name).map(|chart| self.form(chart)) {
            paths.extend(shown.secrets);
        }
        self.texts_at(name, &paths)
    }

    /// The texts and numbers in a chart's settings at and beneath these dotted paths.
    pub fn texts_at(&self, chart: &str, paths: &[String]) -> Vec<String> {
        let mut all = leaves(&self.settings_of(chart), "");
        all.retain(|path, value| {
            (value.is_string() || value.is_number())
                && paths.iter().any(|outer| is_within(path, outer))
        });
        all.values().map(text).collect()
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or(value.to_string(), str::to_owned)
}

/// Whether the dotted path is `outer`, or beneath it.
pub fn is_within(path: &str, outer: &str) -> bool {
    path.strip_prefix(outer)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// The `old` archives that have a tag for which the `new` ones bring another archive.
pub fn replaced_archives<'a>(old: &'a [ArtifactRef], new: &[ArtifactRef]) -> Vec<&'a ArtifactRef> {
    let is_added = |archive: &&ArtifactRef| old.iter().all(|known| known.digest != archive.digest);
    let tags = BTreeSet::from_iter(
        new.iter()
            .filter(is_added)
            .flat_map(|archive| &archive.images),
    );
    let is_replaced = |archive: &&ArtifactRef| archive.images.iter().any(|tag| tags.contains(tag));
    old.iter().filter(is_replaced).collect()
}

fn path(chart: &str, file: &str) -> String {
    format!("{APPLICATION}/{chart}/{file}")
}

/// JSON, without the characters that YAML refuses or takes for the end of a line.
fn yaml(values: &Value) -> String {
    let escape = |letter: char| match letter {
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(letter))
        }
        _ => letter.to_string(),
    };
    values.to_string().chars().map(escape).collect()
}

/// Returns whether there was a value at the dotted path. A key may have dots too, and a list goes as a whole.
pub fn remove(values: &mut Value, path: &str) -> bool {
    let mut found = false;
    if let Some(map) = values.as_object_mut() {
        map.retain(|key, inner| {
            let rest = path.strip_prefix(&format!("{key}."));
            let goes = key == path || (rest.is_some() && inner.is_array());
            found |= goes || rest.is_some_and(|rest| remove(inner, rest));
            !goes
        });
    }
    found
}

/// The scalars, by dotted path.
pub fn leaves(value: &Value, path: &str) -> BTreeMap<String, Value> {
    let below =
        |key: &str, inner: &Value| leaves(inner, format!("{path}.{key}").trim_start_matches('.'));
    match value {
        Value::Object(map) => map
            .iter()
            .flat_map(|(key, inner)| below(key, inner))
            .collect(),
        Value::Array(list) => list
            .iter()
            .enumerate()
            .flat_map(|(at, inner)| below(&at.to_string(), inner))
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            [(path.to_owned(), value.clone())].into()
        }
    }
}
