//! Lets the add-ons of a restored cluster be applied while claims wait for their data, which may take a person's decision.

use super::rollouts::{WorkloadStatus, pending_pods};
use crate::context::Context;
use crate::kubernetes::claims::holds::{self, RELEASED_FROM, Record};
use crate::kubernetes::claims::objects;
use crate::kubernetes::health::pod::{FailureKind, PodHealth, State};
use crate::kubernetes::health::workload::{Rollout, Workload};
use crate::kubernetes::prelude::*;
use crate::yaml::parse_yaml;
use k8s_openapi::api::core::v1::PersistentVolume;
use quorate_proto::v1::{Code, Manifest, Problem};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

pub const VOLUME_KIND: &str = "PersistentVolume";
/// The coordinator releases a claim within this time if its data is there.
const RELEASE_GRACE: Duration = Duration::from_secs(20);
/// A pod that is not ready after this long is taken to wait for a pod of a held claim.
const DEPENDENT_AFTER: Duration = Duration::from_secs(45);

pub struct HeldClaims<'a> {
    context: &'a Context,
    began: Instant,
    /// How long the add-ons may take.
    timeout: Duration,
    /// The held claims that pods wait for.
    awaited: Vec<Record>,
    warned: Vec<Workload>,
}

impl<'a> HeldClaims<'a> {
    pub fn new(context: &'a Context, timeout: Duration) -> Self {
        HeldClaims {
            context,
            began: Instant::now(),
            timeout,
            awaited: Vec::new(),
            warned: Vec::new(),
        }
    }

