//! Restarts a workload whose pods run an image that another has replaced under the same tag. Kubernetes would not notice that.
//!
//! A control plane imports every archive, so its containerd knows both images.

use crate::containerd::cri::Cri;
use crate::context::Context;
use crate::host::files;
use crate::kube::api::{Api, cached, percent_encode};
use crate::kube::health::workload::{Rollout, Workload};
use crate::kube::types::Pod;
use quorate_proto::v1::Problem;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// On a pod template: a digest of the images for which its pods were last restarted.
const RESTARTED_FOR: &str = "quorate.dev/images";
const CRI_TIMEOUT: Duration = Duration::from_secs(10);

pub struct ReplacedImages<'a> {
    context: &'a Context,
    cri: Cri,
    /// What containerd has answered for each name.
    ids: BTreeMap<String, Option<String>>,
    /// An operator may undo the annotation, so each is restarted only once.
    restarted: Vec<Workload>,
}

impl<'a> ReplacedImages<'a> {
    pub fn new(context: &'a Context) -> Self {
        ReplacedImages {
            context,
            cri: Cri::new(&context.paths),
            ids: BTreeMap::new(),
            restarted: Vec::new(),
        }
    }

    /// Returns whether it has begun a restart.
    pub async fn restart_if_outdated(
        &mut self,
        api: &mut Api,
        workload: &Workload,
        rollout: &Rollout,
    ) -> Result<bool, Problem> {
        // A rollout replaces the ready pods anyway, unless it is held up by one that is not ready.
        let counted = rollout.pods.iter();
        let counted = Vec::from_iter(counted.filter(|pod| rollout.updated || !pod.is_ready()));
        if counted.is_empty() || self.restarted.contains(workload) {
            return Ok(false);
        }
        let namespace = percent_encode(&workload.namespace);
        let selector = percent_encode(&rollout.selector);
        let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
        let mut replaced = BTreeMap::new();
        for pod in api.list::<Pod>(&cached(&path)).await? {
            if counted.iter().any(|health| health.uid == pod.metadata.uid) {
                replaced.extend(self.replaced_in(&pod).await);
            }
        }
        let Some(tag) = replaced.keys().next() else {
            return Ok(false);
        };
        let digest = files::sha256(json!(replaced).to_string().as_bytes()).unwrap_or_default();
        let template = json!({"metadata": {"annotations": {RESTARTED_FOR: digest}}});
        let patch = json!({"spec": {"template": template}});
        api.merge(&workload.path(), &patch).await?;
        self.context.say(format!(
            "restarting {workload}, because {tag} now names another image"
        ));
        self.restarted.push(workload.clone());
        Ok(true)
    }

    /// The tags whose containers run another image, each with the ID of the image that it names now.
    async fn replaced_in(&mut self, pod: &Pod) -> BTreeMap<String, String> {
        let mut replaced = BTreeMap::new();
        let containers = || pod.spec.init_containers.iter().chain(&pod.spec.containers);
        for status in pod.status.containers() {
            let container = containers().find(|container| container.name == status.name);
            let Some(tag) = container.and_then(|container| container.image.as_ref()) else {
                continue;
            };
            let running = self.id_of(&status.image_id).await;
            let wanted = self.id_of(tag).await;
            if let Some((running, wanted)) = running.zip(wanted)
                && running != wanted
            {
                replaced.insert(tag.clone(), wanted);
            }
        }
        replaced
    }

    /// `None` if this node does not know the image, as when it is for another architecture. That is no reason for a restart.
    async fn id_of(&mut self, name: &str) -> Option<String> {
        if !name.is_empty() && !self.ids.contains_key(name) {
            let id = self.cri.image_id(name, CRI_TIMEOUT).await.ok()?;
            self.ids.insert(name.to_owned(), id);
        }
        self.ids.get(name)?.clone()
    }
}
