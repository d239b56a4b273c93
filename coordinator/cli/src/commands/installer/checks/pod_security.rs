//! Finds the pods that the Pod Security level of their namespace refuses.

use super::cluster::Cluster;
use super::finding::Finding;
use super::installation::{Installation, Object};
use super::pod_standards::Pod;
use quorate_proto::kubeadm::security::{self, ENFORCE_LABEL, EXEMPT_NAMESPACE, PodSecurity};
use quorate_spec::charts;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Parts of the images that create pods with access to the host while they run.
const CREATORS: [&str; 3] = ["local-path-provisioner", "rook/ceph", "provisioner-localpv"];

/// What decides the level of a namespace.
#[derive(Clone, Copy)]
enum Setting {
    /// The cluster file's `security`, or `podSecurity` of an add-on.
    Field,
    /// A label of a Namespace among the objects, which overrides the fields.
    Label,
}

pub fn check(installation: &Installation, cluster: &Cluster) -> Vec<Finding> {
    let levels = levels(installation);
    let mut findings = Vec::new();
    for addon in &installation.0 {
        for object in &addon.objects {
            let namespace = &object.metadata.namespace;
            let (level, setting) = levels
                .get(namespace)
                .copied()
                .unwrap_or((cluster.pod_security, Setting::Field));
            let Some((needed, reasons)) =
                need(object, cluster).filter(|(needed, _)| *needed < level)
            else {
                continue;
            };
            let is_own = addon
                .manifest
                .chart
                .iter()
                .all(|chart| chart.namespace == *namespace);
            let remedy = match setting {
                Setting::Field if is_own => {
                    format!("set `podSecurity: {needed}` for the {}", object.owner)
                }
                Setting::Field | Setting::Label => {
                    format!("give the Namespace {namespace} the label {ENFORCE_LABEL}: {needed}")
                }
            };
            let what =
                format!("the Pod Security level {level} of the namespace {namespace} refuses pods");
            findings.push(
                Finding::of(object, what, format!("change the pods, or {remedy}"))
                    .with(&reasons.join(", ")),
            );
        }
    }
    findings
}

fn levels(installation: &Installation) -> BTreeMap<String, (PodSecurity, Setting)> {
    let addons = Vec::from_iter(installation.0.iter().map(|addon| addon.manifest.clone()));
    let of_fields =
        security::namespace_levels(&addons, |yaml| charts::documents(yaml).unwrap_or_default());
    let mut levels = BTreeMap::from_iter(
        of_fields
            .into_iter()
            .map(|(name, level)| (name, (level, Setting::Field))),
    );
    for namespace in installation.builtin("Namespace") {
        let label = namespace.metadata.labels.get(ENFORCE_LABEL);
        if let Some(level) = label.and_then(|label| PodSecurity::deserialize(label).ok()) {
            levels.insert(namespace.metadata.name.clone(), (level, Setting::Label));
        }
    }
    levels.insert(
        EXEMPT_NAMESPACE.to_owned(),
        (PodSecurity::Privileged, Setting::Field),
    );
    levels
}

/// The strictest level that admits the object's pods, and the reasons.
fn need(object: &Object, cluster: &Cluster) -> Option<(PodSecurity, Vec<&'static str>)> {
    let pod = match object.kind.as_str() {
        _ if object.is_custom() => return None,
        "Pod" => &object.json,
        "CronJob" => object.field("spec.jobTemplate.spec.template"),
        _ => object.field("spec.template"),
    };
    let pod = Pod::deserialize(pod).ok()?;
    if pod
        .images()
        .any(|image| CREATORS.iter().any(|part| image.contains(part)))
    {
        return Some((
            PodSecurity::Privileged,
            vec!["it creates pods that use the host"],
        ));
    }
    Some(pod.strictest_level(cluster.kubernetes))
}

#[cfg(test)]
mod tests {
    use super::super::installation::testing::{app, object};
    use super::*;

    #[test]
    fn the_level_comes_from_a_label_the_charts_field_or_the_cluster() {
        let job = object(
            "batch/v1",
            "CronJob",
            "spec: {jobTemplate: {spec: {template: {spec: {hostPID: true, volumes: null}}}}}",
        );
        let placed =
            |namespace: &str| job.replace("name: a", &format!("name: a, namespace: {namespace}"));
        let labelled = |level: &str| {
            format!(
                "{{apiVersion: v1, kind: Namespace, metadata: {{name: app, labels: {{{ENFORCE_LABEL}: {level}}}}}}}"
            )
        };
        let next = |objects: &[&str], field: &str| {
            let mut installation = app(objects);
            installation.0[0].manifest.pod_security = field.to_owned();
            String::from_iter(
                check(&installation, &Cluster::of_minor(34))
                    .into_iter()
                    .map(|finding| finding.next),
            )
        };
        assert!(next(&[&job], "").ends_with("set `podSecurity: privileged` for the chart app"));
        assert_eq!(next(&[&job], "privileged"), "");
        assert_eq!(next(&[&placed("kube-system")], ""), "");
        assert_eq!(next(&[&job, &labelled("privileged")], ""), "");
        assert!(
            next(&[&job, &labelled("baseline")], "privileged").contains("Namespace app the label")
        );
        assert!(next(&[&placed("other")], "privileged").contains("Namespace other the label"));
        let plain = object("v1", "Pod", "spec: {containers: [{image: a}]}");
        assert_eq!(next(&[&plain], ""), "");
        assert!(next(&[&plain], "restricted").contains("podSecurity: baseline"));
    }
}
