//! Decides the next step that spreads the cluster DNS over nodes and zones. The order and the report both use it. Pure.

use super::snapshot::{RECORD, Snapshot};
use crate::kubernetes::fields::own_metadata;
use crate::kubernetes::matching::{covers, selects_node, tolerates};
use crate::kubernetes::objects::cloud::UNINITIALIZED;
use crate::kubernetes::objects::nodes::HOSTNAME;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod, PodSpec, Taint};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget as Budget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use quorate_proto::v1::DnsView;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub const BUDGET: &str = "quorate-coredns";
/// The annotation of the record that holds the last [`Attempt`].
const ATTEMPT: &str = "quorate.dev/last-eviction";
const ZONE: &str = "topology.kubernetes.io/zone";
/// How long a pod stays on a failed node before it is replaced. The default is five minutes.
const TOLERATION_SECONDS: u32 = 30;
/// How long after a change a pod, a budget or a node may take to become ready. After that, nothing waits for it.
const SETTLE_SECONDS: u64 = 60;
/// Evictions that may bring no improvement. The second one makes up for an interrupted order.
const MAX_TRIES: u32 = 2;
/// How long the pods are then left alone, unless the nodes change.
const GIVE_UP_SECONDS: u64 = 6 * 3600;
/// The budget of a cluster in which only one node can run DNS. Any other value would block the drain of that node forever.
const UNLIMITED: &str = "100%";

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    CreateRecord(Box<ConfigMap>),
    PatchRecord(Value),
    PatchDeployment(Value),
    CreateBudget(Box<Budget>),
    PatchBudget(Value),
    /// The Eviction API refuses to evict a pod that two budgets select, so quorate's gives way to the user's.
    DeleteBudget,
    /// Patch the record first, so that every eviction is counted.
    Evict {
        pod: Box<Pod>,
        record: Value,
    },
    Wait,
}

/// The pairs of pods that share a node, and those that share a zone. Less is better, and nodes matter more.
type Crowding = (usize, usize);

#[derive(Serialize, Deserialize)]
struct Attempt {
    at: Timestamp,
    /// A digest of the nodes that were available.
    nodes: String,
    /// The least crowding that preceded one of the tries.
    crowding: Crowding,
    tries: u32,
}

pub fn view(snapshot: &Snapshot, now: Timestamp) -> DnsView {
    let ready = snapshot.pods.iter().filter(|it| it.is_ready());
    let mut nodes: Vec<String> = ready.map(|it| it.node_name().to_owned()).collect();
    nodes.sort();
    nodes.dedup();
    DnsView {
        nodes,
        spread: next(snapshot, now).is_none(),
        managed: snapshot.record.is_some(),
    }
}

/// Returns `None` if there is nothing to do.
pub fn next(snapshot: &Snapshot, now: Timestamp) -> Option<Step> {
    let Some(record) = &snapshot.record else {
        return Some(Step::CreateRecord(Box::new(ConfigMap {
            metadata: own_metadata(RECORD),
            ..ConfigMap::default()
        })));
    };
    deployment_patch(&snapshot.deployment)
        .map(Step::PatchDeployment)
        .or_else(|| budget_step(snapshot))
        .or_else(|| move_step(snapshot, record, now))
}

/// A merge patch that adds the constraints and tolerations for which the Deployment has none of its own.
pub fn deployment_patch(deployment: &Verbatim<Deployment>) -> Option<Value> {
    let spec = pod_spec(deployment);
    let written = &deployment.json()["spec"]["template"]["spec"];
    let [mut constraints, mut tolerations] = ["topologySpreadConstraints", "tolerations"]
        .map(|list| written[list].as_array().cloned().unwrap_or_default());
    let before = constraints.len() + tolerations.len();
    // The scheduler ignores all soft constraints on a node that lacks the label of one of them, so the constraint on nodes is a hard
    // one. It counts only nodes whose taints the pod tolerates, so a single, cordoned or failed node leaves no pod pending.
    for (key, otherwise) in [(HOSTNAME, "DoNotSchedule"), (ZONE, "ScheduleAnyway")] {
        if !constraints.iter().any(|it| it["topologyKey"] == key) {
            constraints.push(json!({
                "topologyKey": key, "maxSkew": 1, "whenUnsatisfiable": otherwise, "nodeTaintsPolicy": "Honor",
                "labelSelector": deployment.spec().selector, "matchLabelKeys": ["pod-template-hash"],
            }));
        }
    }
    for key in [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
    ] {
        let taint = Taint {
            key: key.to_owned(),
            effect: "NoExecute".to_owned(),
            ..Taint::default()
        };
        if !tolerates(spec, &taint) {
            tolerations.push(json!({
                "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": TOLERATION_SECONDS,
            }));
        }
    }
    let changed = constraints.len() + tolerations.len() > before;
    let patch = json!({"spec": {"template": {"spec": {"topologySpreadConstraints": constraints, "tolerations": tolerations}}}});
    changed.then(|| deployment.unless_changed(patch))
}

