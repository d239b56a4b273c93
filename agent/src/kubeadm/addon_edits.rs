//! Edits the objects of an add-on, in its manifest or after Helm has created them. An edit returns whether it has changed the object.

use crate::kubernetes::health::workload::{Controller, Workload};
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::Container;
use quorate_proto::v1::Problem;
use serde::Deserialize;
use serde_json::{Value, json};

type Edit = fn(&mut Value) -> bool;

/// A container of a DaemonSet, as it is read and as it is edited. One that does not parse is left to the API server to refuse.
pub fn container(
    object: &mut Value,
    is_wanted: fn(&Container) -> bool,
) -> Option<(Container, &mut Value)> {
    if object["kind"] != "DaemonSet" {
        return None;
    }
    let all = object.pointer_mut("/spec/template/spec/containers")?;
    let all = all.as_array_mut()?.iter_mut();
    all.filter_map(|json| Some((Container::deserialize(&*json).ok()?, json)))
        .find(|(container, _)| is_wanted(container))
}

pub fn containers(daemon_sets: &[DaemonSet]) -> impl Iterator<Item = &Container> {
    let pods = daemon_sets.iter().flat_map(|it| &it.spec().template.spec);
    pods.flat_map(|pod| &pod.containers)
}

/// Appends variables to a container. The others stay as they are written.
pub fn add_variables(container: &mut Value, new: impl Iterator<Item = Value>) {
    let present = container["env"].as_array().into_iter().flatten().cloned();
    container["env"] = present.chain(new).collect();
}

/// Only candidates are parsed, and the documents that are not changed stay as they are written.
pub fn in_manifest(yaml: &str, is_candidate: impl Fn(&str) -> bool, edit: Edit) -> String {
    let changed = |text: &str| {
        // Kubernetes reads a file mode such as 0644 as octal.
        let options = serde_saphyr::options! { legacy_octal_numbers: true };
        let mut document: Value = quorate_proto::yaml::from_str_with_options(text, options).ok()?;
        let objects = match document.get_mut("items").and_then(Value::as_array_mut) {
            Some(items) => items.as_mut_slice(),
            None => std::slice::from_mut(&mut document),
        };
        let any = objects.iter_mut().map(edit).filter(|it| *it).count() > 0;
        // kubectl reads a whole file as JSON if it starts with a brace.
        any.then(|| format!("\n# With the node's address for the pod network.\n{document}"))
    };
    let documents = yaml.split("\n---").map(|text| {
        let edited = is_candidate(text).then(|| changed(text)).flatten();
        edited.unwrap_or_else(|| text.to_owned())
    });
    Vec::from_iter(documents).join("\n---")
}

pub async fn in_daemon_sets(
    client: &Client,
    workloads: &[Workload],
    edit: Edit,
) -> Result<(), Problem> {
    let patch = |daemon_set: &Verbatim<DaemonSet>| {
        let object = daemon_set.json();
        let mut patch = json!({
            "kind": "DaemonSet",
            "metadata": {"resourceVersion": object["metadata"]["resourceVersion"]},
            "spec": {"template": object["spec"]["template"]},
        });
        Ok(edit(&mut patch).then_some(patch))
    };
    let daemon_sets = workloads
        .iter()
        .filter(|it| it.kind == Controller::DaemonSet);
    for workload in daemon_sets {
        Api::namespaced(client.clone(), &workload.namespace)
            .update(&workload.name, patch)
            .await?;
    }
    Ok(())
}
