//! The passwords that quorate generates for a chart's installation.

use super::Deployment;
use crate::path::ValuePath;
use quorate_proto::v1::{
    ApplicationChart, Code, FormField, GeneratedPassword, Problem, SettingProblem,
};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// About 140 bits.
const LENGTH: usize = 24;
/// No URL, shell or configuration file needs these quoted.
const LETTERS: &[u8] = b"ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz23456789";

/// The value of a field that the vendor wants generated.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Password {
    Generated(String),
    /// The customer's own, which is never shown.
    Given {
        given: Value,
    },
}

/// By chart and dotted path.
pub type Passwords = BTreeMap<String, BTreeMap<String, Password>>;

impl Deployment {
    /// The fields that the vendor wants generated, and that have no value.
    pub fn lacking_passwords(&self) -> Vec<(&ApplicationChart, ValuePath, FormField)> {
        let mut all = self.described();
        all.retain(|(chart, path, field)| {
            field.generate && self.setting(&chart.name, path).is_none()
        });
        all
    }

    /// Whether this deployment has the field's chart, or a chart that gets a copy of it.
    pub fn has_user_of(&self, chart: &ApplicationChart, field: &FormField) -> bool {
        let mut copies = field.copies.iter();
        self.chart(&chart.name).is_some() || copies.any(|copy| self.chart(&copy.chart).is_some())
    }

    pub fn set_generated(
        &mut self,
        chart: &ApplicationChart,
        path: &ValuePath,
        password: &str,
    ) -> Result<(), Problem> {
        let mut patch = json!({});
        path.keys().set(&mut patch, &json!({}), json!(password));
        *self = self.patched(chart, &patch)?;
        let settings = self.settings.entry(chart.name.clone()).or_default();
        settings.generated.insert(path.dotted());
        Ok(())
    }

    /// Gives a field a password that it has had before, or a new one.
    pub fn set_password(
        &mut self,
        chart: &ApplicationChart,
        path: &ValuePath,
        password: &Password,
    ) -> Result<(), Problem> {
        match password {
            Password::Generated(text) => self.set_generated(chart, path, text)?,
            Password::Given { given } => {
                let mut patch = json!({});
                path.keys().set(&mut patch, &json!({}), given.clone());
                *self = self.patched(chart, &patch)?;
            }
        }
        Ok(())
    }

    /// Adds the value of each field that the vendor wants generated, whoever has chosen it.
    pub fn remember_passwords(&self, all: &mut Passwords) {
        for (chart, path, field) in self.described() {
            if let Some(given) = self.setting(&chart.name, &path).filter(|_| field.generate) {
                let of_chart = all.entry(chart.name.clone()).or_default();
                of_chart.insert(path.dotted(), Password::Given { given });
            }
        }
        for generated in self.generated_passwords() {
            let of_chart = all.entry(generated.chart).or_default();
            of_chart.insert(generated.path, Password::Generated(generated.password));
        }
    }

    /// The generated passwords that nobody has replaced.
    pub fn generated_passwords(&self) -> Vec<GeneratedPassword> {
        let mut all = Vec::new();
        let described = self.described();
        for (chart, settings) in &self.settings {
            let values = super::leaves(&settings.values, "");
            for path in &settings.generated {
                let mut fields = described.iter();
                let field = fields.find(|it| it.0.name == *chart && it.1.dotted() == *path);
                let password = values.get(path).and_then(|value| value.as_str());
                all.extend(password.map(|password| GeneratedPassword {
                    chart: chart.clone(),
                    path: path.clone(),
                    title: field.map(|it| it.2.title.clone()).unwrap_or_default(),
                    password: password.to_owned(),
                }));
            }
        }
        all
    }

    /// The passwords that `running` has, and that would go back to the chart's default.
    pub fn passwords_lost_since(&self, running: &Self) -> Vec<SettingProblem> {
        let mut lost = self.lacking_passwords();
        lost.retain(|(chart, path, _)| running.setting(&chart.name, path).is_some());
        let problems = lost.into_iter().map(|(chart, path, _)| SettingProblem {
            chart: chart.name.clone(),
            path: path.dotted(),
            message: "must keep a value, because the chart's default would take its place".into(),
        });
        problems.collect()
    }
}

/// It has both cases and a digit, as many programs require.
pub fn new_password() -> Result<String, Problem> {
    /// About one draw in thirty lacks one of those.
    const DRAWS: usize = 100;
    let failed = || Problem::new(Code::Internal, "the system provides no random numbers");
    for _ in 0..DRAWS {
        let mut bytes = [0; 4 * LENGTH];
        SystemRandom::new().fill(&mut bytes).map_err(|_| failed())?;
        let letters = bytes
            .iter()
            .filter_map(|byte| LETTERS.get(usize::from(byte % 64)));
        let password = String::from_iter(letters.take(LENGTH).copied().map(char::from));
        let kinds = [char::is_uppercase, char::is_lowercase, char::is_numeric];
        if password.len() == LENGTH && kinds.iter().all(|kind| password.contains(*kind)) {
            return Ok(password);
        }
    }
    Err(failed())
}
