//! A drill: one part of the cluster is taken down for a bounded time, on the operator's word, while another node measures what clients
//! notice of it.
//!
//! ```text
//!   all is well ─> a member writes through the endpoint ─> it is answered ─> the part goes down and comes back ─> is everything there?
//! ```
//!
//! Whatever speaks against it is looked at once more in the moment before the part goes down. Meanwhile nobody joins, leaves, is renewed
//! or taken for dead. What brings the part back is on its own node: nothing here has to live for that.

#[cfg(test)]
mod tests;

use super::{Operation, Planned};
use crate::health;
use crate::model::{
    Advance, Balancing, Context, Decision, Distribution, Drill, Facts, Intent, Member, NodeIntent,
    NodeName, Outcome, Part, SideStep, Skill, StepKind, WaitingOn,
};
use crate::safety::{self, quorum, storage};

/// From the word until something is at work. A member that is shaken for a moment is well again by then; later the operator would have
/// gone on to something else.
pub const START_DEADLINE_MS: u64 = 30_000;

impl Operation for Drill {
    fn next(&self, cx: Context<'_>) -> Decision {
        use Status::{Ended, Pending, Running};
        let node = self.node.clone();
        let measuring = status(cx.facts, self, StepKind::Measure, self.measured);
        let down = status(cx.facts, self, StepKind::TakeDown, self.returned);
        match (measuring, down) {
            (Pending, Pending) => {
                let via = self.observer.clone();
                let mut decision = if_safe(cx, self, SideStep::Measure { node, via });
                if cx.now.since(self.since) >= START_DEADLINE_MS {
                    decision.steps.clear();
                    decision.advance = Some(Advance::Complete);
                }
                decision
            }
            (Running, Pending) if self.answered && self.part != Part::Pod => {
                if_safe(cx, self, SideStep::TakeDown { node })
            }
            (Running, _) => Decision::wait([WaitingOn::StepRunning(self.observer.clone())]),
            (_, Running) => Decision::wait([WaitingOn::StepRunning(node)]),
            (Ended, Pending | Ended) | (Pending, Ended) => {
                Decision::default().advance_if_idle(Advance::Complete)
            }
        }
    }

    fn is_exclusive(&self) -> bool {
        true
    }

    /// A drill always completes. The engine then judges whether it succeeded.
    fn outcome(&self, _: Context<'_>, _: Planned<'_>) -> Option<Outcome> {
        Some(Outcome::Working)
    }
}

enum Status {
    Pending,
    Running,
    Ended,
}

/// A step that failed counts as ended, because a drill is never retried.
fn status(facts: &Facts, drill: &Drill, kind: StepKind, done: bool) -> Status {
    if facts.is_running(kind, &drill.node) {
        Status::Running
    } else if done || facts.trouble(kind, &drill.node).is_some() {
        Status::Ended
    } else {
        Status::Pending
    }
}

fn if_safe(cx: Context<'_>, drill: &Drill, step: SideStep) -> Decision {
    Decision::blocked_by(against(cx.facts, cx.intent, drill))
        .or_else(|| storage::check(cx, &drill.node).filter(|_| drill.part == Part::Node))
        .unwrap_or_else(|| Decision::run([step]))
}

/// Everything that speaks against it now. Empty: safe. It is only an exercise: all members have to be well before one of them goes down.
pub fn against(facts: &Facts, intent: &Intent, drill: &Drill) -> Vec<WaitingOn> {
    let Some(node) = intent.node(&drill.node) else {
        return vec![WaitingOn::NodeLost(drill.node.clone())];
    };
    let mut against = Vec::new();
    for name in [&drill.node, &drill.observer] {
        if !facts.node(name).connected {
            against.push(WaitingOn::Offline(name.clone()));
        }
        against.extend(facts.too_old(name, Skill::Drill));
    }
    against.dedup();
    let members = match facts.member_list() {
        Ok(members) => members,
        Err(wait) => {
            against.push(wait);
            return against;
        }
    };
    if takes_member(drill, node) {
        against.extend(costs_quorum(members, node));
    }
    against.extend(safety::problems(members));
    against.extend(unserving(facts, intent));
    if !drill.accept_downtime {
        against.extend(only_way(facts, intent, drill, node));
    }
    against
}

fn takes_member(drill: &Drill, node: &NodeIntent) -> bool {
    match drill.part {
        Part::ControlPlane | Part::Node => node.member,
        Part::LoadBalancer | Part::Pod => false,
    }
}

fn takes_balancer(drill: &Drill, node: &NodeIntent) -> bool {
    match drill.part {
        Part::LoadBalancer | Part::Node => node.balancer,
        Part::ControlPlane | Part::Pod => false,
    }
}

fn costs_quorum(members: &[Member], node: &NodeIntent) -> Option<WaitingOn> {
    let target = members.iter().find(|it| it.peer_url == node.peer_url)?;
    let voters = members.iter().filter(|it| !it.learner).count();
    (!target.learner && !safety::can_stop(members, target)).then(|| WaitingOn::DownCostsQuorum {
        node: node.name.clone(),
        voters,
        healthy: safety::able_others(members, target.id),
        needed: quorum::quorum(voters),
    })
}

/// Control planes whose API server does not answer: etcd may be well without it.
fn unserving(facts: &Facts, intent: &Intent) -> Vec<WaitingOn> {
    if intent.distribution == Distribution::Etcd {
        return Vec::new();
    }
    let silent = intent
        .members()
        .filter(|it| health::serves(facts, intent, it) != Some(true));
    silent
        .map(|it| WaitingOn::ApiNotReady(it.name.clone()))
        .collect()
}

/// Clients would be without a way to the cluster for all of the time.
fn only_way(facts: &Facts, intent: &Intent, drill: &Drill, node: &NodeIntent) -> Option<WaitingOn> {
    let host = &intent.endpoint.address.host;
    let own = *host == node.address || *host == node.name.0;
    let serves = match intent.balancing {
        Balancing::Managed => takes_balancer(drill, node),
        Balancing::None | Balancing::External => takes_member(drill, node),
    };
    if own && serves {
        return Some(WaitingOn::EndpointIs(node.name.clone()));
    }
    let leads = |it: &&NodeIntent| {
        let known = facts.node(&it.name).balancer.known();
        it.name != node.name && known.is_some_and(|it| it.running && !it.up.is_empty())
    };
    let balances = intent.balancing == Balancing::Managed && takes_balancer(drill, node);
    (balances && intent.balancers().find(leads).is_none())
        .then(|| WaitingOn::LastBalancer(node.name.clone()))
}

/// Whose loss is the hardest for clients: etcd's leader.
pub fn hardest(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    let members = facts.members();
    let leader = members
        .iter()
        .find_map(|it| Some(it.health.known()?.leader));
    let leader = members.iter().find(|it| Some(it.id) == leader)?;
    intent
        .by_peer_url(&leader.peer_url)
        .map(|it| it.name.clone())
}

/// A member that stays, and serves. One that balances, or that leads etcd, has more to do than others.
pub fn observer(facts: &Facts, intent: &Intent, node: Option<&NodeName>) -> Option<NodeName> {
    let leader = hardest(facts, intent);
    let serves = |it: &&NodeIntent| Some(&it.name) != node && health::is_usable(facts, intent, it);
    let load = |it: &&NodeIntent| (it.balancer, Some(&it.name) == leader.as_ref());
    let observer = intent.members().filter(serves).min_by_key(load)?;
    Some(observer.name.clone())
}