    pub fn keep_pods_waiting(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Removes from `seen` the `addons` that cannot get ready for want of data. Returns why one of them is still worth waiting for.
    pub async fn set_aside(
        &mut self,
        client: &Client,
        seen: &mut WorkloadStatus,
        addons: &[Workload],
    ) -> Result<Option<Problem>, Problem> {
        if self.context.restored_snapshot().is_none() {
            return Ok(None);
        }
        self.awaited = awaited_claims(client).await?;
        let may_be_released = self.began.elapsed() < RELEASE_GRACE.min(self.timeout / 4);
        let mut pending = None;
        for (workload, rollout) in std::mem::take(seen) {
            match self
                .obstacle(&workload, &rollout)
                .filter(|_| addons.contains(&workload))
            {
                None => seen.push((workload, rollout)),
                Some(problem) if may_be_released => pending = pending.or(Some(problem)),
                Some(_) if self.warned.contains(&workload) => {}
                Some(problem) => {
                    self.context.warn(problem);
                    self.warned.push(workload);
                }
            }
        }
        Ok(pending)
    }

    fn obstacle(&self, workload: &Workload, rollout: &Rollout) -> Option<Problem> {
        let is_mounted = |claim: &objects::ClaimRef| {
            claim.namespace == workload.namespace
                && rollout
                    .pods
                    .iter()
                    .any(|pod| pod.claims.iter().any(|name| *name == claim.name))
        };
        let (verb, claim) = match self.awaited.iter().map(Record::claim).find(is_mounted) {
            Some(claim) => ("waits", claim),
            None if self.may_depend_on_others(rollout) => (
                "is not ready, and may be waiting",
                self.awaited.first()?.claim(),
            ),
            None => return None,
        };
        let what = format!(
            "{workload} {verb} for the data of the claim {}",
            claim.qualified_name()
        );
        Some(
            Problem::new(Code::VolumeMissing, what)
                .because("its volume was on a lost machine, and has not been restored yet")
                .next("quorate volume list"),
        )
    }

    /// Kubernetes does not know which workload needs which, so any failure counts that another pod's absence can explain.
    fn may_depend_on_others(&self, rollout: &Rollout) -> bool {
        let min_age = DEPENDENT_AFTER.min(self.timeout / 2).as_secs() as i64;
        let may_depend = |pod: &PodHealth| match &pod.state {
            State::Failing(failure) => {
                ![FailureKind::Image, FailureKind::Sandbox].contains(&failure.kind)
            }
            State::Running { ready: false } => pod.age >= min_age,
            // Its provisioner may have a held claim.
            State::Unschedulable(_) => pod.age >= min_age && !pod.claims.is_empty(),
            State::Creating | State::Running { ready: true } | State::Ready => false,
        };
        rollout.pods.iter().any(may_depend)
    }
}

async fn awaited_claims(client: &Client) -> Result<Vec<Record>, Problem> {
    let mut holds = holds::all(client).await?;
    holds.retain(|hold| hold.after_restore);
    if holds.is_empty() {
        return Ok(Vec::new());
    }
    let pods = pending_pods(client).await?;
    holds.retain(|hold| {
        let claim = hold.claim();
        let mut near = pods
            .iter()
            .filter(|pod| pod.namespace_name() == claim.namespace);
        near.any(|pod| objects::mounts(pod, claim.name))
    });
    Ok(holds)
}

/// Leaves out the volumes that are held or that quorate has pointed at another directory. The API server would refuse to change them.
pub async fn without_managed_volumes(
    client: &Client,
    manifests: &[Manifest],
) -> Result<Vec<Manifest>, Problem> {
    let mut manifests = manifests.to_vec();
    let has_volume = |manifest: &Manifest| manifest.yaml.contains(VOLUME_KIND);
    if !manifests.iter().any(has_volume) {
        return Ok(manifests);
    }
    // A release creates the volume before it ends the hold.
    let holds = holds::all(client).await?;
    let mut volumes = Api::<PersistentVolume>::all(client.clone())
        .list_all(&everything())
        .await?;
    volumes.retain(was_pointed_elsewhere);
    if holds.is_empty() && volumes.is_empty() {
        return Ok(manifests);
    }
    let held = holds.iter().map(|hold| hold.volume.name());
    let managed = BTreeSet::from_iter(held.chain(volumes.iter().map(PersistentVolume::name)));
    for manifest in manifests.iter_mut().filter(|it| has_volume(it)) {
        let documents = documents(&manifest.yaml).into_iter();
        manifest.yaml = documents.map(|text| without(text, &managed)).collect();
    }
    Ok(manifests)
}

pub fn was_pointed_elsewhere(volume: &PersistentVolume) -> bool {
    objects::is_provisioned_by_quorate(volume) && volume.annotation(RELEASED_FROM).is_some()
}

/// Fails if one of a chart's objects is a volume that is held.
pub async fn ensure_none_among(client: &Client, objects: &[Value]) -> Result<(), Problem> {
    let names = Vec::from_iter(objects.iter().filter_map(volume_name));
    if names.is_empty() {
        return Ok(());
    }
    let holds = holds::all(client).await?;
    let Some(hold) = holds
        .iter()
        .find(|hold| names.contains(&hold.volume.name()))
    else {
        return Ok(());
    };
    let claim = hold.claim().qualified_name();
    let what = format!("the chart cannot change while the claim {claim} waits for its data");
    Err(Problem::new(Code::VolumeMissing, what)
        .at(claim)
        .because("the chart defines the claim's volume, which is set aside so that no pod starts without the data")
        .next("quorate volume list says how to restore the data or accept an empty volume; then try again"))
}

/// Splits the text as kubectl does. Parsing it and writing it again could change what its scalars mean.
fn documents(yaml: &str) -> Vec<&str> {
    let starts = yaml.match_indices("\n---").map(|(at, _)| at + 1);
    let bounds = Vec::from_iter([0].into_iter().chain(starts).chain([yaml.len()]));
    bounds
        .windows(2)
        .map(|pair| &yaml[pair[0]..pair[1]])
        .collect()
}

/// The document, or what is left of it without these volumes.
fn without(document: &str, volumes: &BTreeSet<&str>) -> String {
    let is_listed = |object: &Value| volume_name(object).is_some_and(|it| volumes.contains(it));
    // kubectl says what is wrong with a document that does not parse.
    let mut object: Value = parse_yaml(document).unwrap_or_default();
    if is_listed(&object) {
        return String::new();
    }
    match object.get_mut("items").and_then(Value::as_array_mut) {
        Some(items) if items.iter().all(is_listed) => String::new(),
        Some(items) if items.iter().any(is_listed) => {
            items.retain(|item| !is_listed(item));
            format!("---\n{object}\n")
        }
        Some(_) | None => document.to_owned(),
    }
}

fn volume_name(object: &Value) -> Option<&str> {
    let name = object["metadata"]["name"].as_str();
    name.filter(|_| object["kind"] == VOLUME_KIND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_left_out_of_a_list_too() {
        let volume = |name| format!("{{kind: PersistentVolume, metadata: {{name: {name}}}}}");
        let held = volume("held");
        let free = volume("free");
        let left = |text: &str| without(text, &BTreeSet::from(["held"]));
        assert_eq!((left(&held), left(&free)), (String::new(), free.clone()));
        assert_eq!(left(&format!("{{kind: List, items: [{held}]}}")), "");
        let mixed = left(&format!("{{kind: List, items: [{held}, {free}]}}"));
        assert!(mixed.contains("free") && !mixed.contains("held"), "{mixed}");
    }
}
