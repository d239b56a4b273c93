//! The values of a chart that quorate sets, and that no setting can therefore change (pure).

use super::Deployment;
use crate::inputs::Inputs;
use crate::path::ValuePath;
use quorate_proto::v1::{ApplicationChart, FormField, Problem, SettingProblem};
use serde_json::{Value, json};

pub struct Reserved {
    pub path: ValuePath,
    pub source: Source,
    /// `None` until the customer has given it.
    pub value: Option<Value>,
}

#[derive(Clone, PartialEq)]
pub enum Source {
    Hostname,
    Licence,
    Ca,
    Proxy,
    NoProxy,
    /// A field of the form, which the vendor copies here.
    Setting {
        chart: String,
        path: ValuePath,
    },
}

impl Reserved {
    /// Whether a setting at this path is without effect. That of a host name, a CA or a proxy is used until the customer gives one.
    fn overrides(&self, setting: &Value) -> bool {
        match (&self.source, &self.value) {
            (Source::Hostname | Source::Ca | Source::Proxy | Source::NoProxy, None) => false,
            (_, value) => value.as_ref() != Some(setting),
        }
    }

    /// Whether the setting with this dotted path is this value, or beneath it.
    pub fn covers(&self, setting: &str) -> bool {
        super::is_within(setting, &self.path.dotted())
    }

    pub fn origin(&self) -> String {
        match &self.source {
            Source::Hostname => "the host name".to_owned(),
            Source::Licence => "the licence".to_owned(),
            Source::Ca => "your company's CA".to_owned(),
            Source::Proxy => "the proxy".to_owned(),
            Source::NoProxy => "the proxy's exceptions".to_owned(),
            Source::Setting { path, .. } => format!("the setting {path}"),
        }
    }
}

impl Deployment {
    pub fn reserved(&self, chart: &ApplicationChart) -> Vec<Reserved> {
        let inputs = Inputs::of(&self.release, chart);
        let mut all = Vec::new();
        let mut reserve = |paths: Vec<ValuePath>, source: Source, value: Option<Value>| {
            all.extend(paths.into_iter().map(|path| Reserved {
                path,
                source: source.clone(),
                value: value.clone(),
            }));
        };
        let hostname = self.https.as_ref().map(|site| json!(site.hostname));
        reserve(inputs.hostname, Source::Hostname, hostname);
        let licence = self.licence().ok().flatten();
        let licence = licence.map(|licence| licence.values());
        reserve(inputs.licence, Source::Licence, licence);
        let cas = Some(self.outbound.ca_pem()).filter(|pem| !pem.is_empty());
        reserve(inputs.ca, Source::Ca, cas.map(Value::from));
        let proxy = self.outbound.proxy_url();
        reserve(inputs.proxy, Source::Proxy, proxy.map(Value::from));
        reserve(
            inputs.no_proxy,
            Source::NoProxy,
            self.no_proxy().map(Value::from),
        );
        for (owner, path, field) in self.described() {
            let copies = field.copies.iter().filter(|copy| copy.chart == chart.name);
            let copies = Vec::from_iter(copies.filter_map(|copy| copy.path.parse().ok()));
            let value = self.setting(&owner.name, &path);
            let chart = owner.name.clone();
            reserve(copies, Source::Setting { chart, path }, value);
        }
        all
    }

    /// The fields that `installer.yaml` describes, each with its chart and path.
    pub fn described(&self) -> Vec<(&ApplicationChart, ValuePath, FormField)> {
        let mut all = Vec::new();
        for chart in &self.release.charts {
            for field in Inputs::of(&self.release, chart).described {
                if let Ok(path) = field.path.parse() {
                    all.push((chart, path, field));
                }
            }
        }
        all
    }

    /// The customer's value at the path, unless it is empty.
    pub fn setting(&self, chart: &str, path: &ValuePath) -> Option<Value> {
        let value = path.get(&self.settings.get(chart)?.values);
        (!value.is_null() && value != "").then(|| value.clone())
    }

    /// What the chart gets on top of the vendor's values. No setting can stand in for the licence.
    pub(super) fn values(&self, chart: &ApplicationChart) -> Result<Value, Problem> {
        self.licence()?;
        let mut values = self.settings_of(&chart.name);
        let defaults = self.defaults(chart);
        for reserved in self.reserved(chart) {
            match (reserved.value, reserved.source) {
                (Some(value), _) => reserved.path.set(&mut values, &defaults, value),
                (None, Source::Licence) => reserved.path.remove(&mut values),
                (None, _) => {}
            }
        }
        Ok(values)
    }

    /// The settings that have changed since `before`, although quorate sets their values.
    pub fn futile_since(&self, before: &Self, chart: &ApplicationChart) -> Vec<SettingProblem> {
        let defaults = self.defaults(chart);
        let is_futile = |reserved: &Reserved| {
            let Some(setting) = self.setting(&chart.name, &reserved.path) else {
                return false;
            };
            // A change of one entry stores its whole list, with the defaults of the others.
            let is_default = setting == *reserved.path.get(&defaults);
            let is_known = before.setting(&chart.name, &reserved.path).as_ref() == Some(&setting);
            !is_default && !is_known && reserved.overrides(&setting)
        };
        let problem = |reserved: Reserved| SettingProblem {
            chart: chart.name.clone(),
            path: reserved.path.dotted(),
            message: format!(
                "would have no effect, because quorate sets it to {0}; leave it out, and change {0} instead",
                reserved.origin()
            ),
        };
        let all = self.reserved(chart).into_iter();
        all.filter(is_futile).map(problem).collect()
    }
}
