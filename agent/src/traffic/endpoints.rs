//! Decides which pods of a lost node leave their Services, and builds the patches. Pure.

use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::core::v1::{Pod, PodCondition, Service};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::SocketAddr;

const REASON: &str = "NodeUnreachableByQuorate";

pub type Slice = Verbatim<EndpointSlice>;
pub type PublishingService = Slim<Service, Publishing>;
pub type ServingPod = Slim<Pod, IgnoredAny, Conditions>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Publishing {
    publish_not_ready_addresses: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Conditions {
    conditions: Vec<Verbatim<PodCondition>>,
}

/// Nobody would undo a change in another slice, such as that of a Service without a selector.
pub fn is_from_selector(slice: &Slice) -> bool {
    slice.label("endpointslice.kubernetes.io/managed-by") == Some("endpointslice-controller.k8s.io")
}

fn service_of(slice: &Slice) -> (&str, &str) {
    let name = slice.label("kubernetes.io/service-name");
    (slice.namespace_name(), name.unwrap_or_default())
}

/// Leaves out the Services that publish their pods whether they are ready or not.
pub fn following_readiness(mut slices: Vec<Slice>, services: &[PublishingService]) -> Vec<Slice> {
    let exempt: BTreeSet<(&str, &str)> = services
        .iter()
        .filter(|service| service.spec.publish_not_ready_addresses)
        .map(|service| (service.namespace_name(), service.name()))
        .collect();
    slices.retain(|slice| !exempt.contains(&service_of(slice)));
    slices
}

pub fn pod_uid(endpoint: &Endpoint) -> Option<&str> {
    endpoint.target_ref.as_ref()?.uid.as_deref()
}

/// Kubernetes counts an unknown state as ready.
pub fn is_ready(endpoint: &Endpoint) -> bool {
    endpoint.conditions.as_ref().and_then(|it| it.ready) != Some(false)
}

/// The UID of each pod of the node that serves a TCP port, with that address.
pub fn tcp_addresses<'a>(slices: &'a [Slice], node: &str) -> Vec<(&'a str, SocketAddr)> {
    let mut found = BTreeSet::new();
    for slice in slices {
        let port = items(&slice.ports)
            .iter()
            .find(|port| text(&port.protocol) == "TCP");
        let port = port.and_then(|port| u16::try_from(port.port?).ok());
        let there = slice
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.node_name.as_deref() == Some(node));
        found.extend(there.filter_map(|endpoint| {
            let ip = endpoint.addresses.first()?.parse().ok()?;
            Some((pod_uid(endpoint)?, SocketAddr::new(ip, port?)))
        }));
    }
    Vec::from_iter(found)
}

/// The UIDs of the pods on `lost` nodes that their Services can spare: each keeps a ready endpoint of the same IP family and ports on an
/// `answering` node. A pod is ready for all of its Services or for none, so one that needs it keeps it in all.
pub fn spare_pods<'a>(
    slices: &'a [Slice],
    lost: &BTreeSet<String>,
    answering: &BTreeSet<String>,
) -> BTreeSet<&'a str> {
    let is_on = |endpoint: &Endpoint, nodes: &BTreeSet<String>| {
        endpoint
            .node_name
            .as_ref()
            .is_some_and(|node| nodes.contains(node))
    };
    let route = |slice: &'a Slice| {
        let ports = BTreeSet::from_iter(items(&slice.ports).iter().map(|port| text(&port.name)));
        (service_of(slice), &slice.address_type, ports)
    };
    let has_survivor = |slice: &&Slice| {
        slice
            .endpoints
            .iter()
            .any(|endpoint| is_ready(endpoint) && is_on(endpoint, answering))
    };
    let served = BTreeSet::from_iter(slices.iter().filter(has_survivor).map(route));
    let mut spare = BTreeSet::new();
    let mut needed = BTreeSet::new();
    for slice in slices {
        let there = slice
            .endpoints
            .iter()
            .filter(|endpoint| is_on(endpoint, lost));
        let pods = there.filter_map(|endpoint| pod_uid(endpoint));
        match served.contains(&route(slice)) {
            true => spare.extend(pods),
            false => needed.extend(pods),
        }
    }
    &spare - &needed
}

