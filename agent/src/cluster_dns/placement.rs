//! Decides the next step that spreads the cluster DNS over nodes and zones. The order and the report both use it. Pure.

use super::snapshot::{RECORD, Snapshot};
use crate::kubernetes::objects::cloud::UNINITIALIZED;
use crate::kubernetes::objects::nodes::HOSTNAME;
use crate::kubernetes::types::{
    Budget, ConfigMap, Metadata, Node, Pod, PodSpec, Taint, WorkloadObject,
};
use crate::kubernetes::types::{covers, selects_node, tolerates};
use jiff::Timestamp;
use quorate_proto::v1::DnsView;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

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

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    CreateRecord(Value),
    PatchRecord(Value),
    PatchDeployment(Value),
    CreateBudget(Value),
    PatchBudget(Value),
    /// The Eviction API refuses to evict a pod that two budgets select, so quorate's gives way to the user's.
    DeleteBudget,
    /// Patch the record first, so that every eviction is counted.
    Evict {
        pod: Box<Metadata>,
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
    let mut nodes: Vec<String> = ready.map(|it| node_of(it).to_owned()).collect();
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
        let record =
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": Metadata::own(RECORD)});
        return Some(Step::CreateRecord(record));
    };
    deployment_patch(&snapshot.deployment)
        .map(Step::PatchDeployment)
        .or_else(|| budget_step(snapshot))
        .or_else(|| move_step(snapshot, record, now))
}

/// A merge patch that adds the constraints and tolerations for which the Deployment has none of its own.
pub fn deployment_patch(deployment: &WorkloadObject) -> Option<Value> {
    let spec = pod_spec(deployment);
    let mut constraints = spec.topology_spread_constraints.clone();
    let mut tolerations = spec.tolerations.clone();
    let before = constraints.len() + tolerations.len();
    // The scheduler ignores all soft constraints on a node that lacks the label of one of them, so the constraint on nodes is a hard
    // one. It counts only nodes whose taints the pod tolerates, so a single, cordoned or failed node leaves no pod pending.
    for (key, otherwise) in [(HOSTNAME, "DoNotSchedule"), (ZONE, "ScheduleAnyway")] {
        if !constraints.iter().any(|it| it.topology_key == key) {
            constraints.push(json!({
                "topologyKey": key, "maxSkew": 1, "whenUnsatisfiable": otherwise, "nodeTaintsPolicy": "Honor",
                "labelSelector": deployment.spec.selector, "matchLabelKeys": ["pod-template-hash"],
            }).into());
        }
    }
    for key in [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
    ] {
        if !tolerates(spec, &json!({"key": key, "effect": "NoExecute"}).into()) {
            tolerations.push(json!({
                "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": TOLERATION_SECONDS,
            }).into());
        }
    }
    let changed = constraints.len() + tolerations.len() > before;
    let patch = json!({"spec": {"template": {"spec": {"topologySpreadConstraints": constraints, "tolerations": tolerations}}}});
    changed.then(|| deployment.metadata.unless_changed(patch))
}

fn budget_step(snapshot: &Snapshot) -> Option<Step> {
    let ours = snapshot
        .budgets
        .iter()
        .find(|it| it.metadata.name == BUDGET);
    if budgets(snapshot).any(|it| it.metadata.name != BUDGET) {
        return ours.map(|_| Step::DeleteBudget);
    }
    let alone = hosts(snapshot).count() < 2;
    let limit = if alone { json!(UNLIMITED) } else { json!(1) };
    let Some(ours) = ours else {
        return Some(Step::CreateBudget(json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": Metadata::own(BUDGET),
            "spec": {
                "selector": snapshot.deployment.spec.selector,
                "maxUnavailable": limit, "unhealthyPodEvictionPolicy": "AlwaysAllow",
            },
        })));
    };
    let patch = json!({"spec": {"maxUnavailable": limit, "minAvailable": null}});
    ((ours.spec.max_unavailable == UNLIMITED) != alone)
        .then(|| Step::PatchBudget(ours.metadata.unless_changed(patch)))
}

