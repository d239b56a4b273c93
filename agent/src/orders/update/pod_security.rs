//! Finds the running pods that a new default level of Pod Security would keep from being created again.

use crate::context::Context;
use crate::findings::{fatal, ok};
use crate::host::files;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Namespace;
use quorate_proto::kubeadm::security::{
    self, ENFORCE_LABEL as LABEL, EXEMPT_NAMESPACE, PodSecurity,
};
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use serde_json::json;

pub async fn check(context: &Context, client: &Client) -> Result<Option<Finding>, Problem> {
    let documents = &context.cluster()?.kubeadm_documents;
    let manifest = context.paths.manifest("kube-apiserver.yaml");
    let manifest = files::text_or_empty(&manifest);
    let is_new = |it: &PodSecurity| {
        security::names(documents, &it.config()) && !manifest.contains(&it.config())
    };
    let Some(level) = PodSecurity::ENFORCED.into_iter().find(is_new) else {
        return Ok(None);
    };

    let mut names = Vec::new();
    let mut example = None;
    let namespaces = Api::<Namespace>::all(client.clone());
    for namespace in namespaces.list_all(&everything()).await? {
        if namespace.name() != EXEMPT_NAMESPACE
            && namespace.label(LABEL).is_none()
            && !namespace.is_terminating()
        {
            // The API server checks a namespace's pods when its level rises.
            let patch = json!({"metadata": {"labels": {LABEL: level}}});
            let warnings = namespaces
                .dry_run_warnings(namespace.name(), &patch)
                .await?;
            if let Some(at) = warnings
                .iter()
                .position(|it| it.contains("violate the new PodSecurity"))
            {
                example = example.or(warnings.get(at + 1).cloned());
                names.push(namespace.name_any());
            }
        }
    }
    if names.is_empty() {
        return Ok(Some(ok(
            CheckName::PodSecurity,
            format!("all pods meet the level {level}"),
        )));
    }
    let problem = Problem::new(Code::PodSecurity, format!("Pod Security level {level} would refuse pods in these namespaces: {}", names.join(", ")))
        .because(example.unwrap_or_default())
        .next(format!("exempt them with `kubectl label namespace {} {LABEL}=privileged`, or lower security.podSecurity", names.join(" ")));
    Ok(Some(fatal(CheckName::PodSecurity, problem)))
}
