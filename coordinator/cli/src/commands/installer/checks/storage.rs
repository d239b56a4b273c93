//! Finds the volume claims that no storage class and no volume of the installer can serve, and those that tie pods to one machine.

use super::cluster::Provided;
use super::finding::Finding;
use super::installation::{Installation, Metadata, Object, nested_fields};
use quorate_proto::volumes::{CLASS, PROVISIONER};
use quorate_spec::charts;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

pub const CLAIM: &str = "PersistentVolumeClaim";
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// The access modes that are meant for pods on several nodes.
const SHARED_MODES: [&str; 2] = ["ReadWriteMany", "ReadOnlyMany"];
const DEFAULT_CLASS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];
/// An annotation that names a claim's class. It takes precedence over `storageClassName`.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StorageClass {
    kind: String,
    pub metadata: Metadata,
    provisioner: String,
    pub allow_volume_expansion: bool,
}

#[derive(Deserialize)]
pub struct Claim {
    #[serde(default)]
    metadata: Metadata,
    spec: ClaimSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClaimSpec {
    storage_class_name: Option<String>,
    volume_name: String,
    access_modes: Vec<String>,
    volume_mode: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct VolumeSpec {
    storage_class_name: String,
    claim_ref: Metadata,
}

pub fn check(installation: &Installation, provided: Provided) -> Vec<Finding> {
    let classes = classes(installation, provided);
    let mut findings = Vec::new();
    for object in installation.objects() {
        for claim in claims(object) {
            let class = claim.class_among(&classes);
            let provisioner = class.map_or(NO_PROVISIONER, |class| &class.provisioner);
            let class_name = class
                .map(|class| class.metadata.name.as_str())
                .or(claim.class_name());
            let mut volumes = installation.builtin("PersistentVolume");
            if volumes.any(|volume| claim.fits(class_name, volume)) {
                continue;
            }
            findings.extend(match provisioner {
                NO_PROVISIONER => Some(unserved(object, class_name)),
                PROVISIONER => of_directory(installation, object, &claim),
                _ => None,
            });
        }
    }
    findings
}

/// Whether the add-ons or the charts have a class or a volume.
pub fn has_own(installation: &Installation) -> bool {
    let classes = classes(installation, Provided::default());
    !classes.is_empty() || installation.builtin("PersistentVolume").next().is_some()
}

fn of_directory(installation: &Installation, object: &Object, claim: &Claim) -> Option<Finding> {
    if claim.spec.volume_mode == "Block" {
        return Some(Finding::of(
            object,
            format!(
                "a claim gets no volume, because the storage class {CLASS} cannot serve a block device"
            ),
            "ask for a file system, or add a provisioner for this claim to kubernetes.addons in the cluster file",
        ));
    }
    let is_shared = object.is(CLAIM) && claim.is_shared();
    let mut users = installation
        .objects()
        .filter(|it| is_shared && mounts(it, &claim.metadata.name));
    let spread = users.find(|it| needs_several_nodes(it))?;
    Some(Finding::of(
        spread,
        format!(
            "pods may never start, because they must run on several machines and the storage class {CLASS} serves their shared claim on one"
        ),
        "let the pods share a machine, or add a provisioner of network storage for this claim to kubernetes.addons in the cluster file",
    ))
}

fn mounts(object: &Object, claim: &str) -> bool {
    let mut fields = nested_fields(&object.json).into_iter();
    fields.any(|(key, field)| key == "persistentVolumeClaim" && field["claimName"] == claim)
}

fn needs_several_nodes(workload: &Object) -> bool {
    let apart = "spec.template.spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution";
    let has_rule = workload
        .field(apart)
        .as_array()
        .is_some_and(|rules| !rules.is_empty());
    let has_replicas = workload
        .field("spec.replicas")
        .as_u64()
        .is_some_and(|count| count > 1);
    workload.is("DaemonSet") || (has_rule && has_replicas)
}

fn unserved(object: &Object, class_name: Option<&str>) -> Finding {
    match class_name {
        None => Finding::of(
            object,
            "a claim gets no volume, because the cluster has no default storage class",
            "set storage.local to true in the cluster file, or add a provisioner with a default StorageClass to its kubernetes.addons",
        ),
        Some("") => Finding::of(
            object,
            "a claim gets no volume, because its storageClassName is empty and no PersistentVolume fits it",
            "leave storageClassName out for the default class, or add a PersistentVolume to the chart",
        ),
        Some(name) => Finding::of(
            object,
            format!(
                "a claim gets no volume, because nothing in the installer provides volumes of the storage class {name}"
            ),
            "name another class in the chart's values, or add a provisioner of this one to kubernetes.addons in the cluster file",
        ),
    }
}

/// Longhorn creates its class from the text in a ConfigMap.
pub fn classes(installation: &Installation, provided: Provided) -> Vec<StorageClass> {
    let mut documents = Vec::from_iter(
        installation
            .builtin("StorageClass")
            .map(|class| class.json.clone()),
    );
    for map in installation.builtin("ConfigMap") {
        let texts = map.read::<BTreeMap<&str, &str>>("data").into_values();
        for text in texts.filter(|text| text.contains("kind: StorageClass")) {
            documents.extend(charts::documents(text).unwrap_or_default());
        }
    }
    let mut classes = Vec::from_iter(
        documents
            .iter()
            .filter_map(|document| StorageClass::deserialize(document).ok()),
    );
    classes.retain(|class| class.kind == "StorageClass");
    // It comes last, because it is the default only if no other class is.
    classes.extend(provided.local_class.then(StorageClass::local));
    classes
}

/// The object itself, or its templates: those of a StatefulSet, an ephemeral volume or a custom resource.
fn claims(object: &Object) -> Vec<Claim> {
    let mut found = Vec::from_iter(object.is(CLAIM).then_some(&object.json));
    for (key, field) in nested_fields(&object.json) {
        match key {
            "volumeClaimTemplate" => found.push(field),
            "volumeClaimTemplates" => found.extend(field.as_array().into_iter().flatten()),
            _ => {}
        }
    }
    found
        .into_iter()
        .filter_map(|claim| Claim::deserialize(claim).ok())
        .collect()
}

impl StorageClass {
    fn local() -> Self {
        let annotations = BTreeMap::from([(DEFAULT_CLASS[0].to_owned(), Value::from("true"))]);
        let metadata = Metadata {
            name: CLASS.to_owned(),
            annotations,
            ..Metadata::default()
        };
        StorageClass {
            metadata,
            provisioner: PROVISIONER.to_owned(),
            allow_volume_expansion: true,
            ..StorageClass::default()
        }
    }

    fn is_default(&self) -> bool {
        DEFAULT_CLASS
            .iter()
            .any(|key| self.metadata.annotation(key) == Some("true"))
    }
}

impl Claim {
    /// `None` stands for the default class, and an empty name for no class.
    fn class_name(&self) -> Option<&str> {
        let annotated = self.metadata.annotation(CLASS_ANNOTATION);
        annotated.or(self.spec.storage_class_name.as_deref())
    }

    pub fn class_among<'a>(&self, classes: &'a [StorageClass]) -> Option<&'a StorageClass> {
        classes.iter().find(|class| match self.class_name() {
            Some(name) => class.metadata.name == name,
            None => class.is_default(),
        })
    }

