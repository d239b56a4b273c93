//! Finds the changes that the API server refuses in an update. See the `Validate…Update` functions in Kubernetes' `pkg/apis`.

use super::cluster::Cluster;
use super::difference::{self, normalized, quantity};
use super::finding::Finding;
use super::installation::{Object, Origin};
use super::storage::{self, CLAIM, Claim, StorageClass};
use super::update::Update;
use data_encoding::BASE64;
use quorate_proto::releases::Minor;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const MUTABLE_HISTORY_LIMIT: Minor = Minor(1, 33);
const CLASS_NAME: &str = "spec.storageClassName";
const TEMPLATES: &str = "spec.volumeClaimTemplates";
const SIZE: &str = "/spec/resources/requests/storage";

pub fn check(update: &Update<'_>, cluster: &Cluster) -> Vec<Finding> {
    let old_classes = storage::classes(update.previous, cluster.provides);
    let new_classes = storage::classes(update.next, cluster.provides);
    let mut findings = Vec::new();
    for change in update.changes() {
        let old = change.old;
        let Some(new) = change
            .new
            .filter(|new| is_updated(old) && new.origin != Origin::Hook)
        else {
            continue;
        };
        let mut paths = fields(old, new, cluster.kubernetes);
        if old.is(CLAIM) {
            let class = Claim::deserialize(&old.json)
                .ok()
                .and_then(|claim| claim.class_among(&old_classes));
            paths.retain(|path| *path != CLASS_NAME || !names_its_class(old, new, class));
        }
        for (old_claim, new_claim) in claims(old).zip(claims(new)) {
            let claim = Claim::deserialize(old_claim)
                .ok()
                .filter(|_| grows(old_claim, new_claim));
            let class = claim.and_then(|claim| claim.class_among(&old_classes));
            findings.extend(class.and_then(|class| refused_growth(new, class, &new_classes)));
        }
        let changed = paths.into_iter().filter_map(|path| {
            difference::first(
                path,
                &value(old, path),
                &value(change.old_again, path),
                &value(new, path),
            )
        });
        let changed = Vec::from_iter(changed);
        if !changed.is_empty() {
            let what =
                "the update fails, because it changes a field that Kubernetes holds immutable";
            findings.push(Finding::of(new, what, remedy(new)).with(&changed.join(", ")));
        }
    }
    findings
}

/// Whether the object is still there at the update, and is changed in place.
fn is_updated(object: &Object) -> bool {
    let expires = !object.field("spec.ttlSecondsAfterFinished").is_null();
    !object.is_custom() && object.origin != Origin::Hook && !expires
}

fn remedy(object: &Object) -> &'static str {
    match object.kind.as_str() {
        "Job" => "put the chart's version into the Job's name, or make it a hook",
        CLAIM | "PersistentVolume" | "StatefulSet" | "CustomResourceDefinition" => {
            "keep the previous value, because an object of another name would start without the data"
        }
        _ => "keep the previous value, or give the object a new name so that it is replaced",
    }
}

/// The dotted paths that must not differ between these versions of an object.
fn fields(old: &Object, new: &Object, kubernetes: Minor) -> Vec<&'static str> {
    let is_set = |object: &Object, path: &str| !value(object, path).is_null();
    let mut paths = always_immutable(&old.kind).to_vec();
    match old.kind.as_str() {
        "StatefulSet" if kubernetes < MUTABLE_HISTORY_LIMIT => {
            paths.push("spec.revisionHistoryLimit")
        }
        "Job" if old.field("spec.completionMode") != "Indexed" => paths.push("spec.completions"),
        "ConfigMap" | "Secret" if old.field("immutable") == true => {
            paths.extend(["immutable", "data", "binaryData"])
        }
        CLAIM if is_set(old, "spec.volumeName") => paths.push("spec.volumeName"),
        "PersistentVolume" if is_set(old, "spec.nodeAffinity") => paths.push("spec.nodeAffinity"),
        "Service" => {
            let both_are =
                |kind: &str| [old, new].map(|service| service.field("spec.type") == kind);
            // The API server keeps the address if the new version names none.
            if is_set(new, "spec.clusterIP") && both_are("ExternalName") == [false; 2] {
                paths.push("spec.clusterIP");
            }
            if both_are("LoadBalancer") == [true; 2] {
                paths.push("spec.loadBalancerClass");
            }
        }
        _ => {}
    }
    paths
}

