//! Decides when a DNS endpoint is on a dead node, and builds the patches that withdraw it. Pure.

use crate::kube::health::dns::address;
use crate::kube::types::{ConditionType, EndpointSlice, Pod, Port, SliceEndpoint};
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

/// Unanswered queries in a row before the node is probed. Fewer could be lost datagrams.
const FAILURES: u32 = 3;
/// The kubelet logs every probe, so the probes of a node that answers back off to one in this many rounds.
const MAX_BACKOFF: u32 = 64;

/// A ready endpoint of the `kube-dns` Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub pod: String,
    pub uid: String,
    pub node: String,
    pub address: SocketAddr,
    /// The address of the node.
    pub host: Option<IpAddr>,
    /// Unanswered queries in a row.
    pub failures: u32,
    /// The result of the last probe of the node since the endpoint last answered.
    pub reach: Reach,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    Unknown,
    Answers,
    Silent,
}

impl Endpoint {
    pub fn record(&mut self, answered: bool) {
        match answered {
            true => (self.failures, self.reach) = (0, Reach::Answers),
            false => self.failures = self.failures.saturating_add(1),
        }
        if self.failures == 1 {
            self.reach = Reach::Unknown;
        }
    }

    pub fn needs_probe(&self) -> bool {
        let count = self.failures;
        let due = count == FAILURES || count.is_power_of_two() || count & (MAX_BACKOFF - 1) == 0;
        count >= FAILURES && (due || self.reach == Reach::Silent)
    }

    pub fn is_dead(&self) -> bool {
        self.failures >= FAILURES && self.reach == Reach::Silent
    }
}

/// The ready endpoints in a list of EndpointSlices, one for each pod. Those in `known` keep their history.
pub fn endpoints(slices: &[EndpointSlice], known: &[Endpoint]) -> Vec<Endpoint> {
    let mut found: Vec<Endpoint> = Vec::new();
    for slice in slices {
        let all = slice.endpoints.iter();
        for new in all.filter_map(|it| ready_endpoint(it, &slice.ports)) {
            if !found.iter().any(|it| it.uid == new.uid) {
                let mut known = known.iter();
                let old = known.find(|it| it.uid == new.uid && it.address == new.address);
                found.push(old.cloned().unwrap_or(new));
            }
        }
    }
    found
}

fn ready_endpoint(endpoint: &SliceEndpoint, ports: &[Port]) -> Option<Endpoint> {
    let pod = endpoint
        .target_ref
        .clone()
        .filter(|_| endpoint.is_ready())?;
    Some(Endpoint {
        pod: pod.name,
        uid: pod.uid,
        node: endpoint.node_name.clone()?,
        address: address(endpoint.addresses.first()?, ports)?,
        host: None,
        failures: 0,
        reach: Reach::Unknown,
    })
}

/// Whether an endpoint on another node that answers is still ready in these slices. Without one, the fault may be this node's own, or
/// two control planes that cannot reach each other would withdraw each other's pod.
pub fn has_survivor(slices: &[EndpointSlice], known: &[Endpoint], dead: &Endpoint) -> bool {
    let ready = endpoints(slices, known);
    ready
        .iter()
        .any(|it| it.node != dead.node && it.reach == Reach::Answers)
}

/// A merge patch that marks the pod's endpoint as not ready. kube-proxy keeps the UDP flows of an endpoint that is still `serving`.
pub fn slice_patch(slice: &EndpointSlice, dead: &Endpoint) -> Option<Value> {
    let is_dead = |it: &SliceEndpoint| {
        it.target_ref
            .as_ref()
            .is_some_and(|pod| pod.uid == dead.uid)
    };
    let index = slice
        .endpoints
        .iter()
        .position(|it| is_dead(it) && it.is_ready())?;
    let mut patch = json!({"endpoints": slice.endpoints});
    patch["endpoints"][index]["conditions"] =
        json!({"ready": false, "serving": false, "terminating": false});
    Some(slice.metadata.unless_changed(patch))
}

/// A status patch that marks the pod as not ready, as the node lifecycle controller does much later. A kubelet that runs reverts it.
pub fn pod_patch(pod: &Pod, dead: &Endpoint, now: &str) -> Option<Value> {
    if pod.metadata.uid != dead.uid || !pod.is_ready() {
        return None;
    }
    let mut conditions = pod.status.conditions.0.clone();
    *conditions
        .iter_mut()
        .find(|it| it.r#type == ConditionType::Ready)? = json!({
        "type": "Ready", "status": "False", "lastTransitionTime": now,
        "reason": "NodeUnreachableByQuorate", "message": "neither the pod nor its node answers",
    })
    .into();
    let patch = json!({"status": {"conditions": conditions}});
    Some(pod.metadata.unless_changed(patch))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One pod on each of these nodes.
    fn slices(nodes: &[&str]) -> [EndpointSlice; 1] {
        let endpoint = |(index, node): (usize, &&str)| json!({"addresses": ["192.0.2.1"], "nodeName": node, "targetRef": {"name": "p", "uid": index.to_string()}});
        let all: Vec<Value> = nodes.iter().enumerate().map(endpoint).collect();
        [json!({"ports": [{"protocol": "UDP", "port": 53}], "endpoints": all}).into()]
    }

    #[test]
    fn probes_start_after_three_failures_and_back_off_while_the_node_answers() {
        let mut endpoint = endpoints(&slices(&["a"]), &[]).remove(0);
        let mut probed = Vec::new();
        for round in 1..=200 {
            endpoint.record(false);
            if endpoint.needs_probe() {
                probed.push(round);
                endpoint.reach = Reach::Answers;
            }
            assert!(!endpoint.is_dead());
        }
        assert_eq!(probed, [3, 4, 8, 16, 32, 64, 128, 192]);
        endpoint.reach = Reach::Silent;
        assert!(endpoint.is_dead() && endpoint.needs_probe());
        endpoint.record(true);
        assert!(!endpoint.is_dead() && !endpoint.needs_probe());
    }

    #[test]
    fn the_last_endpoint_that_answers_is_never_withdrawn() {
        let mut slices = slices(&["a", "a", "b"]);
        let mut known = endpoints(&slices, &[]);
        known[1].record(true);
        assert!(!has_survivor(&slices, &known, &known[0]));
        known[2].record(true);
        assert!(has_survivor(&slices, &known, &known[0]));
        // Another control plane withdraws the survivor first.
        let patch = slice_patch(&slices[0], &known[2]).unwrap();
        assert_eq!(patch["endpoints"][2]["conditions"]["serving"], false);
        slices[0].endpoints = EndpointSlice::from(patch).endpoints;
        assert!(!has_survivor(&slices, &known, &known[0]));
        assert_eq!(slice_patch(&slices[0], &known[2]), None);
    }

    #[test]
    fn only_the_ready_condition_of_the_same_pod_changes() {
        let known = endpoints(&slices(&["a", "b"]), &[]);
        let conditions = json!([{"type": "Initialized"}, {"type": "Ready", "status": "True"}]);
        let mut pod: Pod =
            json!({"metadata": {"uid": "0"}, "status": {"conditions": conditions}}).into();
        assert_eq!(pod_patch(&pod, &known[1], "now"), None);
        pod.status = Pod::from(pod_patch(&pod, &known[0], "now").unwrap()).status;
        assert_eq!(json!(pod.status.conditions.0[0]), conditions[0]);
        assert_eq!(pod_patch(&pod, &known[0], "now"), None);
    }
}
