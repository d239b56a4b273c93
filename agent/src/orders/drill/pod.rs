//! Evicts a pod, which respects its disruption budget, and waits until its replacement is ready with the same volumes.

use super::statistics::{count, ms};
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubernetes::claims::objects::volume_name;
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use quorate_proto::v1::{Code, Measured, Problem, ReplacePod};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The resolution of the measurement.
const POLL: Duration = Duration::from_millis(200);
/// Give up this long before the order's deadline, to report a specific error instead of a timeout.
const DEADLINE_MARGIN: Duration = Duration::from_secs(10);

pub async fn run(context: &Context, order: &ReplacePod) -> Done {
    ownership::require(context)?;
    let client = &client::admin(&context.paths)?;
    let objects = Api::<Pod>::namespaced(client.clone(), &order.namespace);
    let path = objects.path(&order.name);
    let pod = objects.find(&order.name).await?.ok_or_else(|| {
        Problem::new(Code::MissingPod, "the pod does not exist")
            .at(&path)
            .next(format!("kubectl get pods --namespace {}", order.namespace))
    })?;
    let owner = Owner::of(&pod)?;
    let replicas = || pods::of_namespace(client, &order.namespace, |it| owner.owns(it));
    let before = replicas().await?;
    owner.check_evictable(&pod, &before, order.accept_downtime)?;
    if order.only_look {
        return Ok(Outcome::done());
    }
    let volumes = volumes(client, &pod).await?;
    if !pods::evict(client, &pod).await? {
        let what = "the pod was replaced before it could be evicted";
        return Err(Problem::new(Code::DrillChanged, what).at(&path));
    }
    context.say(format!("evicted {}/{}", order.namespace, order.name));
    let begun = Instant::now();
    let wanted = owner.ready(&before).len();
    let mut gap_start: Option<Instant> = None;
    let mut longest_gap = Duration::ZERO;
    let successor = loop {
        // A failed list is retried, because this drill does not measure the API server's availability.
        if let Ok(now) = replicas().await {
            let ready = owner.ready(&now);
            match (ready.is_empty(), gap_start) {
                (true, None) => gap_start = Some(Instant::now()),
                (false, Some(since)) => {
                    (longest_gap, gap_start) = (longest_gap.max(since.elapsed()), None)
                }
                (true, Some(_)) | (false, None) => {}
            }
            let new = ready.iter().find(|it| !owner.ready(&before).contains(it));
            if let Some(new) = new.filter(|_| ready.len() >= wanted) {
                break new.1.clone();
            }
        }
        if context.time_left() < DEADLINE_MARGIN {
            return Err(
                Problem::new(Code::DrillNotBack, "no replacement pod became ready")
                    .at(&path)
                    .next(format!("kubectl get pods --namespace {}", order.namespace)),
            );
        }
        tokio::time::sleep(POLL).await;
    };
    let away = begun.elapsed();
    let after = match objects.find(&successor).await? {
        Some(pod) => self::volumes(client, &pod).await?,
        None => BTreeMap::new(),
    };
    let lost = volumes.iter().filter(|it| after.get(it.0) != Some(it.1));
    let mut outcome = Outcome::done();
    outcome.result.measured = Some(Measured {
        longest_gap_ms: ms(longest_gap),
        away_ms: ms(away),
        volumes: count(volumes.len()),
        lost: count(lost.count()),
        detail: successor,
        ..Measured::default()
    });
    Ok(outcome)
}

/// The controller that replaces the pod, identified by its UID.
struct Owner {
    controller: String,
    name: String,
}

impl Owner {
    fn of(pod: &Pod) -> Result<Self, Problem> {
        let mut owners = pod.owner_references().iter();
        // A static pod's mirror pod is owned by its Node.
        let found = owners.find(|it| it.controller == Some(true) && it.kind != "Node");
        let found = found.map(|it| (it.uid.clone(), it.name.clone()));
        let (controller, name) = found.ok_or_else(|| {
            Problem::new(Code::RefusedAlone, "this pod would not be replaced")
                .because("it has no controller, such as a Deployment or StatefulSet")
                .next("choose a pod that has a controller")
        })?;
        Ok(Owner { controller, name })
    }

    fn owns(&self, pod: &Pod) -> bool {
        pod.owner_references()
            .iter()
            .any(|it| it.uid == self.controller)
    }

    /// Returns the UID and name of each of the controller's pods that is ready and not terminating.
    fn ready(&self, list: &[Pod]) -> Vec<(String, String)> {
        let ready = |pod: &&Pod| pod.is_ready() && !pod.is_terminating();
        list.iter()
            .filter(ready)
            .map(|pod| (pod.uid_str().to_owned(), pod.name_any()))
            .collect()
    }

    fn check_evictable(
        &self,
        pod: &Pod,
        list: &[Pod],
        accept_downtime: bool,
    ) -> Result<(), Problem> {
        let ready = self.ready(list);
        if !ready.iter().any(|(uid, _)| *uid == pod.uid_str()) {
            return Err(Problem::new(Code::RefusedUnwell, "the pod is not ready")
                .because("a drill requires a healthy workload"));
        }
        if ready.len() == 1 && !accept_downtime {
            return Err(Problem::new(
                Code::RefusedDowntime,
                format!("no other pod of {} is ready", self.name),
            )
            .because("the workload would be down until the replacement pod is ready")
            .next("add replicas, or pass --accept-downtime to measure the downtime anyway"));
        }
        Ok(())
    }
}

/// Maps each of the pod's claims to its bound volume.
async fn volumes(client: &Client, pod: &Pod) -> Result<BTreeMap<String, String>, Problem> {
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), pod.namespace_name());
    let mut volumes = BTreeMap::new();
    for name in Vec::from_iter(pod.claims()) {
        let claim = claims.find(name).await?;
        volumes.insert(
            name.to_owned(),
            claim.as_ref().map_or("", volume_name).to_owned(),
        );
    }
    Ok(volumes)
}
