//! Says how two deployments differ (pure).

use quorate_installer::deployment::{Deployment, Site, leaves};
use quorate_proto::v1::ApplicationRelease;
use std::collections::BTreeSet;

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
        return [installs]
            .into_iter()
            .chain(new.https.iter().map(site))
            .collect();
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
    for (release, title) in new.chart_titles() {
        let [before, after] =
            [old, new].map(|deployment| leaves(&deployment.settings_of(&release), ""));
        let paths = BTreeSet::from_iter(
            before
                .keys()
                .chain(after.keys())
                .filter(|path| before.get(*path) != after.get(*path)),
        );
        lines.extend(
            paths
                .iter()
                .map(|path| format!("The setting {path} of {title} changes.")),
        );
    }
    lines.extend(
        new.https
            .iter()
            .filter(|_| old.https != new.https)
            .map(site),
    );
    lines.extend((old.licence != new.licence).then(|| "The licence is replaced.".to_owned()));
    lines.extend(
        (old.release.attachments != new.release.attachments)
            .then(|| "The cluster's add-ons or files change.".to_owned()),
    );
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
