//! Finds the objects whose API neither Kubernetes nor a definition in the installer serves.

use super::cluster::Cluster;
use super::finding::Finding;
use super::installation::{Addon, Installation, Object, Origin};
use crate::download::builtin_apis::{self, COMPLETE_UNTIL};
use quorate_spec::charts;
use serde::Deserialize;

const DEFINITION: &str = "CustomResourceDefinition";

#[derive(Default, Deserialize)]
#[serde(default)]
struct DefinitionSpec {
    group: String,
    names: Names,
    versions: Vec<Version>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Names {
    kind: String,
}

#[derive(Deserialize)]
struct Version {
    name: String,
    served: Option<bool>,
}

pub fn check(installation: &Installation, cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (position, addon) in installation.0.iter().enumerate() {
        findings.extend(
            addon
                .objects
                .iter()
                .filter_map(|object| match object.is_custom() {
                    true => undefined(object, position, installation),
                    false => {
                        unserved(object, cluster).filter(|_| !asks_for(addon, &object.api_version))
                    }
                }),
        );
    }
    findings
}

fn unserved(object: &Object, cluster: &Cluster) -> Option<Finding> {
    let Object {
        api_version, kind, ..
    } = object;
    let kubernetes = cluster.kubernetes;
    let known = builtin_apis::all().find(|api| api.kind == kind && api.version == api_version);
    let is_stable = !api_version.contains("alpha") && !api_version.contains("beta");
    let may_be_served = match &known {
        Some(api) => api.releases.contains(&kubernetes),
        None if is_stable => kubernetes > COMPLETE_UNTIL,
        None => cluster.has_runtime_config,
    };
    if may_be_served {
        return None;
    }
    let served = builtin_apis::served_by(kubernetes).find(|api| api.kind == kind);
    let next = match (served, known) {
        (Some(api), _) => format!(
            "use {} instead, or a later version of the chart",
            api.version
        ),
        (None, Some(api)) => format!(
            "leave the object out, or set version in the cluster file to {} or later",
            api.releases.start
        ),
        (None, None) => "leave the object out, or use a later version of the chart".to_owned(),
    };
    Some(Finding::of(
        object,
        format!("Kubernetes {kubernetes} does not serve {kind} in {api_version}"),
        next,
    ))
}

/// Without a cluster, Helm tells a chart that even removed API versions exist. A chart that asks gets the true answer at its installation.
fn asks_for(addon: &Addon, api_version: &str) -> bool {
    let question = format!("Has \"{api_version}\"");
    let mut files = addon
        .manifest
        .chart
        .iter()
        .flat_map(|chart| charts::texts(&chart.archive));
    files.any(|(_, text)| text.contains(&question))
}

/// `position` is that of the object's add-on.
fn undefined(object: &Object, position: usize, installation: &Installation) -> Option<Finding> {
    let Object {
        api_version, kind, ..
    } = object;
    let is_aggregated = |service: &Object| service.field("spec.group") == object.group();
    if installation.builtin("APIService").any(is_aggregated) {
        return None;
    }
    let Some((defined_at, definition)) = definition_of(object, installation) else {
        return Some(Finding::of(
            object,
            format!("nothing in the installer defines {kind} in {api_version}"),
            "leave the object out, or add the chart with its CustomResourceDefinition before this one, unless an operator creates that earlier",
        ));
    };
    let served = definition.read::<DefinitionSpec>("spec").served();
    if !served.contains(api_version) {
        let what = format!("the definition of {kind} does not serve {api_version}");
        return Some(Finding::of(
            object,
            what,
            format!("use {} instead", served.join(" or ")),
        ));
    }
    // Helm looks up the kinds of all templates before it creates any object.
    let is_in_time = match object.origin {
        Origin::Manifest | Origin::CrdsDirectory => true,
        Origin::Hook => defined_at <= position,
        Origin::Template => {
            defined_at < position
                || (defined_at == position && definition.origin == Origin::CrdsDirectory)
        }
    };
    let what = format!(
        "the first installation needs {kind} before the {} has defined it",
        definition.owner
    );
    let next = "put the CustomResourceDefinition into an earlier chart, or into the crds directory of the chart that uses it";
    (!is_in_time).then(|| Finding::of(object, what, next))
}

/// The first definition of the object's kind, with the position of its add-on.
fn definition_of<'a>(
    object: &Object,
    installation: &'a Installation,
) -> Option<(usize, &'a Object)> {
    let defines = |definition: &&Object| {
        let spec: DefinitionSpec = definition.read("spec");
        spec.group == object.group() && spec.names.kind == object.kind
    };
    installation
        .0
        .iter()
        .enumerate()
        .find_map(|(position, addon)| {
            let mut definitions = addon.objects.iter().filter(|other| other.is(DEFINITION));
            Some((position, definitions.find(defines)?))
        })
}

