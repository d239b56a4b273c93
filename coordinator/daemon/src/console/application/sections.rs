//! Arranges the settings page, so that a long form shows first what must be answered (pure).

use quorate_installer::form::Field;
use quorate_text::group_by;

/// A section with more fields is folded.
const LONG_SECTION: usize = 12;
/// All sections of a chart with more fields are folded, and come last.
const LONG_FORM: usize = 40;
/// Between the titles of nested groups.
const NESTED: &str = " / ";

pub struct Entry<T> {
    /// The chart's title.
    pub chart: String,
    pub field: Field,
    pub input: T,
}

pub struct Section<T> {
    pub title: String,
    /// The section's inputs, each with its label.
    pub inputs: Vec<(String, T)>,
    pub is_folded: bool,
}

pub fn arrange<T>(entries: Vec<Entry<T>>) -> Vec<Section<T>> {
    let mut charts = group_by(entries, |entry| entry.chart.clone());
    charts.sort_by_key(|(_, entries)| entries.len() > LONG_FORM);
    let has_several = charts.len() > 1;
    let mut required = Vec::new();
    let mut optional = Vec::new();
    for (chart, entries) in charts {
        let is_long = entries.len() > LONG_FORM;
        let chart = if has_several { chart.as_str() } else { "" };
        let (needed, others): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|entry| entry.field.required);
        for Entry { field, input, .. } in needed {
            required.push((path(&[chart, &field.group, &field.title]), input));
        }
        let groups = group_by(others, |entry| {
            heading(&entry.field.group, is_long, has_several).to_owned()
        });
        for (group, entries) in groups {
            let labelled = |Entry { field, input, .. }| {
                let inner = field.group.strip_prefix(&group).unwrap_or_default();
                (
                    path(&[inner.trim_start_matches(NESTED), &field.title]),
                    input,
                )
            };
            let title = path(&[chart, &group]);
            optional.push(Section {
                title: if title.is_empty() {
                    "General".to_owned()
                } else {
                    title
                },
                is_folded: is_long || entries.len() > LONG_SECTION,
                inputs: entries.into_iter().map(labelled).collect(),
            });
        }
    }
    let first = (!required.is_empty()).then(|| Section {
        title: "Required".to_owned(),
        inputs: required,
        is_folded: false,
    });
    first.into_iter().chain(optional).collect()
}

/// The part of a field's group that names its section. A long form has few sections, and only one if it is not the only form.
fn heading(group: &str, is_long: bool, has_several: bool) -> &str {
    match (is_long, has_several) {
        (false, _) => group,
        (true, false) => group.split(NESTED).next().unwrap_or_default(),
        (true, true) => "",
    }
}

fn path(parts: &[&str]) -> String {
    Vec::from_iter(parts.iter().copied().filter(|part| !part.is_empty())).join(NESTED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_installer::form::Kind;
    use serde_json::Value;

    fn entry(chart: &str, group: &str, required: bool) -> Entry<()> {
        let field = Field {
            path: Default::default(),
            group: group.to_owned(),
            title: "Name".to_owned(),
            description: String::new(),
            kind: Kind::Text,
            required,
            secret: false,
            generated: false,
            default: Value::Null,
            suggested: Value::Null,
        };
        Entry {
            chart: chart.to_owned(),
            field,
            input: (),
        }
    }

    #[test]
    fn required_fields_come_first_and_a_long_form_last_and_folded() {
        let long = (0..=LONG_FORM).map(|_| entry("proxy", "Logs / Access", false));
        let own = [entry("wiki", "Mail", false), entry("wiki", "Admin", true)];
        let sections = arrange(long.chain(own).collect());
        let outline = Vec::from_iter(sections.iter().map(|section| {
            let first_label = section.inputs[0].0.as_str();
            (section.title.as_str(), first_label, section.is_folded)
        }));
        let expected = [
            ("Required", "wiki / Admin / Name", false),
            ("wiki / Mail", "Name", false),
            ("proxy", "Logs / Access / Name", true),
        ];
        assert_eq!(outline, expected);
    }
}
