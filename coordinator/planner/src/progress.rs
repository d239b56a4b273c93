//! How far each node is, in one word and one line, for people.

use crate::controllers::nodes::{Gate, preflight_gate};
use crate::health;
use crate::model::{
    ChangeKind, Facts, Intent, Membership, NodeIntent, NodeName, StepKind, Time, WaitingOn,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub use crate::model::Phase; // TEMP
#[rustfmt::skip] pub fn describe(kind: StepKind) -> &'static str { kind.properties().description } // TEMP

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    pub phase: Phase,
    pub detail: String,
    /// Waiting ends by itself if the world gets better (a node comes back, etcd heals, a pause ends).
    pub may_pass: bool,
    /// Nothing is at work on the node: often just the moment between one step's end and the next one's beginning.
    pub idle: bool,
}

pub fn all(
    facts: &Facts,
    intent: &Intent,
    membership: &Membership,
    now: Time,
) -> BTreeMap<NodeName, Progress> {
    let gate = preflight_gate(facts, intent, now);
    intent
        .nodes
        .iter()
        .map(|node| (node.name.clone(), one(facts, node, membership, gate, now)))
        .collect()
}

fn one(
    facts: &Facts,
    node: &NodeIntent,
    membership: &Membership,
    gate: Gate,
    now: Time,
) -> Progress {
    let name = &node.name;
    let known = facts.node(name);
    if let Some(run) = facts.running.of(&name.0).find(|run| &run.subject == name) {
        let step = run.kind.properties();
        return Progress::new(step.phase, step.description);
    }
    if !known.preflight_fatal.is_empty() && !health::joined(facts, node) {
        return Progress::new(Phase::Failed, known.preflight_fatal.join("; "));
    }
    if let Some(trouble) = facts.failed(name) {
        return Progress::new(Phase::Failed, trouble.last_error.clone());
    }
    if !known.enrolled {
        return Progress::waiting("not enrolled");
    }
    if !known.connected {
        return Progress::waiting("its agent is not connected");
    }
    if let Some(trouble) = facts.troubles.of(&name.0).find(|t| t.retry_at > now) {
        let seconds = trouble.retry_at.since(now).div_ceil(1_000);
        return Progress::waiting(format!(
            "tried again in {seconds} s after: {}",
            trouble.last_error
        ));
    }
    if known.marks.known().is_some_and(|marks| marks.stopped) {
        return Progress::new(Phase::Stopped, "");
    }
    if health::joined(facts, node) && !facts.dirty.contains(name) {
        return Progress::new(Phase::Ready, "");
    }
    if gate == Gate::Closed {
        let mut held = Progress::waiting("another node's preflight has fatal findings");
        held.may_pass = false;
        return held;
    }
    if node.member {
        return member(facts, node, membership);
    }
    Progress::waiting("waits for the cluster's endpoint")
}

fn member(facts: &Facts, node: &NodeIntent, membership: &Membership) -> Progress {
    let reasons = Some(membership.waits())
        .filter(|it| !it.is_empty())
        .map(join);
    if let Some(change) = facts.change.as_ref().filter(|it| it.node == node.name) {
        let detail = reasons.unwrap_or_else(|| between_steps(change.kind).to_owned());
        return Progress::idle(Phase::Join, detail);
    }
    Progress::waiting(if let Membership::Underway(kind, other) = membership {
        match *kind == StepKind::RemoveMember {
            true => format!("{other} leaves first"),
            false => format!("{other} joins first"),
        }
    } else {
        reasons.unwrap_or_else(|| "waits for its turn".to_owned())
    })
}

/// Of the node whose membership changes, when no step of it is at work.
fn between_steps(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Found => "forms the cluster",
        ChangeKind::Join => "goes on with its join",
        ChangeKind::DropGhost => "its dead join is being cleaned up",
        ChangeKind::DropStray => "is being removed, as it belongs to no node",
        ChangeKind::Leave => "goes on leaving",
        ChangeKind::Recover => "goes on with the recovery",
    }
}

/// The reasons for waiting, on one line.
pub fn join(reasons: &[WaitingOn]) -> String {
    reasons
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("; ")
}

impl Progress {
    pub fn new(phase: Phase, detail: impl Into<String>) -> Self {
        Progress {
            phase,
            detail: detail.into(),
            may_pass: true,
            idle: false,
        }
    }

    fn idle(phase: Phase, detail: impl Into<String>) -> Self {
        Progress {
            idle: true,
            ..Progress::new(phase, detail)
        }
    }

    pub fn waiting(detail: impl Into<String>) -> Self {
        Progress::idle(Phase::Waiting, detail)
    }
}