    fn is_shared(&self) -> bool {
        let mut modes = self.spec.access_modes.iter();
        modes.any(|mode| SHARED_MODES.contains(&mode.as_str()))
    }

    /// The name of a template's claim starts with that of the template.
    fn fits(&self, class_name: Option<&str>, volume: &Object) -> bool {
        let spec: VolumeSpec = volume.read("spec");
        if !spec.claim_ref.name.is_empty() {
            return spec.claim_ref.name.starts_with(&self.metadata.name);
        }
        let is_wanted = ["", &volume.metadata.name].contains(&self.spec.volume_name.as_str());
        is_wanted && spec.storage_class_name == class_name.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::installation::testing::{annotated, app, object};
    use super::*;

    fn claim(spec: &str) -> String {
        object("v1", CLAIM, &format!("spec: {{{spec}}}"))
    }

    #[test]
    fn a_claim_needs_a_class_that_provisions_or_a_volume_that_fits() {
        let class = object("storage.k8s.io/v1", "StorageClass", "provisioner: p");
        let default = annotated(&class, &format!("{}: 'true'", DEFAULT_CLASS[0]));
        let manual = class.replace(": p}", &format!(": {NO_PROVISIONER}}}"));
        let volume = |spec: &str| object("v1", "PersistentVolume", &format!("spec: {{{spec}}}"));
        let longhorn = object(
            "v1",
            "ConfigMap",
            r#"data: {a: "kind: StorageClass\nmetadata: {name: a}"}"#,
        );
        for (spec, provider, is_served) in [
            ("", "", false),
            ("", &class, false),
            ("", &default, true),
            ("storageClassName: null", &default, true),
            ("storageClassName: ''", &default, false),
            ("storageClassName: b", &default, false),
            ("storageClassName: a", &class, true),
            ("storageClassName: a", &longhorn, true),
            ("storageClassName: a", &manual, false),
            ("storageClassName: a", &volume("storageClassName: a"), true),
            ("", &volume(""), true),
            ("volumeName: b", &volume(""), false),
            ("", &volume("claimRef: {name: a}"), true),
            ("", &volume("claimRef: {name: b}"), false),
        ] {
            let findings = check(&app(&[&claim(spec), provider]), Provided::default());
            assert_eq!(findings.is_empty(), is_served, "{spec} with {provider}");
        }
    }

    #[test]
    fn the_clusters_own_class_serves_only_file_systems() {
        let class = object("storage.k8s.io/v1", "StorageClass", "provisioner: p");
        let default = annotated(&class, &format!("{}: 'true'", DEFAULT_CLASS[0]));
        let provided = Provided {
            local_class: true,
            ..Provided::default()
        };
        for (spec, provider, is_served) in [
            ("accessModes: [ReadWriteOnce, ReadWriteOncePod]", "", true),
            ("storageClassName: quorate-local", "", true),
            ("accessModes: [ReadWriteOnce, ReadOnlyMany]", "", true),
            ("volumeMode: Block", "", false),
            ("accessModes: [ReadWriteMany]", &class, true),
            ("volumeMode: Block", &default, true),
        ] {
            let findings = check(&app(&[&claim(spec), provider]), provided);
            assert_eq!(findings.is_empty(), is_served, "{spec} with {provider}");
        }
    }

    #[test]
    fn a_shared_claim_is_reported_only_for_pods_that_must_be_apart() {
        let provided = Provided {
            local_class: true,
            ..Provided::default()
        };
        let rule =
            "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{}]}}";
        for (kind, name, fields, is_reported) in [
            ("Deployment", "a", "", false),
            ("Deployment", "a", rule, true),
            ("DaemonSet", "a", "", true),
            ("DaemonSet", "b", "", false),
        ] {
            let pod =
                format!("volumes: [{{persistentVolumeClaim: {{claimName: {name}}}}}], {fields}");
            let spec = format!("spec: {{replicas: 2, template: {{spec: {{{pod}}}}}}}");
            let objects = app(&[
                &claim("accessModes: [ReadWriteMany]"),
                &object("apps/v1", kind, &spec),
            ]);
            assert_eq!(
                check(&objects, provided).len(),
                usize::from(is_reported),
                "{kind} {pod}"
            );
        }
    }

    #[test]
    fn templates_are_claims_and_the_clusters_own_class_serves_them() {
        let installation = app(&[
            &object(
                "apps/v1",
                "StatefulSet",
                "spec: {volumeClaimTemplates: [{spec: {}}]}",
            ),
            &object(
                "a.io/v1",
                "Prometheus",
                "spec: {storage: {volumeClaimTemplate: {spec: {}}}}",
            ),
            &object(
                "apiextensions.k8s.io/v1",
                "CustomResourceDefinition",
                "spec: {volumeClaimTemplate: {type: object}}",
            ),
        ]);
        let subjects = check(&installation, Provided::default())
            .into_iter()
            .map(|finding| finding.subject);
        assert_eq!(Vec::from_iter(subjects), ["StatefulSet a", "Prometheus a"]);
        let provided = Provided {
            local_class: true,
            ..Provided::default()
        };
        assert_eq!(check(&installation, provided), []);
    }
}
