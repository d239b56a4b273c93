//! Stands in for a customer's answers and licence while a chart is rendered.

use super::schemas;
use quorate_installer::Licence;
use quorate_installer::deployment::{Deployment, Reserved, Source};
use quorate_installer::form::{self, Kind};
use quorate_installer::path::ValuePath;
use quorate_proto::v1::{ApplicationChart, ApplicationRelease, Chart, Manifest};
use serde_json::{Map, Value, json};

const TEXT: &str = "sample";

pub struct Sample {
    /// The chart on one machine, and then with its `haValues` if it has any.
    sizes: Vec<Size>,
    /// What the schema refuses although no customer is asked for it.
    pub refused: Vec<form::Problem>,
}

struct Size {
    /// It has the vendor's values.
    addon: Manifest,
    defaults: Value,
    answers: Value,
}

impl Sample {
    /// The chart at each size, with the `changes` on top of the answers.
    pub fn addons(&self, changes: &[(&ValuePath, Value)]) -> Vec<Manifest> {
        let addon = |size: &Size| {
            let mut answers = size.answers.clone();
            for (path, value) in changes {
                path.set(&mut answers, &size.defaults, value.clone());
            }
            let mut addon = size.addon.clone();
            let packed = addon.chart.get_or_insert_default();
            packed.values.push(answers.to_string());
            addon
        };
        self.sizes.iter().map(addon).collect()
    }
}

/// `written` are the vendor's `sampleValues`. Fails if the form cannot be shown.
pub fn of(
    release: &ApplicationRelease,
    chart: &ApplicationChart,
    written: &Map<String, Value>,
) -> Result<Sample, String> {
    let mut deployment = Deployment {
        release: release.clone(),
        ..Deployment::default()
    };
    let (schema, _) = deployment.form(chart).map_err(|problem| problem.cause)?;
    let mut asked = schema.fields(&chart.fields)?;
    asked.retain(|field| field.required || field.generated);
    let reserved = deployment.reserved(chart);
    let written = json!(written);

    let mut packed = chart.chart.clone().unwrap_or_default();
    packed.keep_data = true;
    // Made-up answers need not pass the schema.
    schemas::replace(&mut packed, &mut |_| "{}".to_owned()).map_err(|error| error.to_string())?;
    let size = |packed: &Chart, defaults: Value, on_top: &Value| {
        let mut answers = written.clone();
        form::merge(&mut answers, on_top);
        for field in &asked {
            let is_text = matches!(field.kind, Kind::Text | Kind::Paragraph);
            if is_text && field.within(&answers).is_null() {
                field.path.set(&mut answers, &defaults, json!(TEXT));
            }
        }
        for one in &reserved {
            if let Some(value) = stand_in(one, one.path.get(&answers), &defaults) {
                one.path.set(&mut answers, &defaults, value);
            }
        }
        let addon = Manifest {
            name: chart.name.clone(),
            chart: Some(packed.clone()),
            pod_security: chart.pod_security.clone(),
            ..Manifest::default()
        };
        Size {
            addon,
            defaults,
            answers,
        }
    };
    let mut sizes = vec![size(&packed, deployment.defaults(chart), &json!({}))];
    if !chart.ha_values.is_empty() {
        deployment.is_highly_available = true;
        packed.values.push(chart.ha_values.clone());
        let on_top = serde_json::from_str(&chart.ha_values).unwrap_or(json!({}));
        sizes.push(size(&packed, deployment.defaults(chart), &on_top));
    }

    let largest = sizes.last().map_or(&written, |size| &size.answers);
    let mut refused = schema.validate(largest);
    refused.retain(|problem| {
        let is_made_up =
            |one: &Reserved| one.source != Source::Hostname && one.covers(&problem.path);
        !reserved.iter().any(is_made_up) && asked.iter().all(|field| field.name() != problem.path)
    });
    Ok(Sample { sizes, refused })
}

/// `None` if what the vendor has `written`, or else the default, can stay.
fn stand_in(reserved: &Reserved, written: &Value, defaults: &Value) -> Option<Value> {
    let default = reserved.path.get(defaults);
    match reserved.source {
        Source::Licence => {
            let licence = Licence {
                customer: TEXT.to_owned(),
                ..Licence::default()
            };
            let mut values = licence.values();
            if written.is_object() {
                form::merge(&mut values, written);
            }
            Some(values)
        }
        Source::Hostname => {
            let is_unanswered = written.is_null() || written == default;
            is_unanswered.then(|| json!("sample.example.com"))
        }
        Source::Ca | Source::Proxy | Source::NoProxy => None,
        Source::Setting { .. } => {
            let is_empty = written.is_null() && (default.is_null() || default == "");
            is_empty.then(|| json!(TEXT))
        }
    }
}
