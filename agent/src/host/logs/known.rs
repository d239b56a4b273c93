//! The secrets that come with an order. They need no recognizable name or form.

use quorate_proto::mask::Secrets;
use quorate_proto::v1::{JoinMaterial, Manifest};
use serde_json::Value;

pub fn known_secrets(material: Option<&JoinMaterial>) -> Secrets {
    let parts = material.and_then(|material| material.withheld.as_ref());
    let mut secrets = parts.map_or_else(Secrets::default, |parts| of_addons(&parts.manifests));
    secrets.declare_all(parts.and_then(|parts| parts.apt_login.rsplit(':').next()));
    if let Some(access) = material.and_then(|material| material.access.as_ref()) {
        secrets.declare_all(access.registries.values().map(|login| &login.password));
    }
    secrets
}

/// The secrets that the charts declare, and those that their values give away.
fn of_addons(addons: &[Manifest]) -> Secrets {
    let mut secrets = Secrets::of_addons(addons);
    let charts = || addons.iter().flat_map(|addon| &addon.chart);
    // A release's name and namespace are shown anyway, and advice needs them.
    let is_shown = |value: &str| {
        addons.iter().any(|addon| addon.name == value)
            || charts().any(|chart| chart.namespace == value)
    };
    for text in charts().flat_map(|chart| &chart.values) {
        let document: Value = quorate_proto::yaml::from_str(text).unwrap_or_default();
        secrets.add_values(&document, is_shown);
    }
    secrets
}