fn budget_step(snapshot: &Snapshot) -> Option<Step> {
    let ours = snapshot.budgets.iter().find(|it| it.name() == BUDGET);
    if budgets(snapshot).any(|it| it.name() != BUDGET) {
        return ours.map(|_| Step::DeleteBudget);
    }
    let alone = hosts(snapshot).count() < 2;
    let unlimited = IntOrString::String(UNLIMITED.to_owned());
    let limit = if alone {
        unlimited.clone()
    } else {
        IntOrString::Int(1)
    };
    let Some(ours) = ours else {
        let spec = PodDisruptionBudgetSpec {
            selector: Some(snapshot.deployment.spec().selector.clone()),
            max_unavailable: Some(limit),
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        };
        return Some(Step::CreateBudget(Box::new(Budget {
            metadata: own_metadata(BUDGET),
            spec: Some(spec),
            status: None,
        })));
    };
    let patch = json!({"spec": {"maxUnavailable": limit, "minAvailable": null}});
    ((ours.spec().max_unavailable == Some(unlimited)) != alone)
        .then(|| Step::PatchBudget(ours.unless_changed(patch)))
}

fn move_step(snapshot: &Snapshot, record: &ConfigMap, now: Timestamp) -> Option<Step> {
    let attempt = record.annotation(ATTEMPT);
    let attempt: Option<Attempt> = attempt.and_then(|it| serde_json::from_str(it).ok());
    let ready = hosts(snapshot).filter(|it| it.is_ready() && it.spec().unschedulable != Some(true));
    let spec = pod_spec(&snapshot.deployment);
    let (available, tainted): (Vec<&Node>, Vec<&Node>) =
        ready.partition(|it| obstacles(spec, it).next().is_none());
    // Kubernetes and the pod network remove their taints shortly after a node becomes ready.
    let mut readiness = tainted.iter().filter_map(|it| it.condition("Ready"));
    let arriving = readiness.any(|it| is_recent(it.last_transition_time.timestamp(), now));
    let evicted = attempt
        .as_ref()
        .is_some_and(|it| is_within(it.at, now, SETTLE_SECONDS));
    let changing = evicted || has_changed(snapshot, now);
    if !is_settled(snapshot) {
        return (arriving || (changing && available.len() > 1)).then_some(Step::Wait);
    }
    let counts = Counts::of(snapshot);
    let mut crowding = counts.crowding();
    let Some(pod) = counts.pod_to_move(&available) else {
        return match attempt {
            Some(_) => Some(Step::PatchRecord(record_patch(record, None))),
            None => (arriving && crowding != (0, 0)).then_some(Step::Wait),
        };
    };
    let nodes = digest(&available);
    let mut tries = 1;
    if let Some(last) = attempt
        && last.nodes == nodes
        && last.crowding <= crowding
        && is_within(last.at, now, GIVE_UP_SECONDS)
    {
        (crowding, tries) = (last.crowding, last.tries.saturating_add(1));
    }
    if tries > MAX_TRIES {
        return None;
    }
    if !budgets(snapshot).all(allows_eviction) {
        return changing.then_some(Step::Wait);
    }
    let attempt = Attempt {
        at: now,
        nodes,
        crowding,
        tries,
    };
    Some(Step::Evict {
        pod: Box::new(pod.clone()),
        record: record_patch(record, serde_json::to_string(&attempt).ok()),
    })
}

fn record_patch(record: &ConfigMap, attempt: Option<String>) -> Value {
    let patch = json!({"metadata": {"annotations": {ATTEMPT: attempt}}});
    record.unless_changed(patch)
}

/// Whether the Deployment has rolled out and all of its pods are ready.
fn is_settled(snapshot: &Snapshot) -> bool {
    let deployment = &snapshot.deployment;
    let pods = &snapshot.pods;
    let replicas = deployment.spec().replicas.unwrap_or(1);
    deployment.status().observed_generation >= deployment.metadata.generation
        && deployment.status().updated_replicas.unwrap_or(0) == replicas
        && pods.len().try_into() == Ok(replicas)
        && pods.iter().all(Pod::is_ready)
}

fn allows_eviction(budget: &Budget) -> bool {
    budget.status().observed_generation >= budget.metadata.generation
        && budget.status().disruptions_allowed > 0
}

/// Whether a pod or a budget is new, or the Deployment was edited, so recently that the controllers may still be working on it.
fn has_changed(snapshot: &Snapshot, now: Timestamp) -> bool {
    let pods = snapshot.pods.iter().map(|it| &it.metadata);
    let mut created = pods.chain(budgets(snapshot).map(|it| &it.metadata));
    let mut writers = snapshot.deployment.managed_fields().iter();
    created.any(|it| is_recent(it.creation_timestamp.timestamp(), now))
        || writers
            .any(|it| text(&it.subresource) != "status" && is_recent(it.time.timestamp(), now))
}

