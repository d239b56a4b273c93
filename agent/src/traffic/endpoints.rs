//! Decides which pods of a lost node leave their Services, and builds the patches. Pure.

use crate::kubernetes::types::{ConditionType, EndpointSlice, Pod, Service, SliceEndpoint};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::SocketAddr;

const REASON: &str = "NodeUnreachableByQuorate";

/// Nobody would undo a change in another slice, such as that of a Service without a selector.
pub fn is_from_selector(slice: &EndpointSlice) -> bool {
    slice
        .metadata
        .labels
        .text("endpointslice.kubernetes.io/managed-by")
        == "endpointslice-controller.k8s.io"
}

fn service_of(slice: &EndpointSlice) -> (&str, &str) {
    (
        &slice.metadata.namespace,
        slice.metadata.labels.text("kubernetes.io/service-name"),
    )
}

/// Leaves out the Services that publish their pods whether they are ready or not.
pub fn following_readiness(
    mut slices: Vec<EndpointSlice>,
    services: &[Service],
) -> Vec<EndpointSlice> {
    let exempt: BTreeSet<(&str, &str)> = services
        .iter()
        .filter(|service| service.spec.publish_not_ready_addresses)
        .map(|service| {
            (
                service.metadata.namespace.as_str(),
                service.metadata.name.as_str(),
            )
        })
        .collect();
    slices.retain(|slice| !exempt.contains(&service_of(slice)));
    slices
}

pub fn pod_uid(endpoint: &SliceEndpoint) -> Option<&str> {
    Some(&endpoint.target_ref.as_ref()?.uid)
}

/// The UID of each pod of the node that serves a TCP port, with that address.
pub fn tcp_addresses<'a>(slices: &'a [EndpointSlice], node: &str) -> Vec<(&'a str, SocketAddr)> {
    let mut found = BTreeSet::new();
    for slice in slices {
        let port = slice.ports.iter().find(|port| port.protocol == "TCP");
        let there = slice
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.node_name.as_deref() == Some(node));
        found.extend(there.filter_map(|endpoint| {
            let ip = endpoint.addresses.first()?.parse().ok()?;
            Some((pod_uid(endpoint)?, SocketAddr::new(ip, port?.port?)))
        }));
    }
    Vec::from_iter(found)
}

/// The UIDs of the pods on `lost` nodes that their Services can spare: each keeps a ready endpoint of the same IP family and ports on an
/// `answering` node. A pod is ready for all of its Services or for none, so one that needs it keeps it in all.
pub fn spare_pods<'a>(
    slices: &'a [EndpointSlice],
    lost: &BTreeSet<String>,
    answering: &BTreeSet<String>,
) -> BTreeSet<&'a str> {
    let is_on = |endpoint: &SliceEndpoint, nodes: &BTreeSet<String>| {
        endpoint
            .node_name
            .as_ref()
            .is_some_and(|node| nodes.contains(node))
    };
    let route = |slice: &'a EndpointSlice| {
        let ports = BTreeSet::from_iter(slice.ports.iter().map(|port| &port.name));
        (service_of(slice), &slice.address_type, ports)
    };
    let has_survivor = |slice: &&EndpointSlice| {
        slice
            .endpoints
            .iter()
            .any(|endpoint| endpoint.is_ready() && is_on(endpoint, answering))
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
pub fn slice_patch(slice: &EndpointSlice, pods: &BTreeSet<&str>) -> Option<Value> {
    let mut patch = None;
    for (index, endpoint) in slice.endpoints.iter().enumerate() {
        if endpoint.is_ready() && pod_uid(endpoint).is_some_and(|uid| pods.contains(uid)) {
            let patch = patch.get_or_insert_with(|| json!({"endpoints": slice.endpoints}));
            patch["endpoints"][index]["conditions"] =
                json!({"ready": false, "serving": false, "terminating": false});
        }
    }
    Some(slice.metadata.unless_changed(patch?))
}

/// A status patch that marks the pod as not ready, as the node lifecycle controller does much later. A kubelet that runs reverts it.
pub fn withdrawal(pod: &Pod, now: &str) -> Option<Value> {
    let condition = json!({
        "type": "Ready", "status": "False", "lastTransitionTime": now,
        "reason": REASON, "message": "the pod's node does not answer",
    });
    ready_patch(pod, condition).filter(|_| pod.is_ready())
}

/// Undoes [`withdrawal`], unless the kubelet has had its say since.
pub fn restoration(pod: &Pod, now: &str) -> Option<Value> {
    let is_ours = !pod.is_ready() && pod.status.conditions.ready()?.reason == REASON;
    let condition = json!({"type": "Ready", "status": "True", "lastTransitionTime": now});
    ready_patch(pod, condition).filter(|_| is_ours && !pod.metadata.is_terminating())
}

fn ready_patch(pod: &Pod, ready: Value) -> Option<Value> {
    let mut conditions = pod.status.conditions.0.clone();
    *conditions
        .iter_mut()
        .find(|condition| condition.r#type == ConditionType::Ready)? = ready.into();
    Some(
        pod.metadata
            .unless_changed(json!({"status": {"conditions": conditions}})),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::testing::{pod, slice};

    #[test]
    fn no_service_loses_its_last_ready_endpoint() {
        let survivor_with = |pointer: &str, value: Value| {
            let mut other = slice("shop", "b1");
            *other.pointer_mut(pointer).unwrap() = value;
            vec![slice("shop", "a1"), other]
        };
        let peers = [json!({"metadata": {"namespace": "default", "name": "peers"}, "spec": {"publishNotReadyAddresses": true}}).into()];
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
            let read =
                following_readiness(slices.iter().cloned().map(Into::into).collect(), &peers);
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
        let ready = Pod::from(pod("a1"));
        assert_eq!(restoration(&ready, "now"), None);
        let mut patch = withdrawal(&ready, "now").unwrap();
        assert_eq!(
            patch["status"]["conditions"][0],
            json!({"type": "Initialized"})
        );
        let withdrawn = Pod::from(patch.clone());
        assert_eq!(withdrawal(&withdrawn, "now"), None);
        assert!(Pod::from(restoration(&withdrawn, "now").unwrap()).is_ready());
        patch["status"]["conditions"][1]["reason"] = json!("ContainersNotReady");
        assert_eq!(restoration(&patch.into(), "now"), None);
    }
}
