//! Adds and removes coordinators.
//!
//! The store moves to etcd only when every member has joined it, and a standby gets the CA only after that. So no standby can be elected
//! while a coordinator serves from its own disk. The store moves back only when no other member is left.

#[cfg(test)]
mod tests;

use super::model::{
    CoordinatorDecision, CoordinatorFacts, CoordinatorOperation, CoordinatorStep, Machine, Request,
    Stage,
};

pub struct Change;

impl CoordinatorOperation for Change {
    fn next(&self, facts: &CoordinatorFacts) -> CoordinatorDecision {
        let mut steps = vec![CoordinatorStep::ForgetEtcd];
        if !has_unused_etcd(facts) {
            steps = shrink(facts).unwrap_or_else(|| grow(facts));
            let trusted = facts
                .departed
                .iter()
                .filter(|former| has_credentials(former));
            steps.extend(trusted.map(|former| CoordinatorStep::Revoke(former.node.clone())));
        }
        let waits = facts
            .members
            .iter()
            .filter_map(|member| Some((member.node.clone(), wait(facts, member)?.to_owned())));
        CoordinatorDecision {
            is_done: steps.is_empty()
                && facts
                    .members
                    .iter()
                    .all(|member| member.stage == Stage::Running),
            waits: waits.collect(),
            steps,
        }
    }

    fn cancel_refusal(&self, facts: &CoordinatorFacts) -> Option<&'static str> {
        let adds = facts.members.iter().any(|member| is_joining(facts, member));
        (!adds).then_some("no coordinator is still being added, and one that is leaving may already be out of etcd")
    }
}

/// Only the cancellation keeps these members from getting the CA's key, so no other change may replace it yet.
pub fn is_withdrawing(facts: &CoordinatorFacts) -> bool {
    facts.is_cancelled
        && facts.request == Some(Request::Change)
        && facts.members.iter().any(|member| is_joining(facts, member))
}

pub fn clean_ups(facts: &CoordinatorFacts) -> Vec<CoordinatorStep> {
    let is_due = |former: &&Machine| {
        !has_unused_etcd(facts)
            && !has_credentials(former)
            && (former.connected || !former.enrolled)
    };
    facts
        .departed
        .iter()
        .filter(is_due)
        .map(|former| CoordinatorStep::CleanUp(former.node.clone()))
        .collect()
}

fn has_unused_etcd(facts: &CoordinatorFacts) -> bool {
    facts.members.is_empty() && facts.etcd.is_some()
}

fn has_credentials(former: &Machine) -> bool {
    former.etcd_agent_enrolled || former.has_user
}

fn is_joining(facts: &CoordinatorFacts, member: &Machine) -> bool {
    member.node != facts.own && matches!(member.stage, Stage::Added | Stage::Prepared)
}

fn wait(facts: &CoordinatorFacts, member: &Machine) -> Option<&'static str> {
    Some(match member.stage {
        Stage::Running => return None,
        Stage::Leaving if member.node == facts.own => "waiting until a standby can take over",
        Stage::Added | Stage::Prepared if !member.connected => "waiting for its agent",
        Stage::Prepared if !facts.is_external && !member.etcd_agent_reports => {
            "waiting for the agent of its etcd member"
        }
        Stage::Added | Stage::Prepared | Stage::Leaving => "waiting for the other coordinators",
    })
}

/// `None` if the additions may go on. Members leave one at a time: the lost ones first, and the leader last.
fn shrink(facts: &CoordinatorFacts) -> Option<Vec<CoordinatorStep>> {
    let members = || facts.members.iter();
    let has_successor = members().any(|member| facts.is_ready(member));
    let is_cancelled = is_withdrawing(facts);
    let is_unwanted = |member: &&Machine| {
        let needs_agent = !facts.is_external && member.stage != Stage::Added;
        let is_revoked = !member.enrolled || (needs_agent && !member.etcd_agent_enrolled);
        let may_go = member.stage != Stage::Leaving
            && (member.node != facts.own || has_successor || !facts.is_shared);
        may_go && (is_revoked || (is_cancelled && is_joining(facts, member)))
    };
    let leaving = members().filter(|member| member.stage == Stage::Leaving);
    let first = leaving.min_by_key(|member| (member.node == facts.own, member.etcd_agent_reports));
    let step = match (members().find(is_unwanted), first, facts.is_shared) {
        (_, _, true) if facts.members.len() == 1 => Some(CoordinatorStep::MoveToDisk),
        (_, _, false) if facts.members.len() == 1 => Some(CoordinatorStep::Dissolve),
        (Some(member), _, _) => Some(CoordinatorStep::Expel(member.node.clone())),
        (None, None, _) => return None,
        // Nothing depends on an etcd that is still being formed.
        (None, Some(_), false) => Some(CoordinatorStep::Dissolve),
        // A member that is still joining may be the only one that can take over.
        (None, Some(member), true) if member.node == facts.own => {
            return has_successor.then(|| vec![CoordinatorStep::Resign]);
        }
        (None, Some(member), true) if member.in_etcd.is_none() => {
            Some(CoordinatorStep::Depart(member.node.clone()))
        }
        (None, Some(member), true) => (facts.has_settled || member.etcd_agent_reports)
            .then(|| CoordinatorStep::RemoveFromEtcd(member.node.clone())),
    };
    Some(Vec::from_iter(step))
}

fn grow(facts: &CoordinatorFacts) -> Vec<CoordinatorStep> {
    let at = |stage| {
        facts
            .members
            .iter()
            .filter(move |member| member.stage == stage)
    };
    let has_joined = |member: &Machine| facts.is_external || member.in_etcd == Some(true);
    let is_clean = |member: &&Machine| {
        facts
            .departed
            .iter()
            .all(|former| former.node != member.node)
    };
    if at(Stage::Added).next().is_some() {
        let ready = at(Stage::Added)
            .filter(is_clean)
            .filter(|member| member.connected);
        ready
            .map(|member| CoordinatorStep::Prepare(member.node.clone()))
            .collect()
    } else if !at(Stage::Prepared).all(has_joined) {
        let all_report = at(Stage::Prepared).all(|member| member.etcd_agent_reports);
        Vec::from_iter(all_report.then_some(CoordinatorStep::FormEtcd))
    } else if facts.members.is_empty() || facts.etcd.is_some_and(|etcd| etcd.is_busy) {
        Vec::new()
    } else if facts.is_shared {
        let ready = at(Stage::Prepared).filter(|member| member.connected);
        ready
            .map(|member| CoordinatorStep::Start(member.node.clone()))
            .collect()
    } else {
        vec![CoordinatorStep::MoveToEtcd]
    }
}
