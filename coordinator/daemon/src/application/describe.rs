//! Says how two deployments differ (pure).

use super::{ingress, licences, outbound};
use quorate_installer::deployment::{Deployment, Site, is_within, leaves};
use quorate_installer::{form, inputs};
use quorate_proto::v1::{ApplicationRelease, SettingChange};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub fn title(release: &ApplicationRelease) -> &str {
    match release.title.is_empty() {
        true => &release.name,
        false => &release.title,
    }
}

/// Describes what changes from `old` to `new`. Settings are named without their values.
pub fn changes(old: Option<&Deployment>, new: &Deployment) -> Vec<String> {
    let name = title(&new.release);
    let version = &new.release.version;
    let Some(old) = old else {
        let installs = format!("Kubernetes and {name} {version} will be installed.");
        return [vec![installs], besides_settings(&new.unanswered(), new)].concat();
    };
    let mut lines = Vec::from_iter((old.release.version != *version).then(|| {
        format!(
            "{name} is updated from {} to {version}.",
            old.release.version
        )
    }));
    for (release, title) in old.chart_titles() {
        if new.chart(&release).is_none() {
            lines.push(format!("The new version lacks the chart {title}. It keeps running, and no other chart gets its data or settings."));
        }
    }
    let titles = new.chart_titles();
    for SettingChange { chart, path, .. } in settings(old, new) {
        let title = titles.get(&chart).unwrap_or(&chart);
        lines.push(format!("The setting {path} of {title} changes."));
    }
    lines.extend(besides_settings(old, new));
    lines
}

/// A chart's values by dotted path.
#[derive(Default)]
struct Leaves {
    /// The customer's.
    settings: BTreeMap<String, Value>,
    /// The settings on top of the defaults, without any secret.
    public: BTreeMap<String, Value>,
    secrets: Vec<String>,
}

impl Leaves {
    fn of(deployment: &Deployment, name: &str) -> Self {
        let settings = leaves(&deployment.settings_of(name), "");
        let form = deployment.chart(name).map(|chart| deployment.form(chart));
        let Some(Ok((_, shown))) = form else {
            // Without its chart, any setting may be secret.
            return Leaves {
                secrets: settings.keys().cloned().collect(),
                settings,
                ..Leaves::default()
            };
        };
        let [mut public, own] = [&shown.defaults, &shown.settings]
            .map(|text| serde_json::from_str::<Value>(text).unwrap_or_default());
        form::merge(&mut public, &own);
        Leaves {
            settings,
            public: leaves(&public, ""),
            secrets: shown.secrets,
        }
    }

    fn json(&self, path: &str) -> String {
        let value = self.public.get(path).filter(|value| !value.is_null());
        value.map(Value::to_string).unwrap_or_default()
    }
}

/// The settings that differ. One that is not set has the chart's default as its value.
pub fn settings(old: &Deployment, new: &Deployment) -> Vec<SettingChange> {
    let mut all = Vec::new();
    for chart in &new.release.charts {
        if old.settings_of(&chart.name) == new.settings_of(&chart.name) {
            continue;
        }
        let [before, after] = [old, new].map(|it| Leaves::of(it, &chart.name));
        let mut paths = BTreeSet::from_iter(before.settings.keys().chain(after.settings.keys()));
        paths.retain(|path| before.settings.get(*path) != after.settings.get(*path));
        for path in paths {
            let mut secrets = before.secrets.iter().chain(&after.secrets);
            let mut change = SettingChange {
                chart: chart.name.clone(),
                path: path.clone(),
                secret: secrets.any(|secret| is_within(path, secret)),
                ..SettingChange::default()
            };
            if !change.secret {
                (change.old_value, change.new_value) = (before.json(path), after.json(path));
            }
            // The values are equal if a default is only spelled out, as in the rest of a list.
            if change.old_value != change.new_value || change.old_value.is_empty() {
                all.push(change);
            }
        }
    }
    all
}

/// What changes besides the version and the charts' settings.
pub fn besides_settings(old: &Deployment, new: &Deployment) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(
        new.https
            .iter()
            .filter(|_| old.https != new.https)
            .map(site),
    );
    lines.extend(ingress::changes(&old.ingress, &new.ingress));
    lines.extend(outbound::changes(old, new));
    let [in_use, licence] = [old, new].map(|it| it.licence().ok().flatten());
    let licence = licence.filter(|_| old.licence != new.licence);
    lines.extend(licence.map(|licence| licences::change(in_use.as_ref(), &licence)));
    let [before, after] = [old, new].map(|it| {
        let all = it.release.attachments.iter();
        Vec::from_iter(all.filter(|(path, _)| !inputs::belongs_to_charts(path)))
    });
    lines.extend((before != after).then(|| "The cluster's add-ons or files change.".to_owned()));
    lines
}

fn site(site: &Site) -> String {
    let certificate = match site.certificate {
        Some(_) => "your certificate",
        None => "a certificate that quorate issues and renews",
    };
    let port_80 = match site.redirect {
        Some(true) => " Port 80 redirects to it.",
        Some(false) => " Port 80 does not redirect to it.",
        None => "",
    };
    format!(
        "Visitors get HTTPS for {} with {certificate}.{port_80}",
        site.hostname
    )
}
