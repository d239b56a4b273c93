//! Gives an add-on's namespaces its Pod Security level, and finds the workloads whose pods the level in effect refuses.

use crate::deployed::objects;
use crate::kubernetes::api::{Api, percent_encode};
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::types::{Metadata, Object};
use quorate_proto::kubeadm::security::{ENFORCE_LABEL, namespace_levels};
use quorate_proto::v1::{Code, Manifest, Problem};
use serde_json::{Value, json};

const NAMESPACES: &str = "/api/v1/namespaces";
const ANNOTATION: &str = "quorate.dev/pod-security";

/// Creates the namespaces that do not exist, so that no pod comes before its level. Others are labelled only with `overwrite`.
pub async fn label_namespaces(
    api: &mut Api,
    addons: &[Manifest],
    overwrite: bool,
) -> Result<(), Problem> {
    let defined = Vec::from_iter(
        addons
            .iter()
            .filter(|addon| addon.yaml.contains(ENFORCE_LABEL))
            .flat_map(|addon| objects::read(&addon.yaml)),
    );
    for (name, level) in namespace_levels(addons, objects::read) {
        let labels_itself = defined.iter().any(|object| {
            let metadata = Metadata::from(object["metadata"].clone());
            object["kind"] == "Namespace"
                && metadata.name == name
                && metadata.labels.get(ENFORCE_LABEL).is_some()
        });
        let namespace = json!({"metadata": {"name": name, "labels": {ENFORCE_LABEL: level}, "annotations": {ANNOTATION: level}}});
        if api.create(NAMESPACES, &namespace).await?.is_none() && overwrite && !labels_itself {
            let path = format!("{NAMESPACES}/{}", percent_encode(&name));
            let Object { metadata, .. } = api.get_or_empty(&path).await?;
            if let Some(other) = metadata.labels.get(ENFORCE_LABEL)
                && other != level.to_string()
                && metadata.annotations.get(ANNOTATION) != Some(other)
            {
                // The user has chosen it after the file's level was applied.
                if metadata.annotations.text(ANNOTATION) == level.to_string() {
                    continue;
                }
                return Err(Problem::new(Code::ManifestsRefused, format!("the namespace {name} has the Pod Security level {other}, which quorate has not set"))
                    .next(format!("give the add-on a namespace of its own, or allow {level} there: kubectl label namespace {name} {ENFORCE_LABEL}-; then apply again")));
            }
            // Such pods would not come back after the next drain.
            let warnings = api.dry_run_warnings(&path, &namespace).await?;
            if warnings
                .iter()
                .any(|warning| warning.contains("existing pods"))
            {
                return Err(Problem::new(Code::ManifestsRefused, format!("the Pod Security level {level} would refuse pods that run in the namespace {name}"))
                    .because(warnings.join("; "))
                    .next("give the add-on a namespace of its own, or a more permissive podSecurity"));
            }
            api.merge(&path, &namespace).await?;
        }
    }
    Ok(())
}

/// A controller waits up to 16 minutes after its pods were refused, unless its workload changes. The annotation restarts no pod.
pub async fn wake(api: &mut Api, workloads: &[Workload], level: &str) -> Result<(), Problem> {
    for workload in workloads {
        let patch = |_: &Value| {
            Ok(Some(
                json!({"metadata": {"annotations": {ANNOTATION: level}}}),
            ))
        };
        api.update(&workload.path(), patch).await?;
    }
    Ok(())
}

/// Tries the workload's pod in a dry run, because the controller's last event may be from before a correction.
pub async fn refusal(api: &mut Api, workload: &Workload) -> Option<Problem> {
    let mut object: Value = api.get(&workload.path()).await.ok()??;
    let mut pod = object.pointer_mut("/spec/template")?.take();
    pod["metadata"]["generateName"] = json!(format!("{}-", workload.name));
    let claims = crate::json::array(&object["spec"]["volumeClaimTemplates"]).iter();
    let claimed = claims.map(|claim| json!({"name": claim["metadata"]["name"], "emptyDir": {}}));
    let volumes: Value = claimed
        .chain(crate::json::array(&pod["spec"]["volumes"]).iter().cloned())
        .collect();
    pod["spec"]["volumes"] = volumes;
    let pods = format!(
        "{NAMESPACES}/{}/pods?dryRun=All",
        percent_encode(&workload.namespace)
    );
    let answer = api.create(&pods, &pod).await.err()?.what;
    answer.contains("violates PodSecurity").then(|| {
        Problem::new(Code::ManifestsRefused, format!("Pod Security refuses the pods of {workload}"))
            .because(answer)
            .next("set `podSecurity: privileged` for its add-on in kubernetes.addons, and apply the cluster file again")
    })
}
