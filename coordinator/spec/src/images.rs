//! Lists the images that add-ons use, so that an unavailable one is reported before anything is installed.

use super::charts;
use super::syntax::is_word;
use quorate_proto::v1::Manifest;
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields of pods and pod templates that list containers.
const CONTAINERS: [&str; 2] = ["containers", "initContainers"];
const DOCKER: &str = "docker.io";
const DOCKER_INDEX: &str = "index.docker.io";

/// Returns fully qualified image names. Manifests that cannot be parsed are skipped.
pub fn of(manifests: &[Manifest]) -> Vec<String> {
    let mut found = BTreeSet::new();
    for manifest in manifests {
        let documents = charts::documents(&manifest.yaml).unwrap_or_default();
        for document in &documents {
            collect(document, &mut found);
        }
    }
    found.into_iter().collect()
}

fn collect(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            let lists = CONTAINERS
                .iter()
                .filter_map(|name| fields.get(*name)?.as_array());
            let images = lists.flatten().filter_map(|it| it["image"].as_str());
            // Skip template placeholders and other invalid names.
            found.extend(images.filter(|it| is_name(it)).map(full_name));
            fields.values().for_each(|value| collect(value, found));
        }
        Value::Array(items) => items.iter().for_each(|value| collect(value, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

pub fn is_name(image: &str) -> bool {
    is_word(image, b"._-/:@")
}

/// Adds the registry and tag that Docker lets users omit, as containerd does.
pub fn full_name(image: &str) -> String {
    let is_registry = |part: &str| part.contains(['.', ':']) || part == "localhost";
    let (registry, path) = match image.split_once('/') {
        Some((DOCKER_INDEX, rest)) => (DOCKER, rest),
        Some((first, rest)) if is_registry(first) => (first, rest),
        Some(_) | None => (DOCKER, image),
    };
    let library = match registry == DOCKER && !path.contains('/') {
        true => "library/",
        false => "",
    };
    let last = path.rsplit('/').next().unwrap_or(path);
    let tag = match last.contains([':', '@']) {
        true => "",
        false => ":latest",
    };
    format!("{registry}/{library}{path}{tag}")
}

/// Whether this is a repository's name in the registry. The limit leaves room for a host within the 255 bytes of an image's name.
pub fn is_repository(name: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_separator =
        |text: &str| [".", "_", "__"].contains(&text) || text.bytes().all(|byte| byte == b'-');
    let is_part = |part: &str| {
        part.starts_with(is_plain)
            && part.ends_with(is_plain)
            && part.split(is_plain).all(is_separator)
    };
    name.len() <= 180 && name.split('/').all(is_part)
}

pub fn is_tag(tag: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=128).contains(&tag.len()) && !tag.starts_with(['.', '-']) && tag.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_containerd_does_it() {
        for (image, full) in [
            ("busybox", "docker.io/library/busybox:latest"),
            ("docker.io/busybox:1.36", "docker.io/library/busybox:1.36"),
            (
                "flannel/flannel:v0.26.0",
                "docker.io/flannel/flannel:v0.26.0",
            ),
            ("index.docker.io/nginx:1", "docker.io/library/nginx:1"),
            ("localhost/own", "localhost/own:latest"),
            ("10.0.0.9:5000/a/b", "10.0.0.9:5000/a/b:latest"),
            ("quay.io/a/b@sha256:00", "quay.io/a/b@sha256:00"),
            ("registry.k8s.io/pause:3.10", "registry.k8s.io/pause:3.10"),
        ] {
            assert_eq!(full_name(image), full);
            assert_eq!(full_name(full), full);
        }
    }

    #[test]
    fn images_are_found_in_all_pod_templates() {
        let yaml = "
kind: DaemonSet
spec:
  template:
    spec:
      initContainers: [{name: a, image: 'quay.io/cni/install:v1'}]
      containers:
        - {name: b, image: quay.io/cni/node:v1}
        - {name: c, image: '{{ image }}'}
---
kind: CustomResourceDefinition
spec: {properties: {image: {type: string}, containers: {type: array}}}
---
kind: List
items: [{kind: Pod, spec: {containers: [{image: quay.io/cni/node:v1}, {image: busybox}]}}]
";
        let manifests = [yaml, "not: [yaml"].map(|yaml| Manifest {
            yaml: yaml.to_owned(),
            ..Manifest::default()
        });
        let expected = [
            "docker.io/library/busybox:latest",
            "quay.io/cni/install:v1",
            "quay.io/cni/node:v1",
        ];
        assert_eq!(of(&manifests), expected);
    }
}
