//! Says how two deployments differ (pure).

use quorate_installer::deployment::{Deployment, leaves};
use std::collections::BTreeSet;

/// It names settings without their values.
pub fn changes(old: Option<&Deployment>, new: &Deployment) -> Vec<String> {
    let (name, version) = (&new.release.name, &new.release.version);
    let Some(old) = old else {
        return vec![format!(
            "Kubernetes and {name} {version} will be installed."
        )];
    };
    let mut lines = Vec::from_iter((old.release.version != *version).then(|| {
        format!(
            "{name} is updated from {} to {version}.",
            old.release.version
        )
    }));
    for chart in &old.release.charts {
        if new.chart(&chart.name).is_none() {
            lines.push(format!("The new version lacks the chart {}. It keeps running, and no other chart gets its data or settings.", chart.name));
        }
    }
    for chart in &new.release.charts {
        let [before, after] =
            [old, new].map(|deployment| leaves(&deployment.settings_of(&chart.name), ""));
        let paths = BTreeSet::from_iter(
            before
                .keys()
                .chain(after.keys())
                .filter(|path| before.get(*path) != after.get(*path)),
        );
        lines.extend(
            paths
                .iter()
                .map(|path| format!("The setting {path} of {} changes.", chart.name)),
        );
    }
    lines.extend((old.licence != new.licence).then(|| "The licence is replaced.".to_owned()));
    lines.extend(
        (old.release.attachments != new.release.attachments)
            .then(|| "The cluster's add-ons or files change.".to_owned()),
    );
    lines
}
