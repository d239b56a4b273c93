//! Questions about the cluster that combine the facts with the desired state: which nodes have joined, which serve, and which can run a
//! step on behalf of another.

pub mod reachable;
pub mod sans;

use crate::model::{
    Distribution, Facts, Intent, Member, MemberList, NodeIntent, NodeName, Observed,
};

/// Whether this member answers clients; none if that is not known.
pub fn serves(facts: &Facts, intent: &Intent, node: &NodeIntent) -> Option<bool> {
    let member = facts.member(&node.peer_url)?;
    match intent.distribution {
        Distribution::Etcd => Some(member.is_healthy()),
        Distribution::Kubeadm => facts.node(&node.name).api_ready.known().copied(),
    }
}

/// Whether this control plane serves and its agent is connected, so that it can run API calls.
pub fn is_usable(facts: &Facts, intent: &Intent, node: &NodeIntent) -> bool {
    facts.node(&node.name).connected && serves(facts, intent, node) == Some(true)
}

/// A member through which the API can be used now.
pub fn api_member(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    api_member_where(facts, intent, |name| !intent.is_leaving(name))
        .or_else(|| api_member_where(facts, intent, |_| true))
}

/// The first control plane that can run API calls and is `eligible`.
pub fn api_member_where(
    facts: &Facts,
    intent: &Intent,
    eligible: impl Fn(&NodeName) -> bool,
) -> Option<NodeName> {
    // Its API server may be ready, and lets no administrator in yet.
    if unfinished_bootstrap(facts, intent).is_some() {
        return None;
    }
    let node = intent
        .members()
        .find(|it| eligible(&it.name) && is_usable(facts, intent, it))?;
    Some(node.name.clone())
}

/// The agent of a healthy voter, the leader's first: its view is the newest. One that leaves is asked only where there is no other.
pub fn etcd_member(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    healthy_member(facts, |name| !intent.is_leaving(name))
        .or_else(|| healthy_member(facts, |_| true))
}

fn healthy_member(facts: &Facts, may: impl Fn(&NodeName) -> bool) -> Option<NodeName> {
    let candidates: Vec<(&Member, NodeName)> = facts
        .members()
        .iter()
        .filter(|member| member.is_healthy())
        .filter_map(|member| {
            let name = NodeName(member.name.clone()?);
            (facts.node(&name).connected && may(&name)).then_some((member, name))
        })
        .collect();
    let leader = candidates
        .iter()
        .find(|(member, _)| member.health.known().is_some_and(|h| h.leader == member.id));
    leader.or(candidates.first()).map(|(_, name)| name.clone())
}

/// The only voter, while Kubernetes' first objects may be missing: nobody else would make them. Until then others may learn, and
/// get no vote.
pub fn unfinished_bootstrap(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    let mut voters = facts.members().iter().filter(|it| !it.learner);
    let (Distribution::Kubeadm, Some(only), None) =
        (intent.distribution, voters.next(), voters.next())
    else {
        return None;
    };
    let name = &intent.by_peer_url(&only.peer_url)?.name;
    let finished = facts.node(name).marks.known().is_some_and(|it| it.finished);
    (!finished).then(|| name.clone())
}

pub fn installed(facts: &Facts, node: &NodeIntent) -> bool {
    let known = facts.node(&node.name);
    known
        .marks
        .known()
        .is_some_and(|m| m.install == node.wants.install)
}

/// Whether the node is part of the cluster already; such a node is neither examined nor installed anew.
pub fn joined(facts: &Facts, node: &NodeIntent) -> bool {
    let known = facts.node(&node.name);
    let Some(marks) = known.marks.known() else {
        return false;
    };
    let as_member = match &facts.etcd.list {
        MemberList::Known(_) => {
            marks.finished && facts.member(&node.peer_url).is_some_and(|m| !m.learner)
        }
        MemberList::Unknown | MemberList::Conflict(_) => marks.finished,
    };
    let balancer = known.balancer.known();
    let as_balancer = balancer.is_some_and(|b| b.running && b.current);
    // A control plane that is also a worker joins only as a control plane.
    let as_worker = node.member || marks.worker;
    (!node.member || as_member) && (!node.worker || as_worker) && (!node.balancer || as_balancer)
}

/// Whether nobody can connect to this member any more, as its certificates have ended. Two have to say so: the ends by our clock, which
/// may be wrong, and the member's own agent, which gets no answer.
pub fn has_expired_certificates(facts: &Facts, intent: &Intent, node: &NodeIntent) -> bool {
    facts.node(&node.name).ended.is(&true) && serves(facts, intent, node) != Some(true)
}

/// The machine that leaves, as far as it matters to its removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Part of the cluster, and its agent answers.
    Here,
    /// Its agent answers, and nothing of the cluster is on it: it was reset, or is another machine.
    Clean,
    Away,
    /// Its agent answers, but what is on it was not told yet.
    Unknown,
}

pub fn presence(facts: &Facts, node: &NodeIntent) -> Presence {
    let known = facts.node(&node.name);
    if !known.connected {
        return Presence::Away;
    }
    let Observed::Known(marks) = &known.marks else {
        return Presence::Unknown;
    };
    let of_cluster = marks.authority || marks.founded || marks.prepared || marks.finished;
    let balances = node.balancer && known.balancer.known().is_some_and(|it| it.running);
    match known.etcd_running {
        _ if of_cluster || marks.worker || balances => Presence::Here,
        Observed::Known(true) => Presence::Here,
        Observed::Known(false) => Presence::Clean,
        Observed::Unknown => Presence::Unknown,
    }
}
