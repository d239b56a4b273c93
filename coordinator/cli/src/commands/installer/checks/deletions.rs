//! Names what the previous installer has and the next one lacks, and what the update does with it.

use super::finding::Finding;
use super::installation::{Object, Origin};
use super::storage::CLAIM;
use super::update::{Change, Update, namespace};

const RESOURCE_POLICY: &str = "helm.sh/resource-policy";
/// The kinds that `keepData` always keeps.
const DATA: [&str; 5] = [
    CLAIM,
    "PersistentVolume",
    "Namespace",
    "CustomResourceDefinition",
    "Secret",
];
const IF_UNINTENDED: &str = "if that is not intended, keep it in the chart under the same name";

#[derive(Debug, PartialEq)]
enum Fate {
    Deleted,
    DeletedWithData,
    /// The claims of a StatefulSet outlive it.
    DeletedWithoutClaims,
    /// Only the cluster knows what an operator has made of a custom resource.
    KeptIfItHasClaims,
    Kept,
}

pub fn check(update: &Update<'_>) -> Vec<Finding> {
    let mut findings = of_whole_addons(update);
    for change in update.changes().iter().filter(|change| is_dropped(change)) {
        let keeps_data = change
            .addon
            .manifest
            .chart
            .iter()
            .any(|chart| chart.keep_data);
        let (what, next) = match fate(change.old, keeps_data) {
            Fate::Deleted => (
                "the update deletes an object that the chart no longer has",
                IF_UNINTENDED,
            ),
            Fate::DeletedWithData => (
                "the update deletes an object that the chart no longer has, together with its data",
                "keep it in the chart under the same name, or set `keepData: true` for the add-on",
            ),
            Fate::DeletedWithoutClaims => (
                "the update deletes a StatefulSet; its claims stay, but a StatefulSet of another name starts with empty ones",
                IF_UNINTENDED,
            ),
            Fate::KeptIfItHasClaims => (
                "the update deletes a custom resource, unless it owns a claim or pods that use one, in which case keepData keeps it",
                IF_UNINTENDED,
            ),
            Fate::Kept => (
                "the chart no longer has an object that may hold data; the update keeps it, but moves nothing to a successor",
                "if the application needs its data, keep it in the chart under the same name",
            ),
        };
        findings.push(Finding::of(change.old, what, next));
    }
    findings
}

fn of_whole_addons(update: &Update<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for previous in &update.previous.0 {
        let name = &previous.manifest.name;
        let next = update.next.addon(name);
        match (next, namespace(previous)) {
            (None, _) => findings.push(Finding::of_whole(
                name.clone(),
                "the installer no longer has a chart or an add-on, and the update does not uninstall it",
                "if it has a new name, give it the previous one with `name`; to remove a chart's objects, ship it without templates",
            )),
            (Some(next), Some(old)) if namespace(next) != Some(old) => findings.push(Finding::of_whole(
                format!("chart {name}"),
                "an update cannot move a chart to another namespace",
                format!("set `namespace: {old}` again"),
            )),
            (Some(_), _) => {}
        }
    }
    findings
}

/// Helm deletes only what is a template of the release, and a hook is none.
fn is_dropped(change: &Change<'_>) -> bool {
    change.old.origin == Origin::Template && change.new.is_none_or(|new| new.origin == Origin::Hook)
}

fn fate(object: &Object, keeps_data: bool) -> Fate {
    let has_claims =
        object.is("StatefulSet") && object.field("spec.volumeClaimTemplates").get(0).is_some();
    let owns_claims = has_claims
        && object.field("spec.persistentVolumeClaimRetentionPolicy.whenDeleted") == "Delete";
    let holds_data = owns_claims || DATA.iter().any(|kind| object.is(kind));
    if object.metadata.annotation(RESOURCE_POLICY) == Some("keep") || (holds_data && keeps_data) {
        Fate::Kept
    } else if holds_data {
        Fate::DeletedWithData
    } else if has_claims {
        Fate::DeletedWithoutClaims
    } else if object.is_custom() && keeps_data {
        Fate::KeptIfItHasClaims
    } else {
        Fate::Deleted
    }
}

#[cfg(test)]
mod tests {
    use super::super::installation::Installation;
    use super::super::installation::testing::{annotated, app, chart, object};
    use super::*;

    #[test]
    fn what_holds_data_is_kept_with_keep_data() {
        let service = object("v1", "Service", "");
        let set = |more: &str| {
            object(
                "apps/v1",
                "StatefulSet",
                &format!("spec: {{volumeClaimTemplates: [{{}}], {more}}}"),
            )
        };
        for (text, expected) in [
            (service.clone(), [Fate::Deleted, Fate::Deleted]),
            (
                annotated(&service, "helm.sh/resource-policy: keep"),
                [Fate::Kept, Fate::Kept],
            ),
            (
                object("v1", "Secret", ""),
                [Fate::Kept, Fate::DeletedWithData],
            ),
            (
                object("a.io/v1", "Db", ""),
                [Fate::KeptIfItHasClaims, Fate::Deleted],
            ),
            (
                set(""),
                [Fate::DeletedWithoutClaims, Fate::DeletedWithoutClaims],
            ),
            (
                set("persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}"),
                [Fate::Kept, Fate::DeletedWithData],
            ),
        ] {
            let addon = chart("app", &[&text]);
            assert_eq!(
                [true, false].map(|keeps_data| fate(&addon.objects[0], keeps_data)),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn hooks_random_names_and_new_api_versions_are_no_deletions() {
        let hook = annotated(&object("batch/v1", "Job", ""), "helm.sh/hook: pre-upgrade");
        let scaler = object("autoscaling/v1", "HorizontalPodAutoscaler", "");
        let service = object("v1", "Service", "");
        let previous = |random: &str| {
            let pod = object("v1", "Pod", "").replace("name: a", random);
            app(&[&hook, &scaler, &service, &pod])
        };
        let places = |next: &Installation| {
            let findings = check(&Update {
                previous: &previous("name: b"),
                previous_again: &previous("name: c"),
                next,
            });
            Vec::from_iter(
                findings
                    .into_iter()
                    .map(|finding| format!("{}, {}", finding.owner, finding.subject)),
            )
        };
        assert_eq!(
            places(&app(&[&scaler.replace("v1", "v2")])),
            ["chart app, Service a"]
        );
        assert_eq!(
            places(&Installation(vec![chart("renamed", &[])])),
            ["app, "]
        );
    }
}