fn always_immutable(kind: &str) -> &'static [&'static str] {
    match kind {
        "Deployment" | "DaemonSet" | "ReplicaSet" => &["spec.selector"],
        "StatefulSet" => &[
            "spec.selector",
            "spec.serviceName",
            TEMPLATES,
            "spec.podManagementPolicy",
        ],
        "Job" => &[
            "spec.selector",
            "spec.template",
            "spec.completionMode",
            "spec.podFailurePolicy",
            "spec.backoffLimitPerIndex",
            "spec.successPolicy",
            "spec.managedBy",
        ],
        CLAIM => &[
            CLASS_NAME,
            "spec.accessModes",
            "spec.volumeMode",
            "spec.selector",
            "spec.dataSource",
            "spec.dataSourceRef",
        ],
        "PersistentVolume" => &[
            "spec.hostPath",
            "spec.local",
            "spec.nfs",
            "spec.iscsi",
            "spec.csi",
            "spec.volumeMode",
        ],
        "Secret" => &["type"],
        "RoleBinding" | "ClusterRoleBinding" => &["roleRef"],
        "StorageClass" => &[
            "provisioner",
            "parameters",
            "reclaimPolicy",
            "volumeBindingMode",
        ],
        "VolumeAttributesClass" => &["driverName", "parameters"],
        "CSIDriver" => &["spec.attachRequired"],
        "PriorityClass" => &["value", "preemptionPolicy"],
        "IngressClass" => &["spec.controller"],
        "RuntimeClass" => &["handler"],
        "ResourceQuota" => &["spec.scopes"],
        "CustomResourceDefinition" => &["spec.scope", "spec.names.kind"],
        _ => &[],
    }
}

/// The field as the API server stores it.
fn value(object: &Object, path: &str) -> Value {
    let mut value = object.field(path).clone();
    if path == "data" && object.is("Secret") {
        let mut data: BTreeMap<&str, String> = object.read("data");
        let plain: BTreeMap<&str, &str> = object.read("stringData");
        data.extend(
            plain
                .into_iter()
                .map(|(key, text)| (key, BASE64.encode(text.as_bytes()))),
        );
        value = json!(data);
    }
    // quorate replaces a chart's StatefulSet for another size.
    if path == TEMPLATES && object.origin == Origin::Template {
        let templates = value.as_array_mut().into_iter().flatten();
        for size in templates.filter_map(|template| template.pointer_mut(SIZE)) {
            *size = json!("1");
        }
    }
    if path == "spec.completions" && value.is_null() && object.field("spec.parallelism").is_null() {
        value = json!(1);
    }
    normalized(path.rsplit('.').next().unwrap_or(path), &value)
}

/// A claim that names no class has got the default one, and may get any if there was none.
fn names_its_class(old: &Object, new: &Object, class: Option<&StorageClass>) -> bool {
    old.field(CLASS_NAME).is_null()
        && class.is_none_or(|class| *new.field(CLASS_NAME) == class.metadata.name)
}

/// The claim itself, or the templates of a StatefulSet.
fn claims(object: &Object) -> impl Iterator<Item = &Value> {
    let templates = object.field(TEMPLATES).as_array().into_iter().flatten();
    templates.chain(object.is(CLAIM).then_some(&object.json))
}

fn grows(old: &Value, new: &Value) -> bool {
    let size = |claim: &Value| claim.pointer(SIZE).and_then(quantity);
    size(old).zip(size(new)).is_some_and(|(old, new)| new > old)
}

fn refused_growth(
    new: &Object,
    class: &StorageClass,
    new_classes: &[StorageClass],
) -> Option<Finding> {
    let name = &class.metadata.name;
    let is_allowed = new_classes
        .iter()
        .any(|class| class.metadata.name == *name && class.allow_volume_expansion);
    let what = format!(
        "the update fails, because a claim grows and its storage class {name} does not allow that"
    );
    (!is_allowed).then(|| Finding::of(new, what, "keep the previous size"))
}

#[cfg(test)]
mod tests {
    use super::super::installation::testing::{annotated, app, object};
    use super::*;

    /// What is reported after the object's name.
    fn changed([old, old_again, new]: [&str; 3]) -> String {
        let class = object("storage.k8s.io/v1", "StorageClass", "provisioner: p");
        let class = annotated(
            &class,
            "storageclass.kubernetes.io/is-default-class: 'true'",
        )
        .replace("name: a", "name: own");
        let update = Update {
            previous: &app(&[&class, old]),
            previous_again: &app(&[&class, old_again]),
            next: &app(&[&class, new]),
        };
        let findings = check(&update, &Cluster::of_minor(34)).into_iter();
        findings
            .map(|finding| {
                finding
                    .subject
                    .split_once(": ")
                    .map_or(finding.next, |(_, paths)| paths.to_owned())
            })
            .collect()
    }

