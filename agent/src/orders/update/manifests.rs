//! Adapts the static pod manifests that kubeadm generates to a running control plane, and compares them. Pure.

use crate::kubeadm::etcd_data_guard;
use crate::kubeadm::etcd_manifest::{self, arguments_mut, parse, to_yaml};
use crate::kubernetes::prelude::*;
use crate::orders::kubeadm::control_plane::images::tag_version;
use quorate_proto::releases::{Minor, Version};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::path::Path;

const OUR_ANNOTATIONS: &str = "quorate.dev/";
/// Changes with the mounted files, so that the kubelet recreates the pod.
const FILES_ANNOTATION: &str = "quorate.dev/files";
/// Matches `--initial-cluster`, `--initial-cluster-state` and `--initial-cluster-token`.
const MEMBERSHIP: &str = "--initial-cluster";

/// The generated manifest with quorate's annotations from the previous one. `files` is a checksum, if mounted files have changed.
pub fn annotated(generated: &str, previous: &str, files: Option<&str>) -> Result<String, Problem> {
    let mut pod = parse(generated)?;
    let previous = parse(previous)?;
    let annotations = previous["metadata"]["annotations"].as_object();
    for (key, value) in annotations.into_iter().flatten() {
        if key.starts_with(OUR_ANNOTATIONS) {
            pod["metadata"]["annotations"][key] = value.clone();
        }
    }
    if let Some(checksum) = files {
        pod["metadata"]["annotations"][FILES_ANNOTATION] = json!(checksum);
    }
    to_yaml(&pod)
}

/// The generated manifest with the member's initial cluster and data guard. The image stays if the new one has a lower version,
/// unless the user has `chosen` another patch release.
pub fn for_member(generated: &str, current: &str, chosen: bool) -> Result<String, Problem> {
    let mut pod = parse(generated)?;
    let mut before = parse(current)?;
    let is_membership = |it: &Value| it.as_str().is_some_and(|it| it.starts_with(MEMBERSHIP));
    let command = arguments_mut(&mut pod)?;
    command.retain(|it| !is_membership(it));
    let kept = arguments_mut(&mut before)?;
    kept.retain(is_membership);
    command.append(kept);
    if lowers_etcd(current, generated) || (!chosen && lowers_patch(current, generated)) {
        pod["spec"]["containers"][0]["image"] = json!(etcd_manifest::image(current)?);
    }
    let text = to_yaml(&pod)?;
    match etcd_data_guard::has_data_guard(current) {
        true => Ok(etcd_data_guard::kept(&text)?.unwrap_or(text)),
        false => Ok(text),
    }
}

/// The manifest with this image of etcd, unless it has a later one.
pub fn raised_to(manifest: &str, image: &str) -> Result<String, Problem> {
    let mut pod = parse(manifest)?;
    if let Some(field) = pod.pointer_mut("/spec/containers/0/image") {
        *field = json!(image);
    }
    let raised = to_yaml(&pod)?;
    Ok(if lowers_patch(manifest, &raised) {
        manifest.to_owned()
    } else {
        raised
    })
}

fn lowers_patch(from: &str, to: &str) -> bool {
    let versions = etcd_version(from).zip(etcd_version(to));
    versions.is_some_and(|(from, to)| to < from)
}

/// Whether `to` has a lower minor version of etcd than `from`.
pub fn lowers_etcd(from: &str, to: &str) -> bool {
    let versions = etcd_version(from).zip(etcd_version(to));
    versions.is_some_and(|(from, to)| Minor::of(to) < Minor::of(from))
}

pub fn etcd_version(manifest: &str) -> Option<Version> {
    tag_version(&etcd_manifest::image(manifest).ok()?)
}

/// Whether the pod mounts this file, or a directory that contains it.
pub fn mounts(manifest: &str, file: &str) -> bool {
    etcd_manifest::read(manifest).is_ok_and(|pod| {
        pod.host_paths()
            .any(|path| Path::new(file).starts_with(path))
    })
}

