//! What the members' serving certificates cover: one member at a time, proven by the handshakes that agents report.

use super::serves;
use crate::model::{Facts, Intent, NodeIntent};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Whether the member serves a certificate with all that is wanted and nothing that is not. None: not known.
pub fn covers(facts: &Facts, intent: &Intent, node: &NodeIntent) -> Option<bool> {
    let served = served(facts, intent, node)?;
    let (missing, surplus) = difference(&served, intent, node);
    Some(missing.is_empty() && surplus.is_empty())
}

/// Whether the member serves all of the wanted names. None: not known.
pub fn complete(facts: &Facts, intent: &Intent, node: &NodeIntent) -> Option<bool> {
    let served = served(facts, intent, node)?;
    Some(difference(&served, intent, node).0.is_empty())
}

/// What a certificate lacks, and what it has too much.
pub fn difference(
    served: &BTreeSet<String>,
    intent: &Intent,
    node: &NodeIntent,
) -> (BTreeSet<String>, BTreeSet<String>) {
    let own = |name: &String| name == &node.name.0 || name == &node.address || stays(intent, name);
    let missing = intent.wanted_names();
    let missing = missing.difference(served).cloned().collect();
    let surplus = intent.unwanted_names();
    let surplus = surplus.intersection(served).cloned();
    (missing, surplus.filter(|name| !own(name)).collect())
}

/// Names that every member's agent keeps, whoever wants them gone: of the machine itself, and those under which pods call the API server.
pub fn stays(intent: &Intent, name: &str) -> bool {
    let loopback = name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let service = ["kubernetes", "kubernetes.default", "kubernetes.default.svc"];
    loopback
        || name == "localhost"
        || intent.endpoint.service.as_deref() == Some(name)
        || service.contains(&name)
        || name.starts_with("kubernetes.default.svc.")
}

/// A member that does not serve yet has to be brought along before it does: it counts as covering nothing. One that serves, but whose
/// handshake could not be seen this time, is not known.
fn served(facts: &Facts, intent: &Intent, node: &NodeIntent) -> Option<BTreeSet<String>> {
    let known = &facts.node(&node.name).endpoint;
    match known.known()?.serving.clone() {
        Some(serving) => Some(serving.names),
        None if serves(facts, intent, node) == Some(true) => None,
        None => Some(BTreeSet::new()),
    }
}