impl DefinitionSpec {
    fn served(&self) -> Vec<String> {
        let versions = self
            .versions
            .iter()
            .filter(|version| version.served != Some(false));
        versions
            .map(|version| format!("{}/{}", self.group, version.name))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::installation::testing::{annotated, app, chart, object};
    use super::*;

    fn text(installation: &Installation, cluster: &Cluster) -> String {
        let findings = check(installation, cluster).into_iter();
        findings
            .map(|finding| format!("{}; {}", finding.what, finding.next))
            .collect()
    }

    #[test]
    fn a_builtin_api_may_be_removed_or_not_there_yet() {
        for (minor, api_version, kind, expected) in [
            (34, "apps/v1", "Deployment", ""),
            (
                34,
                "policy/v1beta1",
                "PodDisruptionBudget",
                "use policy/v1 instead",
            ),
            (
                34,
                "extensions/v1beta1",
                "Ingress",
                "use networking.k8s.io/v1 instead",
            ),
            (
                34,
                "policy/v1beta1",
                "PodSecurityPolicy",
                "leave the object out",
            ),
            (31, "flowcontrol.apiserver.k8s.io/v1beta3", "FlowSchema", ""),
            (
                32,
                "flowcontrol.apiserver.k8s.io/v1beta3",
                "FlowSchema",
                "1.32 does not serve",
            ),
            (33, "resource.k8s.io/v1", "DeviceClass", "to 1.34 or later"),
            (34, "resource.k8s.io/v1", "DeviceClass", ""),
            (40, "apps/v1", "Future", ""),
        ] {
            let found = text(
                &app(&[&object(api_version, kind, "")]),
                &Cluster::of_minor(minor),
            );
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{kind}: {found}"
            );
        }
    }

    #[test]
    fn a_chart_that_asks_for_a_removed_api_is_trusted() {
        let mut installation = app(&[&object("policy/v1beta1", "PodSecurityPolicy", "")]);
        let template = br#"{{ if .Capabilities.APIVersions.Has "policy/v1beta1" }}"#;
        installation.0[0].manifest.chart = Some(charts::testing::chart(
            &[("templates/a.yaml", template)],
            "",
        ));
        assert_eq!(text(&installation, &Cluster::of_minor(34)), "");
    }

    #[test]
    fn a_custom_resource_needs_its_definition_in_time() {
        let spec = "spec: {group: a.io, names: {kind: Page}, versions: [{name: v1}, {name: v0, served: false}]}";
        let definition = object("apiextensions.k8s.io/v1", DEFINITION, spec);
        let page = object("a.io/v1", "Page", "");
        let of = |charts: &[&[&str]]| {
            let addons = charts.iter().map(|objects| chart("app", objects));
            text(&Installation(addons.collect()), &Cluster::of_minor(34))
        };
        assert!(of(&[&[&page]]).starts_with("nothing in the installer defines Page"));
        assert_eq!(of(&[&[&definition], &[&page]]), "");
        assert!(
            of(&[&[&definition], &[&page.replace("v1", "v0")]]).ends_with("use a.io/v1 instead")
        );
        assert!(of(&[&[&page], &[&definition]]).starts_with("the first installation"));
        assert!(of(&[&[&definition, &page]]).starts_with("the first installation"));
        assert_eq!(
            of(&[&[&definition, &annotated(&page, "helm.sh/hook: post-install")]]),
            ""
        );
        let in_crds = format!("{page}\n---\n# Source: app/crds/page.yaml\n{definition}");
        assert_eq!(of(&[&[&in_crds]]), "");
    }
}
