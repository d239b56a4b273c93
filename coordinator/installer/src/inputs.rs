//! What `installer.yaml` says about a chart's values: which of them quorate sets, and how the form asks for the others (pure).
//!
//! An installed coordinator drops the fields of a release that it does not know, so these travel as an attachment.

use crate::path::{Step, ValuePath};
use quorate_proto::v1::{ApplicationChart, ApplicationRelease, FormField};
use quorate_spec::APPLICATION;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inputs {
    pub hostname: Vec<ValuePath>,
    pub licence: Vec<ValuePath>,
    /// These get the company's CAs, the proxy's URL and its exceptions.
    pub ca: Vec<ValuePath>,
    pub proxy: Vec<ValuePath>,
    pub no_proxy: Vec<ValuePath>,
    pub described: Vec<FormField>,
}

impl Inputs {
    pub fn of(release: &ApplicationRelease, chart: &ApplicationChart) -> Inputs {
        let attached = release.attachments.get(&attachment(&chart.name));
        let attached = attached.and_then(|text| serde_json::from_str(text).ok());
        attached.unwrap_or_else(|| Inputs::of_fields(chart))
    }

    /// Adds the chart to the release. Its own fields get the first plain paths, which quorate 0.5.0 reads when it reviews an update.
    pub fn ship(&self, mut chart: ApplicationChart, release: &mut ApplicationRelease) {
        let first_plain = |paths: &[ValuePath]| {
            let plain = paths.iter().find(|path| path.to_string() == path.dotted());
            plain.map(ValuePath::dotted).unwrap_or_default()
        };
        chart.hostname_path = first_plain(&self.hostname);
        chart.licence_path = first_plain(&self.licence);
        if *self != Inputs::of_fields(&chart) {
            let text = json!(self).to_string();
            release.attachments.insert(attachment(&chart.name), text);
        }
        release.charts.push(chart);
    }

    fn of_fields(chart: &ApplicationChart) -> Inputs {
        // Earlier releases have accepted any text as a path.
        let keys = |text: &str| {
            text.split('.')
                .map(|key| Step::Key(key.to_owned()))
                .collect()
        };
        let paths = |text: &str| match text {
            "" => Vec::new(),
            _ => vec![text.parse::<ValuePath>().unwrap_or_else(|_| keys(text))],
        };
        Inputs {
            hostname: paths(&chart.hostname_path),
            licence: paths(&chart.licence_path),
            ..Inputs::default()
        }
    }
}

/// Whether an attachment of a release belongs to its charts. The others belong to its cluster.
pub fn belongs_to_charts(attachment: &str) -> bool {
    let rest = attachment.strip_prefix(APPLICATION);
    rest.is_some_and(|rest| rest.starts_with('/'))
}

fn attachment(chart: &str) -> String {
    format!("{APPLICATION}/{chart}/inputs.json")
}
