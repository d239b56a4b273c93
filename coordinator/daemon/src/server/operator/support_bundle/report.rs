//! What a support bundle knows of a vendor's application.

use super::errors::Quote;
use quorate_proto::mask::{MASK, Secrets};
use quorate_proto::v1::{ApplicationForm, ApplicationStatus, ContainerRef, Problem, WorkloadList};
use serde_json::{Value, json};

#[derive(Default)]
pub struct Report {
    pub status: ApplicationStatus,
    /// They have the settings that are applied.
    pub forms: Vec<ApplicationForm>,
    /// It is empty if Kubernetes does not answer.
    pub list: WorkloadList,
    pub logs: Vec<Log>,
    /// Each names the file of a command's output, and how the command has ended.
    pub commands: Vec<String>,
    /// What the bundle lacks, and why.
    pub gaps: Vec<Problem>,
}

/// What the summary quotes from the log of one run of a container.
pub struct Log {
    pub container: ContainerRef,
    /// Its path in the application's directory.
    pub file: String,
    /// Newest last.
    pub errors: Vec<Quote>,
    pub last_lines: Vec<String>,
}

impl Report {
    /// A customer can put a secret into a setting that no schema marks, such as a URL or an environment variable.
    pub fn add_undeclared(&self, secrets: &mut Secrets) {
        let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
        for form in self.forms.iter().chain(&self.status.forms) {
            secrets.add_values(&parse(&form.settings), |_| false);
        }
        for setting in self.status.history.iter().flat_map(|it| &it.settings) {
            let values = json!([parse(&setting.old_value), parse(&setting.new_value)]);
            let keys = setting.path.rsplit('.');
            let nested = keys.fold(values, |inner, key| json!({ key: inner }));
            secrets.add_values(&nested, |text| text == MASK);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_in_an_unmarked_setting_is_masked_also_once_it_is_replaced() {
        let settings = json!({"url": "postgres://me:sesame@db", "title": "Workshop"}).to_string();
        let earlier = json!({"path": "smtp.pass", "old_value": r#""swordfish""#});
        let status =
            json!({"forms": [{"settings": settings}], "history": [{"settings": [earlier]}]});
        let report = Report {
            status: serde_json::from_value(status).unwrap(),
            ..Report::default()
        };
        let mut secrets = Secrets::default();
        report.add_undeclared(&mut secrets);
        let masked = secrets.mask("Workshop, sesame, swordfish");
        assert_eq!(masked, "Workshop, [redacted], [redacted]");
    }
}
