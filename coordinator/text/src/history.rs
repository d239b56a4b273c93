//! Words the entries of an application's history.

use quorate_proto::v1::{ApplicationChange, ApplicationChangeKind as Kind, SettingChange};
use std::collections::BTreeMap;

/// Such as `Update from 1.0.0 to 1.1.0`.
pub fn summary(change: &ApplicationChange) -> String {
    let (from, to) = (&change.from_version, &change.to_version);
    match change.kind.parse() {
        Ok(Kind::Install) => format!("Installation of {to}"),
        Ok(Kind::Update) => format!("Update from {from} to {to}"),
        Ok(Kind::Settings) => format!("Settings of {to}"),
        Ok(Kind::HighAvailability) => format!("High availability of {to}"),
        Err(_) => format!("{} of {to}", change.kind),
    }
}

/// A line for each setting and for each note. `chart_names` is that of the application's status.
pub fn details(change: &ApplicationChange, chart_names: &BTreeMap<String, String>) -> Vec<String> {
    let line = |setting: &SettingChange| {
        let chart = chart_names.get(&setting.chart).unwrap_or(&setting.chart);
        format!("{} of {chart}: {}", setting.path, values(setting))
    };
    let omitted = change.omitted_settings;
    let mut lines = Vec::from_iter(change.settings.iter().map(line));
    lines.extend((omitted > 0).then(|| format!("Further settings: {omitted}")));
    lines.extend(change.notes.iter().cloned());
    lines
}

fn values(setting: &SettingChange) -> String {
    let [old, new] = [&setting.old_value, &setting.new_value].map(|value| match value.as_str() {
        "" => "not set",
        json => json,
    });
    match setting.secret {
        true => "a secret, changed".to_owned(),
        false => format!("{old} → {new}"),
    }
}
