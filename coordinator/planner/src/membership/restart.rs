//! A member of an etcd cluster of its own is stopped ahead of its removal, so that its clients lose nothing. Until it is removed it has a
//! vote that it does not cast: if another voter fails just then, the quorum is lost by our doing. So it is started again.

use crate::health::{Presence, presence};
use crate::model::{
    Distribution, Facts, Intent, NodeIntent, NodeName, Observed, SideStep, StepKind, Time,
};

/// There is no member list for a moment after each membership change, and for seconds during an election.
pub const AFTER_MS: u64 = 10_000;

/// Whatever has become of the removal meanwhile: also one that has failed, or that storage holds back.
pub fn step(facts: &Facts, intent: &Intent, now: Time) -> Option<SideStep> {
    let node = leaver(intent)?;
    let name = &node.name;
    let stands = intent.removal()?.stopped
        && presence(facts, node) == Presence::Here
        && facts.node(name).etcd_running == Observed::Known(false);
    // Otherwise it may be the coordinator that is cut off.
    let mut others = intent.members().filter(|it| it.name != *name);
    let missed = now.since(facts.etcd.unknown_since?) >= AFTER_MS
        && others.any(|it| facts.node(&it.name).connected);
    let kinds = [StepKind::StopServing, StepKind::StartNode, StepKind::Reset];
    let free = !kinds.into_iter().any(|kind| facts.is_running(kind, name))
        && facts.backoff(StepKind::StartNode, name, now).is_none();
    (stands && missed && free).then(|| SideStep::StartNode { node: name.clone() })
}

pub fn starts(facts: &Facts, node: &NodeName) -> bool {
    facts.is_running(StepKind::StartNode, node)
}

/// Also after a boot. Its removal is not half done then, and need not hold up that of the voter that has failed.
pub fn runs(facts: &Facts, intent: &Intent) -> bool {
    leaver(intent).is_some_and(|it| facts.node(&it.name).etcd_running == Observed::Known(true))
}

/// A control plane's etcd votes until it is removed.
fn leaver(intent: &Intent) -> Option<&NodeIntent> {
    let leaving = intent.removal().filter(|it| !it.removed && !it.reset)?;
    let node = intent.node(&leaving.node)?;
    (node.member && intent.distribution == Distribution::Etcd).then_some(node)
}
