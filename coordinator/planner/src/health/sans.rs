//! Compares the SANs that control planes present in TLS handshakes with the desired ones.

use super::serves;
use crate::model::{DesiredNode, DesiredState, Facts};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Whether the certificate has all wanted names and no unwanted ones, or `None` if that is unknown.
pub fn is_current(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<bool> {
    let served = served(facts, desired, node)?;
    let (missing, surplus) = difference(&served, desired, node);
    Some(missing.is_empty() && surplus.is_empty())
}

/// Whether the certificate has all wanted names, or `None` if that is unknown.
pub fn has_wanted(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<bool> {
    let served = served(facts, desired, node)?;
    Some(difference(&served, desired, node).0.is_empty())
}

/// The missing and the surplus names of a certificate.
pub fn difference(
    served: &BTreeSet<String>,
    desired: &DesiredState,
    node: &DesiredNode,
) -> (BTreeSet<String>, BTreeSet<String>) {
    let own = |name: &String| {
        name == &node.name.0 || name == &node.address || is_always_kept(desired, name)
    };
    let missing = desired.required_sans();
    let missing = missing.difference(served).cloned().collect();
    let surplus = desired.forbidden_sans();
    let surplus = surplus.intersection(served).cloned();
    (missing, surplus.filter(|name| !own(name)).collect())
}

/// Whether agents always keep this name: it is a loopback name, or one by which pods reach the API server.
pub fn is_always_kept(desired: &DesiredState, name: &str) -> bool {
    let loopback = name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let service = ["kubernetes", "kubernetes.default", "kubernetes.default.svc"];
    loopback
        || name == "localhost"
        || desired.endpoint.service.as_deref() == Some(name)
        || service.contains(&name)
        || name.starts_with("kubernetes.default.svc.")
}

/// A control plane that does not serve counts as having no names, so that it is updated before it serves again. For one that serves but
/// has no observed handshake, the names are unknown.
fn served(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<BTreeSet<String>> {
    let known = &facts.node(&node.name).endpoint;
    match known.known()?.serving.clone() {
        Some(serving) => Some(serving.names),
        None if serves(facts, desired, node) == Some(true) => None,
        None => Some(BTreeSet::new()),
    }
}