    #[test]
    fn changed_immutable_fields_are_named_and_defaults_are_no_change() {
        let template = |fields: &str| format!("spec: {{volumeClaimTemplates: [{{{fields}}}]}}");
        let sized = |size: &str| format!("spec: {{resources: {{requests: {{storage: {size}}}}}}}");
        let pod =
            |fields: &str| format!("spec: {{template: {{spec: {{containers: [{{{fields}}}]}}}}}}");
        for (kind, old, new, expected) in [
            (
                "Deployment",
                "spec: {selector: {matchLabels: {a: b}}}",
                "spec: {selector: {matchLabels: {a: b, c: ''}}}",
                "spec.selector.matchLabels.c",
            ),
            (
                "Deployment",
                "spec: {replicas: 1}",
                "spec: {replicas: 2}",
                "",
            ),
            (
                "StatefulSet",
                "spec: {serviceName: a}",
                "spec: {serviceName: b, podManagementPolicy: Parallel}",
                "spec.serviceName, spec.podManagementPolicy",
            ),
            (
                "StatefulSet",
                "spec: {}",
                "spec: {podManagementPolicy: OrderedReady, volumeClaimTemplates: [], revisionHistoryLimit: 3}",
                "",
            ),
            (
                "StatefulSet",
                &template(&sized("1Gi")),
                &template(&sized("2Gi")),
                "keep the previous size",
            ),
            (
                "StatefulSet",
                &template(&sized("2Gi")),
                &template(&sized("1Gi")),
                "",
            ),
            (
                "StatefulSet",
                &template(&sized("1Gi")),
                &template(&sized("1024Mi")),
                "",
            ),
            (
                "StatefulSet",
                &template("spec: {}"),
                &template(
                    "apiVersion: v1, kind: PersistentVolumeClaim, metadata: {annotations: null}, spec: {volumeMode: Filesystem}",
                ),
                "",
            ),
            (
                "Job",
                &pod("image: 'a:1'"),
                &pod("image: 'a:2'"),
                "spec.template.spec.containers[0].image",
            ),
            (
                "Job",
                &pod("image: 'a:1'"),
                &pod("image: 'a:1', imagePullPolicy: IfNotPresent, resources: {}"),
                "",
            ),
            ("Job", "spec: {}", "spec: {completions: 1}", ""),
            (
                CLAIM,
                "spec: {storageClassName: a}",
                "spec: {storageClassName: b}",
                CLASS_NAME,
            ),
            (CLAIM, "spec: {}", "spec: {storageClassName: b}", CLASS_NAME),
            (CLAIM, "spec: {}", "spec: {storageClassName: own}", ""),
            (
                CLAIM,
                &sized("1Gi"),
                &sized("2Gi"),
                "keep the previous size",
            ),
            (CLAIM, &sized("2Gi"), &sized("1Gi"), ""),
            (
                "Service",
                "spec: {}",
                "spec: {clusterIP: None}",
                "spec.clusterIP",
            ),
            (
                "Service",
                "spec: {clusterIP: 10.96.0.9}",
                "spec: {clusterIP: ''}",
                "",
            ),
            (
                "Service",
                "spec: {type: ExternalName}",
                "spec: {clusterIP: None}",
                "",
            ),
            (
                "RoleBinding",
                "roleRef: {name: a}",
                "roleRef: {name: b, apiGroup: rbac.authorization.k8s.io}",
                "roleRef.name",
            ),
            (
                "ConfigMap",
                "data: {a: b}",
                "data: {a: c}, immutable: true",
                "",
            ),
            (
                "ConfigMap",
                "data: {a: b}, immutable: true",
                "data: {a: c}, immutable: true",
                "data.a",
            ),
            (
                "Secret",
                "stringData: {a: b}, immutable: true",
                "data: {a: Yg==}, immutable: true, type: Opaque",
                "",
            ),
            ("Secret", "", "type: kubernetes.io/tls", "type"),
            (
                "StorageClass",
                "parameters: {a: b}",
                "parameters: {a: c}, reclaimPolicy: Delete",
                "parameters.a",
            ),
        ] {
            let [old, new] = [old, new].map(|fields| object("v1", kind, fields));
            assert_eq!(changed([&old, &old, &new]), expected, "{old} to {new}");
        }
    }

    #[test]
    fn the_claims_of_the_clusters_own_class_may_grow() {
        let version = |size: &str| {
            let spec = format!("spec: {{resources: {{requests: {{storage: {size}}}}}}}");
            let templates = format!("spec: {{volumeClaimTemplates: [{{{spec}}}]}}");
            app(&[
                &object("v1", CLAIM, &spec),
                &object("apps/v1", "StatefulSet", &templates),
            ])
        };
        let update = Update {
            previous: &version("1Gi"),
            previous_again: &version("1Gi"),
            next: &version("2Gi"),
        };
        let mut cluster = Cluster::of_minor(34);
        cluster.provides.local_class = true;
        assert_eq!(check(&update, &cluster), []);
    }

    #[test]
    fn neither_a_hook_nor_a_random_value_counts_and_the_latter_hides_no_other_change() {
        let job = |random: &str, image: &str| {
            object(
                "batch/v1",
                "Job",
                &format!("spec: {{template: {{a: {random}, b: {image}}}}}"),
            )
        };
        assert_eq!(
            changed([&job("1", "old"), &job("2", "old"), &job("3", "old")]),
            ""
        );
        assert_eq!(
            changed([&job("1", "old"), &job("2", "old"), &job("3", "new")]),
            "spec.template.b"
        );
        let hook = |image: &str| annotated(&job("1", image), "helm.sh/hook: pre-upgrade");
        assert_eq!(changed([&hook("old"), &hook("old"), &hook("new")]), "");
    }
}