fn is_recent(time: Option<Timestamp>, now: Timestamp) -> bool {
    time.is_some_and(|it| is_within(it, now, SETTLE_SECONDS))
}

/// The time may come from a clock that is ahead.
fn is_within(time: Timestamp, now: Timestamp, seconds: u64) -> bool {
    time.as_second().abs_diff(now.as_second()) < seconds
}

/// The budgets that select the DNS pods.
fn budgets(snapshot: &Snapshot) -> impl Iterator<Item = &Budget> {
    let template = snapshot.deployment.spec().template.metadata.as_ref();
    let labels = template
        .and_then(|it| it.labels.clone())
        .unwrap_or_default();
    snapshot
        .budgets
        .iter()
        .filter(move |it| covers(it, &labels))
}

/// The nodes that can run DNS when they are healthy and not cordoned.
fn hosts(snapshot: &Snapshot) -> impl Iterator<Item = &Node> {
    let spec = pod_spec(&snapshot.deployment);
    let all = snapshot.nodes.iter();
    all.filter(move |it| selects_node(spec, it) && obstacles(spec, it).all(is_temporary))
}

/// The taints that keep the pod off the node.
fn obstacles<'a>(spec: &'a PodSpec, node: &'a Node) -> impl Iterator<Item = &'a Taint> {
    let taints = items(&node.spec().taints).iter();
    taints.filter(move |it| it.effect != "PreferNoSchedule" && !tolerates(spec, it))
}

fn is_temporary(taint: &Taint) -> bool {
    taint.key.starts_with("node.kubernetes.io/")
        || taint.key == UNINITIALIZED
        || taint.key.ends_with("agent-not-ready")
}

fn digest(nodes: &[&Node]) -> String {
    let zones: BTreeMap<_, _> = nodes.iter().map(|it| (it.name(), zone_of(it))).collect();
    hex::encode(Sha256::digest(json!(zones).to_string()))
}

fn pod_spec(deployment: &Deployment) -> &PodSpec {
    static ABSENT: LazyLock<PodSpec> = LazyLock::new(PodSpec::default);
    deployment.spec().template.spec.as_ref().unwrap_or(&ABSENT)
}

fn zone_of(node: &Node) -> Option<&str> {
    node.label(ZONE)
}

/// How many pods each node and each zone has.
#[derive(Default)]
struct Counts<'a> {
    /// Each pod with its zone.
    pods: Vec<(&'a Pod, Option<&'a str>)>,
    nodes: BTreeMap<&'a str, usize>,
    zones: BTreeMap<&'a str, usize>,
}

impl<'a> Counts<'a> {
    fn of(snapshot: &'a Snapshot) -> Self {
        let mut counts = Counts::default();
        for pod in &snapshot.pods {
            let node = snapshot
                .nodes
                .iter()
                .find(|it| it.name() == pod.node_name());
            let zone = node.and_then(zone_of);
            counts.pods.push((pod, zone));
            *counts.nodes.entry(pod.node_name()).or_default() += 1;
            if let Some(zone) = zone {
                *counts.zones.entry(zone).or_default() += 1;
            }
        }
        counts
    }

    fn crowding(&self) -> Crowding {
        let pairs = |count: &usize| count * (count - 1) / 2;
        (
            self.nodes.values().map(pairs).sum(),
            self.zones.values().map(pairs).sum(),
        )
    }

    /// The pods on a node, and those in its zone if it has one.
    fn at(&self, node: &str, zone: Option<&str>) -> (usize, Option<usize>) {
        (
            self.nodes.get(node).copied().unwrap_or(0),
            zone.map(|it| self.zones.get(it).copied().unwrap_or(0)),
        )
    }

    /// The most crowded pod whose move would lessen the crowding. It always shares its node or its zone, so it is never the last one.
    fn pod_to_move(&self, available: &[&Node]) -> Option<&'a Pod> {
        let has_better_node = |(on_node, in_zone): (usize, Option<usize>)| {
            available.iter().any(|node| {
                let (there, in_that_zone) = self.at(node.name(), zone_of(node));
                let emptier_zone = in_zone.zip(in_that_zone).is_some_and(|(a, b)| a > b + 1);
                on_node > there + 1 || (on_node > there && emptier_zone)
            })
        };
        let pods = self.pods.iter();
        pods.map(|&(pod, zone)| (pod, self.at(pod.node_name(), zone)))
            .filter(|(_, load)| has_better_node(*load))
            .max_by_key(|(_, load)| *load)
            .map(|(pod, _)| pod)
    }
}

#[cfg(test)]
mod tests;
