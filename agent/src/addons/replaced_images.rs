//! Restarts a workload whose pods run an image that another has replaced under the same tag. Kubernetes would not notice that.
//!
//! A control plane imports every archive, so its containerd knows both images.

use crate::containerd::cri::Cri;
use crate::containerd::images::{self, ImageDigests};
use crate::context::Context;
use crate::host::files;
use crate::kubernetes::health::pod::State;
use crate::kubernetes::health::workload::{Rollout, Workload};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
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
    /// The workloads that a restart has not helped.
    warned: Vec<Workload>,
}

/// One of a workload's pods.
#[derive(Clone, Copy, Debug)]
struct Seen<'a> {
    state: &'a State,
    is_outdated: bool,
}

impl<'a> ReplacedImages<'a> {
    pub fn new(context: &'a Context) -> Self {
        ReplacedImages {
            context,
            cri: Cri::new(&context.paths),
            ids: BTreeMap::new(),
            restarted: Vec::new(),
            warned: Vec::new(),
        }
    }

    /// Returns whether it has begun a restart. `lost` has the nodes that no longer report.
    pub async fn restart_if_outdated(
        &mut self,
        client: &Client,
        workload: &Workload,
        rollout: &Rollout,
        lost: &[&str],
    ) -> Result<bool, Problem> {
        let is_restarted = self.restarted.contains(workload);
        if self.warned.contains(workload) || (is_restarted && !rollout.is_complete()) {
            return Ok(false);
        }
        let mut replaced = BTreeMap::new();
        let mut pods = Vec::new();
        for pod in workload.pod_objects(client, rollout).await? {
            let health = rollout
                .pods
                .iter()
                .find(|health| health.uid == text(&pod.metadata.uid));
            if let Some(health) = health.filter(|health| !lost.contains(&health.node.as_str())) {
                let own = self.replaced_in(&pod).await;
                pods.push(Seen {
                    state: &health.state,
                    is_outdated: !own.is_empty(),
                });
                replaced.extend(own);
            }
        }
        let Some(tag) = replaced
            .keys()
            .next()
            .filter(|_| needs_restart(rollout, &pods))
        else {
            return Ok(false);
        };
        if is_restarted {
            self.context.warn(format!(
                "{workload} does not replace its pods by itself, so they keep the image that {tag} used to name"
            ));
            self.warned.push(workload.clone());
            return Ok(false);
        }
        let digest = files::sha256(json!(replaced).to_string().as_bytes()).unwrap_or_default();
        let template = json!({"metadata": {"annotations": {RESTARTED_FOR: digest}}});
        let patch = json!({"spec": {"template": template}});
        workload.api(client).merge(&workload.name, &patch).await?;
        self.context.say(format!(
            "restarting {workload}, because {tag} now names another image"
        ));
        self.restarted.push(workload.clone());
        Ok(true)
    }

    /// The tags whose containers run another image, each with the ID of the image that it names now.
    async fn replaced_in(&mut self, pod: &Pod) -> BTreeMap<String, String> {
        let mut replaced = BTreeMap::new();
        let containers = || {
            items(&pod.spec().init_containers)
                .iter()
                .chain(&pod.spec().containers)
        };
        for status in pod.container_statuses() {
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
            let mut id = self.cri.image_id(name, CRI_TIMEOUT).await.ok()?;
            if let Some((_, manifest)) = name.split_once('@').filter(|_| id.is_none()) {
                id = id_of_manifest(&images::list().await.ok()?, manifest);
            }
            self.ids.insert(name.to_owned(), id);
        }
        self.ids.get(name)?.clone()
    }
}

/// A pod that has pulled its image names it by its manifest, and only its own node knows that name. Every image is listed under its ID.
fn id_of_manifest(listed: &ImageDigests, manifest: &str) -> Option<String> {
    let mut all = listed.iter();
    let (id, _) = all.find(|(name, digest)| name.starts_with("sha256:") && *digest == manifest)?;
    Some(id.clone())
}

/// A rollout that is under way replaces the pods anyway, unless an outdated one holds it up.
fn needs_restart(rollout: &Rollout, pods: &[Seen<'_>]) -> bool {
    // It may be migrating data.
    let starts_with_new_image = |pod: &Seen<'_>| {
        !pod.is_outdated && matches!(pod.state, State::Creating | State::Running { .. })
    };
    let holds_up = |pod: &Seen<'_>| rollout.newest > 0 && *pod.state != State::Ready;
    let is_left = |pod: &Seen<'_>| pod.is_outdated && (rollout.updated || holds_up(pod));
    pods.iter().any(is_left) && !pods.iter().any(starts_with_new_image)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_restart_comes_between_a_rollout_and_a_pod_that_starts_with_the_new_image() {
        const UNREADY: State = State::Running { ready: false };
        let old = |state| Seen {
            state,
            is_outdated: true,
        };
        let new = |state| Seen {
            state,
            is_outdated: false,
        };
        for (updated, pods, expected) in [
            (true, &[old(&State::Ready)][..], true),
            (true, &[old(&State::Ready), new(&UNREADY)], false),
            (false, &[old(&State::Ready), new(&State::Ready)], false),
            (false, &[old(&UNREADY), new(&State::Creating)], false),
            (false, &[old(&UNREADY), new(&State::Ready)], true),
        ] {
            let rollout = Rollout {
                updated,
                newest: 1,
                ..Rollout::default()
            };
            assert_eq!(
                needs_restart(&rollout, pods),
                expected,
                "{updated} {pods:?}"
            );
        }
    }

    #[test]
    fn an_image_is_found_by_the_manifest_that_another_node_has_pulled() {
        let listed = [
            ("app:latest", "sha256:new"),
            ("sha256:a", "sha256:old"),
            ("sha256:b", "sha256:new"),
        ];
        let listed = listed
            .map(|(name, digest)| (name.to_owned(), digest.to_owned()))
            .into();
        assert_eq!(
            id_of_manifest(&listed, "sha256:old").as_deref(),
            Some("sha256:a")
        );
        assert_eq!(id_of_manifest(&listed, "sha256:other"), None);
    }
}