fn move_step(snapshot: &Snapshot, record: &ConfigMap, now: Timestamp) -> Option<Step> {
    let attempt = record.metadata.annotations.get(ATTEMPT);
    let attempt: Option<Attempt> = attempt.and_then(|it| serde_json::from_str(it).ok());
    let ready = hosts(snapshot).filter(|it| it.is_ready() && !it.spec.unschedulable);
    let spec = pod_spec(&snapshot.deployment);
    let (available, tainted): (Vec<&Node>, Vec<&Node>) =
        ready.partition(|it| obstacles(spec, it).next().is_none());
    // Kubernetes and the pod network remove their taints shortly after a node becomes ready.
    let mut readiness = tainted.iter().filter_map(|it| it.status.conditions.ready());
    let arriving = readiness.any(|it| is_recent(it.last_transition_time, now));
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
        pod: Box::new(pod.metadata.clone()),
        record: record_patch(record, serde_json::to_string(&attempt).ok()),
    })
}

fn record_patch(record: &ConfigMap, attempt: Option<String>) -> Value {
    let patch = json!({"metadata": {"annotations": {ATTEMPT: attempt}}});
    record.metadata.unless_changed(patch)
}

/// Whether the Deployment has rolled out and all of its pods are ready.
fn is_settled(snapshot: &Snapshot) -> bool {
    let deployment = &snapshot.deployment;
    let pods = &snapshot.pods;
    let replicas = deployment.spec.replicas.unwrap_or(1);
    deployment.is_observed()
        && deployment.status.updated_replicas == replicas
        && pods.len() as u64 == replicas
        && pods.iter().all(Pod::is_ready)
}

fn allows_eviction(budget: &Budget) -> bool {
    budget.status.observed_generation >= budget.metadata.generation
        && budget.status.disruptions_allowed > 0
}

/// Whether a pod or a budget is new, or the Deployment was edited, so recently that the controllers may still be working on it.
fn has_changed(snapshot: &Snapshot, now: Timestamp) -> bool {
    let pods = snapshot.pods.iter().map(|it| &it.metadata);
    let mut created = pods.chain(budgets(snapshot).map(|it| &it.metadata));
    let mut writers = snapshot.deployment.metadata.managed_fields.iter();
    created.any(|it| is_recent(it.creation_timestamp, now))
        || writers.any(|it| it.subresource != "status" && is_recent(it.time, now))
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
    let labels = &snapshot.deployment.spec.template.metadata.labels;
    snapshot.budgets.iter().filter(|it| covers(it, labels))
}

/// The nodes that can run DNS when they are healthy and not cordoned.
fn hosts(snapshot: &Snapshot) -> impl Iterator<Item = &Node> {
    let spec = pod_spec(&snapshot.deployment);
    let all = snapshot.nodes.iter();
    all.filter(move |it| selects_node(spec, it) && obstacles(spec, it).all(is_temporary))
}

/// The taints that keep the pod off the node.
fn obstacles<'a>(spec: &'a PodSpec, node: &'a Node) -> impl Iterator<Item = &'a Taint> {
    let taints = node.spec.taints.iter().map(|it| &**it);
    taints.filter(move |it| it.effect != "PreferNoSchedule" && !tolerates(spec, it))
}

fn is_temporary(taint: &Taint) -> bool {
    taint.key.starts_with("node.kubernetes.io/")
        || taint.key == UNINITIALIZED
        || taint.key.ends_with("agent-not-ready")
}

fn digest(nodes: &[&Node]) -> String {
    let zones: BTreeMap<_, _> = nodes
        .iter()
        .map(|it| (&it.metadata.name, zone_of(it)))
        .collect();
    hex::encode(Sha256::digest(json!(zones).to_string()))
}

fn pod_spec(deployment: &WorkloadObject) -> &PodSpec {
    &deployment.spec.template.spec
}

fn node_of(pod: &Pod) -> &str {
    &pod.spec.node_name
}

fn zone_of(node: &Node) -> Option<&str> {
    node.metadata.labels.get(ZONE)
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
                .find(|it| it.metadata.name == node_of(pod));
            let zone = node.and_then(zone_of);
            counts.pods.push((pod, zone));
            *counts.nodes.entry(node_of(pod)).or_default() += 1;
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
                let (there, in_that_zone) = self.at(&node.metadata.name, zone_of(node));
                let emptier_zone = in_zone.zip(in_that_zone).is_some_and(|(a, b)| a > b + 1);
                on_node > there + 1 || (on_node > there && emptier_zone)
            })
        };
        let pods = self.pods.iter();
        pods.map(|&(pod, zone)| (pod, self.at(node_of(pod), zone)))
            .filter(|(_, load)| has_better_node(*load))
            .max_by_key(|(_, load)| *load)
            .map(|(pod, _)| pod)
    }
}

#[cfg(test)]
mod tests;
