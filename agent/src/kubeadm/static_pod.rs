//! Restarts a control plane component that reads its kubeconfig only at startup.
//!
//! An annotation in the manifest holds a hash of the kubeconfig, and the kubelet recreates a static pod when its manifest changes.
//! Unlike moving the manifest away and back, this takes one rename and the file is never absent. Unlike killing the process, it does
//! not depend on the container runtime. The kubeconfig is mounted as a single file, so only a new container sees its replacement.

use super::wait::until_started;
use crate::context::Context;
use crate::host::files;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

const ANNOTATION: &str = "quorate.dev/kubeconfig";
/// The number of hash bytes in the annotation, enough to detect a changed file.
const HASH_BYTES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    ControllerManager,
    Scheduler,
}

impl Component {
    pub const ALL: [Component; 2] = [Component::ControllerManager, Component::Scheduler];

    pub fn kubeconfig(self) -> &'static str {
        match self {
            Component::ControllerManager => "controller-manager.conf",
            Component::Scheduler => "scheduler.conf",
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Component::ControllerManager => "kube-controller-manager",
            Component::Scheduler => "kube-scheduler",
        }
    }
}

/// Restarts the components whose kubeconfig has changed, and waits until they are ready. They restart in parallel, because the kubelet
/// takes half a minute for each.
pub async fn restart(context: &Context, components: &[Component]) -> Result<(), Problem> {
    let mut begun = Vec::new();
    for component in components {
        begun.extend(trigger_restart(context, *component)?.map(|checksum| (*component, checksum)));
    }
    for (component, checksum) in begun {
        wait_ready(context, component, &checksum).await?;
    }
    Ok(())
}

/// Triggers the restart, and returns the annotation value that the new pod will have. `None` if the component has no manifest.
pub fn trigger_restart(context: &Context, component: Component) -> Result<Option<String>, Problem> {
    let paths = &context.paths;
    let manifest = paths.manifests().join(format!("{}.yaml", component.name()));
    let Some(bytes) = files::read_optional(&manifest)? else {
        return Ok(None);
    };
    let checksum = checksum(&files::read(&paths.kubernetes(component.kubeconfig()))?);
    let annotated = annotated(&String::from_utf8_lossy(&bytes), &checksum).map_err(|reason| {
        Problem::new(
            Code::Manifest,
            format!("cannot update the static pod manifest: {reason}"),
        )
        .at(manifest.display().to_string())
        .because("the manifest was edited by hand")
    })?;
    if let Some(text) = annotated {
        context.say(format!("restarting {}", component.name()));
        files::write_like(&manifest, &manifest, text.as_bytes())?;
    }
    Ok(Some(checksum))
}

async fn wait_ready(
    context: &Context,
    component: Component,
    checksum: &str,
) -> Result<(), Problem> {
    let node = &context.node()?.name;
    let name = format!("{}-{node}", component.name());
    let pods = in_system::<Pod>(&client::admin(&context.paths)?);
    until_started(
        context,
        component.name(),
        &[component.name()],
        async || match pods
            .find(&name)
            .await?
            .is_some_and(|pod| is_ready(&pod, checksum))
        {
            true => Ok(()),
            false => Err(Problem::new(
                Code::StaticPodNotReady,
                "the pod is not ready with its new kubeconfig yet",
            )
            .at(pods.path(&name))),
        },
    )
    .await
}

fn is_ready(pod: &Pod, checksum: &str) -> bool {
    pod.is_ready() && pod.annotation(ANNOTATION) == Some(checksum)
}

fn checksum(kubeconfig: &[u8]) -> String {
    // The prefix keeps YAML from parsing the value as a number.
    format!(
        "sha256-{}",
        hex::encode(&Sha256::digest(kubeconfig)[..HASH_BYTES])
    )
}

/// The manifest with the annotation set, or `None` if it is already set.
fn annotated(manifest: &str, checksum: &str) -> Result<Option<String>, String> {
    let mut pod: Value =
        quorate_proto::yaml::from_str(manifest).map_err(|error| crate::yaml::yaml_error(&error))?;
    if pod["kind"] != "Pod" || !pod["metadata"].is_object() {
        return Err("it is not a Pod".to_owned());
    }
    let annotations = &mut pod["metadata"]["annotations"];
    if annotations[ANNOTATION] == checksum {
        return Ok(None);
    }
    if !annotations.is_object() {
        *annotations = json!({});
    }
    annotations[ANNOTATION] = json!(checksum);
    crate::yaml::to_yaml(&pod).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    const MANIFEST: &str = "apiVersion: v1
kind: Pod
metadata:
  creationTimestamp: null
  labels:
    component: kube-scheduler
  name: kube-scheduler
spec:
  containers:
  - command:
    - kube-scheduler
    - --bind-address=127.0.0.1
    - \"--v=0x1f\"
    resources:
      requests:
        cpu: 100m
status: {}
";

    #[test]
    fn the_annotation_is_all_that_changes() {
        let text = annotated(MANIFEST, "abc").unwrap().unwrap();
        let mut expected: Value = quorate_proto::yaml::from_str(MANIFEST).unwrap();
        expected["metadata"]["annotations"] = json!({ANNOTATION: "abc"});
        let pod: Value = quorate_proto::yaml::from_str(&text).unwrap();
        assert_eq!(pod, expected);
        assert_eq!(annotated(&text, "abc"), Ok(None));
        assert!(annotated(&text, "def").unwrap().is_some());
        for broken in ["kind: List", "a: [", "kind: Pod"] {
            assert!(annotated(broken, "abc").is_err(), "{broken}");
        }
    }

    #[test]
    fn a_pod_is_ready_only_with_the_current_kubeconfig() {
        let pod = |checksum: &str, ready: &str| {
            testing::object::<Pod>(json!({"metadata": {"annotations": {ANNOTATION: checksum}},
                "status": {"conditions": [{"type": "Ready", "status": ready}]}}))
        };
        assert!(is_ready(&pod("abc", "True"), "abc"));
        assert!(!is_ready(&pod("abc", "False"), "abc"));
        assert!(!is_ready(&pod("def", "True"), "abc"));
        assert!(!is_ready(&Pod::default(), "abc"));
        assert_eq!(checksum(b"a").len(), 23);
        assert_ne!(checksum(b"a"), checksum(b"b"));
    }
}