/// Whether a container with this command line was made from the manifest. The kubelet expands variables, so those words are not compared.
pub fn is_run_by(manifest: &str, arguments: &[String]) -> bool {
    let pod = parse(manifest).unwrap_or_default();
    let container = &pod["spec"]["containers"][0];
    // Read as a `Pod`, one word that is no string would make the whole manifest unreadable.
    let words = |key: &str| {
        container[key]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    };
    let wanted = Vec::from_iter(words("command").chain(words("args")));
    let mut pairs = wanted.iter().rev().zip(arguments.iter().rev());
    wanted.len() <= arguments.len()
        && pairs.all(|(wanted, it)| wanted == it || wanted.contains('$'))
}

/// Whether two manifests differ only in formatting, empty fields, and the order of flags and volumes.
pub fn same(one: &str, other: &str) -> bool {
    let normal = |text: &str| parse(text).ok().map(|pod| normalized("", pod));
    normal(one).is_some_and(|one| Some(one) == normal(other))
}

fn normalized(key: &str, value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(key, value)| {
                let value = normalized(&key, value);
                (key, value)
            });
            Value::Object(
                fields
                    .filter(|it| !it.1.is_null() && it.1 != json!({}))
                    .collect(),
            )
        }
        Value::Array(items) => {
            let mut items: Vec<Value> = items.into_iter().map(|it| normalized("", it)).collect();
            if matches!(key, "command" | "volumes" | "volumeMounts") {
                // The sort is stable, because the order of a repeated flag matters.
                items.sort_by_key(|it| {
                    let name = it.as_str().or(it["name"].as_str()).unwrap_or_default();
                    name.split('=').next().map(str::to_owned)
                });
            }
            Value::Array(items)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubeadm::etcd_manifest::SAMPLE;

    fn generated() -> String {
        let alone = SAMPLE.replace("n1=https://10.77.0.11:2380,", "");
        alone.replace("    - --initial-cluster-state=existing\n", "")
    }

    #[test]
    fn a_container_has_the_flags_of_its_manifest() {
        let manifest = |flags: &str| {
            format!("kind: Pod\nspec:\n  containers:\n  - command: [etcd, {flags}]\n")
        };
        let running = ["etcd", "--a=1", "--b=n1"].map(str::to_owned);
        assert!(is_run_by(&manifest("--a=1, --b=n1"), &running));
        assert!(is_run_by(&manifest("--a=1, --b=$(NAME)"), &running));
        for other in ["--a=2, --b=n1", "--a=1", "--a=1, --b=n1, --c"] {
            assert!(!is_run_by(&manifest(other), &running), "{other}");
        }
    }

    #[test]
    fn an_unchanged_member_keeps_its_manifest() {
        let current = etcd_data_guard::kept(SAMPLE).unwrap().unwrap();
        assert!(!same(&generated(), &current));
        assert!(same(
            &for_member(&generated(), &current, false).unwrap(),
            &current
        ));
    }

    #[test]
    fn etcd_is_upgraded_but_never_lowered_by_a_minor_version() {
        let newer = SAMPLE.replace("3.5.24", "3.6.5");
        for (generated, current) in [(newer.as_str(), SAMPLE), (SAMPLE, newer.as_str())] {
            let manifest = for_member(generated, current, true).unwrap();
            assert_eq!(etcd_version(&manifest), Some((3, 6, 5)));
        }
    }

    #[test]
    fn a_changed_file_restarts_a_pod_once() {
        let changed = annotated(SAMPLE, SAMPLE, Some("sha256-1")).unwrap();
        assert!(!same(&changed, SAMPLE));
        assert!(same(&annotated(SAMPLE, &changed, None).unwrap(), &changed));
        let guarded = etcd_data_guard::kept(SAMPLE).unwrap().unwrap();
        assert!(mounts(&guarded, "/var/lib/etcd/member/x"));
        assert!(!mounts(&guarded, "/var/lib/etcd/members"));
    }

    #[test]
    fn only_the_users_own_tag_lowers_the_patch_release_of_etcd() {
        let patched = raised_to(SAMPLE, "m.example:5000/etcd:3.5.32-0").unwrap();
        for (chosen, patch) in [(false, 32), (true, 24)] {
            let manifest = for_member(SAMPLE, &patched, chosen).unwrap();
            assert_eq!(etcd_version(&manifest), Some((3, 5, patch)));
        }
        assert_eq!(
            raised_to(&patched, "m.example/etcd:3.5.26-0").unwrap(),
            patched
        );
    }
}
