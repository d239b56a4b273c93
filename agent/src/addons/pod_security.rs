//! Gives an add-on's namespaces its Pod Security level, and finds the workloads whose pods the level in effect refuses.

use crate::deployed::objects;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::{ApiResource, DynamicObject, ObjectMeta};
use quorate_proto::kubeadm::security::{ENFORCE_LABEL, namespace_levels};
use quorate_proto::v1::{Code, Manifest, Problem};
use serde_json::{Value, json};

const ANNOTATION: &str = "quorate.dev/pod-security";

/// Creates the namespaces that do not exist, so that no pod comes before its level. Others are labelled only with `overwrite`.
pub async fn label_namespaces(
    client: &Client,
    addons: &[Manifest],
    overwrite: bool,
) -> Result<(), Problem> {
    let defined = Vec::from_iter(
        addons
            .iter()
            .filter(|addon| addon.yaml.contains(ENFORCE_LABEL))
            .flat_map(|addon| objects::read(&addon.yaml)),
    );
    let namespaces = Api::<Namespace>::all(client.clone());
    for (name, level) in namespace_levels(addons, objects::read) {
        let labels_itself = defined.iter().any(|object| {
            object["kind"] == "Namespace"
                && object["metadata"]["name"] == name
                && object["metadata"]["labels"][ENFORCE_LABEL].is_string()
        });
        let level = level.to_string();
        let namespace = Namespace {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                labels: Some([(ENFORCE_LABEL.to_owned(), level.clone())].into()),
                annotations: Some([(ANNOTATION.to_owned(), level.clone())].into()),
                ..ObjectMeta::default()
            },
            ..Namespace::default()
        };
        if namespaces.create_if_absent(&namespace).await?.is_none() && overwrite && !labels_itself {
            let live = namespaces.get(&name).await.map_err(client::problem)?;
            if let Some(other) = live.label(ENFORCE_LABEL)
                && other != level
                && live.annotation(ANNOTATION) != Some(other)
            {
                // The user has chosen it after the file's level was applied.
                if live.annotation(ANNOTATION) == Some(&level) {
                    continue;
                }
                return Err(Problem::new(Code::ManifestsRefused, format!("the namespace {name} has the Pod Security level {other}, which quorate has not set"))
                    .next(format!("give the add-on a namespace of its own, or allow {level} there: kubectl label namespace {name} {ENFORCE_LABEL}-; then apply again")));
            }
            // Such pods would not come back after the next drain.
            let patch = json!(namespace);
            let warnings = namespaces.dry_run_warnings(&name, &patch).await?;
            if warnings
                .iter()
                .any(|warning| warning.contains("existing pods"))
            {
                return Err(Problem::new(Code::ManifestsRefused, format!("the Pod Security level {level} would refuse pods that run in the namespace {name}"))
                    .because(warnings.join("; "))
                    .next("give the add-on a namespace of its own, or a more permissive podSecurity"));
            }
            namespaces.merge(&name, &patch).await?;
        }
    }
    Ok(())
}

/// A controller waits up to 16 minutes after its pods were refused, unless its workload changes. The annotation restarts no pod.
pub async fn wake(client: &Client, workloads: &[Workload], level: &str) -> Result<(), Problem> {
    let patch = json!({"metadata": {"annotations": {ANNOTATION: level}}});
    for workload in workloads {
        let api = workload.api(client);
        api.update(&workload.name, |_| Ok(Some(patch.clone())))
            .await?;
    }
    Ok(())
}

/// Tries the workload's pod in a dry run, because the controller's last event may be from before a correction.
pub async fn refusal(client: &Client, workload: &Workload) -> Option<Problem> {
    // The pod stays untyped, because Pod Security may judge a field that k8s-openapi does not know.
    let mut object = workload.api(client).find(&workload.name).await.ok()??.data;
    let mut pod = object.pointer_mut("/spec/template")?.take();
    pod["metadata"]["generateName"] = json!(format!("{}-", workload.name));
    let claims = objects::elements(&object["spec"]["volumeClaimTemplates"]);
    let claimed = claims.map(|claim| json!({"name": claim["metadata"]["name"], "emptyDir": {}}));
    let own = objects::elements(&pod["spec"]["volumes"]).cloned();
    pod["spec"]["volumes"] = Value::from_iter(claimed.chain(own));
    let pod: DynamicObject = serde_json::from_value(pod).ok()?;
    let resource = ApiResource::erase::<Pod>(&());
    let pods =
        Api::<DynamicObject>::namespaced_with(client.clone(), &workload.namespace, &resource);
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let answer = client::problem(pods.create(&dry_run, &pod).await.err()?).what;
    answer.contains("violates PodSecurity").then(|| {
        Problem::new(Code::ManifestsRefused, format!("Pod Security refuses the pods of {workload}"))
            .because(answer)
            .next("set `podSecurity: privileged` for its add-on in kubernetes.addons, and apply the cluster file again")
    })
}
