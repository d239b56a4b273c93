//! Whom a managed load balancer leads to.

use crate::health::{joined, sans, serves};
use crate::model::{Balancing, Facts, Intent, NodeIntent, NodeName, SideStep, StepKind, Time};
use std::collections::BTreeSet;

pub fn step(
    facts: &Facts,
    intent: &Intent,
    node: &NodeName,
    excluded: &BTreeSet<NodeName>,
    now: Time,
) -> Option<SideStep> {
    if is_abandoned(facts, intent, node) {
        return None;
    }
    let known = facts.node(node);
    let balancer = known.balancer.known()?;
    let members = wanted_backends(facts, intent, &balancer.members, excluded, now);
    let pool = balancer.retired || balancer.members == members;
    let right = balancer.running && balancer.current && pool;
    (!right).then(|| SideStep::ConfigureBalancer {
        node: node.clone(),
        members,
    })
}

/// Whether this load balancer is left as it is: HAProxy does not run there, an order could not change that, and nobody is to come by it any
/// more. It serves nobody who could be waited for, and to try again would only hold up that it goes.
pub fn is_abandoned(facts: &Facts, intent: &Intent, node: &NodeName) -> bool {
    let balancer = facts.node(node).balancer.known();
    let broken = balancer.is_some_and(|it| !it.running)
        && facts.trouble(StepKind::ConfigureBalancer, node).is_some();
    broken && (intent.is_leaving(node) || !may_lead_through(intent, node))
}

/// Members that serve, and those already there whose state is unknown: the load balancer's own health check deals with these.
fn wanted_backends(
    facts: &Facts,
    intent: &Intent,
    present: &BTreeSet<NodeName>,
    excluded: &BTreeSet<NodeName>,
    now: Time,
) -> BTreeSet<NodeName> {
    intent
        .members()
        .filter(|node| !misleads(facts, intent, node, present, now))
        .filter(|node| !excluded.contains(&node.name))
        .filter(|node| match serves(facts, intent, node) {
            Some(true) => true,
            Some(false) | None => {
                present.contains(&node.name)
                    && !facts.dirty.contains(&node.name)
                    && facts.member(&node.peer_url).is_none_or(|m| !m.learner)
            }
        })
        .map(|node| node.name.clone())
        .collect()
}

/// Clients that come by the endpoint would find a certificate without its name: the member was away when the endpoint moved. One that is
/// back stays as it is while that is not known, as after every order on it, and after the coordinator's restart.
fn misleads(
    facts: &Facts,
    intent: &Intent,
    node: &NodeIntent,
    present: &BTreeSet<NodeName>,
    now: Time,
) -> bool {
    let known = facts.node(&node.name);
    let here = known.connected || known.reconnect_grace_ms(now) > 0;
    let stays = || here && present.contains(&node.name);
    facts.behind.contains(&node.name) && !sans::complete(facts, intent, node).unwrap_or_else(stays)
}

/// Whether clients of the new address come through load balancers of ours. Where they do not, the last of these may be gone for good.
pub fn needs_balancer(intent: &Intent) -> bool {
    let rotation = intent.rotation();
    rotation.is_some_and(|it| !it.external && intent.member_at(&it.target.host).is_none())
}

/// Whether clients of the new address may come through this load balancer: one that is called by another machine's address has that alone, and
/// any other name may lead to all of them.
fn may_lead_through(intent: &Intent, balancer: &NodeName) -> bool {
    let Some(rotation) = intent.rotation() else {
        return true;
    };
    let host = &rotation.target.host;
    let mut balancers = intent.balancers();
    let named = balancers.find(|node| [&node.name.0, &node.address].contains(&host));
    needs_balancer(intent) && named.is_none_or(|node| &node.name == balancer)
}

/// Once all members serve: every one of them calls the others through the foreign load balancer.
pub fn verification(facts: &Facts, intent: &Intent) -> Vec<SideStep> {
    let all_serve = || {
        intent
            .members()
            .all(|node| joined(facts, node) && serves(facts, intent, node) == Some(true))
    };
    if !all_serve() {
        return Vec::new();
    }
    unproven(facts, intent)
        .map(|node| SideStep::Probe {
            node: node.name.clone(),
        })
        .collect()
}

/// Members that have yet to call the others through the foreign load balancer.
pub fn unproven<'a>(facts: &'a Facts, intent: &'a Intent) -> impl Iterator<Item = &'a NodeIntent> {
    let verify = facts.verify && intent.balancing == Balancing::External;
    let members = intent.members().filter(move |_| verify);
    members.filter(|node| !facts.proven.contains(&node.name))
}
