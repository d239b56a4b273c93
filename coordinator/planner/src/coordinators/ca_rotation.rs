//! Brings the agents, the standbys and their store to the stage of the CA's rotation that an admin has chosen.
//!
//! Every coordinator can open the store at all times: the next CA opens it before any coordinator has only that, and the old one until
//! none has only that. So any of them can take over, however long it was away.

use super::model::{
    CaStage, CoordinatorDecision, CoordinatorFacts, CoordinatorOperation, CoordinatorStep, Request,
};

pub struct CaRotation;

impl CoordinatorOperation for CaRotation {
    /// The rotation does not wait for machines that are away, because the [`chores`] go on without an operation.
    fn next(&self, facts: &CoordinatorFacts) -> CoordinatorDecision {
        let mut decision = CoordinatorDecision::default();
        let mut wait =
            |node: &str, what: &str| decision.waits.insert(node.to_owned(), what.to_owned());
        for node in &facts.ca.renewing {
            wait(node, "renewing its agent's certificate");
        }
        for node in facts
            .ca
            .standbys_behind
            .iter()
            .filter(|node| facts.of(node).lacks_artifacts.is_some())
        {
            wait(node, "reading the new CA");
        }
        for step in chores(facts) {
            wait(step.node().unwrap_or(&facts.own), step.description());
        }
        decision.is_done = facts.is_cancelled || decision.waits.is_empty();
        decision
    }
}

pub fn chores(facts: &CoordinatorFacts) -> Vec<CoordinatorStep> {
    let ca = &facts.ca;
    let key = match ca.stage {
        CaStage::Forward => {
            (facts.is_shared && !ca.both_open_store).then_some(CoordinatorStep::ShareKey)
        }
        CaStage::One => (ca.both_open_store && ca.standbys_behind.is_empty())
            .then_some(CoordinatorStep::ReplaceKey),
        CaStage::Back => None,
    };
    let contexts = ca
        .old_contexts
        .iter()
        .filter(|node| facts.of(node).connected && !ca.renewing.contains(node));
    key.into_iter()
        .chain(contexts.cloned().map(CoordinatorStep::RenewContext))
        .collect()
}

/// Why the rotation cannot go to this stage now.
pub fn ca_refusal(facts: &CoordinatorFacts, to: CaStage) -> Option<String> {
    let ca = &facts.ca;
    let is_busy = facts
        .request
        .as_ref()
        .is_some_and(|request| *request != Request::RotateCa);
    match (ca.stage, to) {
        (CaStage::One, CaStage::Forward) if is_busy => {
            Some("the coordinators are being changed or upgraded".to_owned())
        }
        (CaStage::One, CaStage::Forward) if ca.both_open_store => {
            Some(match ca.standbys_behind.first() {
                Some(node) => format!(
                    "the standby on {node} has not reported since the last rotation; start or remove it"
                ),
                None => "the last rotation is still replacing the store's key".to_owned(),
            })
        }
        (CaStage::Forward | CaStage::Back, CaStage::One) => {
            let step = chores(facts).into_iter().next()?;
            Some(format!(
                "{} is still {}",
                step.node().unwrap_or(&facts.own),
                step.description()
            ))
        }
        (_, CaStage::One | CaStage::Forward | CaStage::Back) => None,
    }
}