/// A merge patch that marks the pods' endpoints as not ready. kube-proxy keeps the UDP flows of an endpoint that is still `serving`.
pub fn slice_patch(slice: &Slice, pods: &BTreeSet<&str>) -> Option<Value> {
    let mut patch = None;
    for (index, endpoint) in slice.endpoints.iter().enumerate() {
        if is_ready(endpoint) && pod_uid(endpoint).is_some_and(|uid| pods.contains(uid)) {
            let patch =
                patch.get_or_insert_with(|| json!({"endpoints": slice.json()["endpoints"]}));
            patch["endpoints"][index]["conditions"] =
                json!({"ready": false, "serving": false, "terminating": false});
        }
    }
    Some(slice.unless_changed(patch?))
}

/// A status patch that marks the pod as not ready, as the node lifecycle controller does much later. A kubelet that runs reverts it.
pub fn withdrawal(pod: &ServingPod, now: &str) -> Option<Value> {
    let condition = json!({
        "type": "Ready", "status": "False", "lastTransitionTime": now,
        "reason": REASON, "message": "the pod's node does not answer",
    });
    ready_patch(pod, condition).filter(|_| is_serving(pod))
}

/// Undoes [`withdrawal`], unless the kubelet has had its say since.
pub fn restoration(pod: &ServingPod, now: &str) -> Option<Value> {
    let is_ours = !is_serving(pod) && text(&readiness(pod)?.reason) == REASON;
    let condition = json!({"type": "Ready", "status": "True", "lastTransitionTime": now});
    ready_patch(pod, condition).filter(|_| is_ours && !pod.is_terminating())
}

fn readiness(pod: &ServingPod) -> Option<&Verbatim<PodCondition>> {
    pod.status.conditions.iter().find(|it| it.type_ == "Ready")
}

fn is_serving(pod: &ServingPod) -> bool {
    readiness(pod).is_some_and(|it| it.status == "True")
}

fn ready_patch(pod: &ServingPod, ready: Value) -> Option<Value> {
    let conditions = &pod.status.conditions;
    let index = conditions.iter().position(|it| it.type_ == "Ready")?;
    let mut patch = json!({"status": {"conditions": conditions}});
    patch["status"]["conditions"][index] = ready;
    Some(pod.unless_changed(patch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::object;
    use crate::traffic::testing::{pod, slice};

    const NOW: &str = "2026-01-01T00:00:00Z";

    #[test]
    fn no_service_loses_its_last_ready_endpoint() {
        let survivor_with = |pointer: &str, value: Value| {
            let mut other = slice("shop", "b1");
            *other.pointer_mut(pointer).unwrap() = value;
            vec![slice("shop", "a1"), other]
        };
        let peers = [object(
            json!({"metadata": {"namespace": "default", "name": "peers"}, "spec": {"publishNotReadyAddresses": true}}),
        )];
        // The node a is lost, b answers, and c is unknown.
        for (slices, expected) in [
            (vec![slice("shop", "a1 a2 b1 c1")], "a1 a2"),
            (vec![slice("shop", "a1"), slice("shop", "b1")], "a1"),
            (vec![slice("shop", "a1 a2"), slice("other", "b1")], ""),
            (vec![slice("shop", "a1 c1")], ""),
            (
                vec![slice("shop", "a1 a2 b1"), slice("primary", "a1")],
                "a2",
            ),
            (vec![slice("shop", "a1 b1"), slice("peers", "a1")], "a1"),
            (vec![slice("peers", "a1 b1")], ""),
            (
                survivor_with("/endpoints/0/conditions/ready", json!(false)),
                "",
            ),
            (survivor_with("/addressType", json!("IPv6")), ""),
            (survivor_with("/ports/0/name", json!("metrics")), ""),
            (survivor_with("/metadata/namespace", json!("other")), ""),
        ] {
            let read = following_readiness(slices.iter().cloned().map(object).collect(), &peers);
            let spare = spare_pods(&read, &["a".into()].into(), &["b".into()].into());
            assert_eq!(
                Vec::from_iter(spare).join(" "),
                expected,
                "{}",
                json!(slices)
            );
        }
    }

    #[test]
    fn only_the_ready_condition_changes_and_only_our_change_is_undone() {
        let ready = object(pod("a1"));
        assert_eq!(restoration(&ready, NOW), None);
        let mut patch = withdrawal(&ready, NOW).unwrap();
        assert_eq!(
            patch["status"]["conditions"][0],
            json!({"type": "Initialized"})
        );
        let withdrawn = object(patch.clone());
        assert_eq!(withdrawal(&withdrawn, NOW), None);
        assert!(is_serving(&object(restoration(&withdrawn, NOW).unwrap())));
        patch["status"]["conditions"][1]["reason"] = json!("ContainersNotReady");
        assert_eq!(restoration(&object(patch), NOW), None);
    }
}
