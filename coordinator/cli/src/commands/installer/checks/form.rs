//! Finds a chart whose form is long because the vendor has not chosen its fields.

use super::finding::Finding;
use quorate_installer::deployment::Deployment;
use quorate_proto::v1::{ApplicationChart, ApplicationRelease};

/// A few screens.
const MAX_FIELDS: usize = 40;

pub fn check(release: &ApplicationRelease) -> Vec<Finding> {
    let deployment = Deployment {
        release: release.clone(),
        ..Deployment::default()
    };
    let titles = deployment.chart_titles();
    let too_long = |chart: &ApplicationChart| {
        let (form, _) = deployment.form(chart).ok()?;
        let count = form.fields(&[]).ok()?.len();
        let finding = Finding::of_whole(
            format!("chart {}", titles.get(&chart.name)?),
            "the customer's form is very long, because it shows all of a chart's values",
            "list the values that customers should set under the chart's `form`",
        );
        (count > MAX_FIELDS).then(|| Finding {
            subject: format!("{count} fields"),
            ..finding
        })
    };
    let unchosen = release
        .charts
        .iter()
        .filter(|chart| chart.fields.is_empty());
    unchosen.filter_map(too_long).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_spec::charts::testing;

    #[test]
    fn only_a_long_form_that_the_vendor_has_not_chosen_is_named() {
        let subject = |count: usize, form: &[&str]| {
            let values = String::from_iter((0..count).map(|number| format!("key{number}: a\n")));
            let chart = ApplicationChart {
                chart: Some(testing::chart(&[("values.yaml", values.as_bytes())], "")),
                fields: form.iter().map(|path| path.to_string()).collect(),
                ..ApplicationChart::default()
            };
            let release = ApplicationRelease {
                charts: vec![chart],
                ..ApplicationRelease::default()
            };
            check(&release).pop().map(|finding| finding.subject)
        };
        assert_eq!(subject(MAX_FIELDS, &[]), None);
        assert_eq!(subject(100, &[]).as_deref(), Some("100 fields"));
        assert_eq!(subject(100, &["key1"]), None);
    }
}
