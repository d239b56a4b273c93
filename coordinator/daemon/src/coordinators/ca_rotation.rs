//! Admits each stage of the CA's rotation, and has the facts and the effects of its operation.

use super::Coordinators;
use quorate_planner::coordinators::{
    self as planner, CaFacts, CaStage, CoordinatorFacts, CoordinatorStep, Request,
};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    CaRotationStage, Code, Problem, RenewContext, RotateCaRequest, RotationIntent,
};
use quorate_setup::coordinators::RECONNECT;
use quorate_setup::coordinators::local;
use quorate_setup::coordinators::record::{Member, Record, Stage};
use quorate_state::OperationKind;
use quorate_store::{Key, Transaction};
use quorate_system::clock;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What no report shows.
#[derive(Default, Serialize, Deserialize)]
struct Progress {
    /// The prefix of the store in etcd that two CAs open.
    shared_key: Option<String>,
    old_contexts: Vec<String>,
}

fn key() -> Key {
    Key::meta("ca-rotation")
}

impl Coordinators {
    fn ca_progress(&self) -> Result<Progress, Problem> {
        Ok(self.store.read(&key())?.unwrap_or_default())
    }

    /// `issuer` has signed the caller's certificate.
    pub async fn rotate_ca(
        &self,
        who: &str,
        issuer: &str,
        request: &RotateCaRequest,
    ) -> Result<(), Problem> {
        let _turn = self.state.writing.lock().await;
        let record = Record::load(&self.store)?;
        let facts = self.facts(&record)?;
        let to = match (request.intent(), facts.ca.stage) {
            (RotationIntent::Unspecified, _) => CaStage::Forward,
            (RotationIntent::RollBack, CaStage::Forward) => CaStage::Back,
            (RotationIntent::RollBack | RotationIntent::Complete, _) => CaStage::One,
        };
        if let Some(what) = planner::ca_refusal(&facts, to) {
            return Err(Problem::new(Code::RefusedCaRotation, what)
                .next("see quorate coordinator list, and then repeat the command"));
        }
        let progress = Progress {
            old_contexts: Vec::from_iter(record.members.iter().map(|member| member.node.clone())),
            ..self.ca_progress()?
        };
        self.auth
            .rotate_ca(
                who,
                issuer,
                request,
                Transaction::new().put(key(), &progress),
            )
            .await?;
        let kind = OperationKind::CoordinatorRotateCa;
        match self
            .engine
            .begin_for_coordinators(who, kind, Request::RotateCa, Transaction::new())
            .await
        {
            // The stage is stored, and its steps run beside the other operation.
            Err(problem) if problem.code == Code::RefusedCoordinators => Ok(()),
            begun => begun.map(drop),
        }
    }

    /// Whether the operation of the last stage, or a step that it has left, is still under way.
    pub fn is_ca_settling(&self) -> Result<bool, Problem> {
        let facts = self.facts(&Record::load(&self.store)?)?;
        Ok(facts.request == Some(Request::RotateCa) || !planner::ca_chores(&facts).is_empty())
    }

    pub(super) fn ca_facts(
        &self,
        record: &Record,
        facts: &CoordinatorFacts,
    ) -> Result<CaFacts, Problem> {
        let (stage, intent) = match self.auth.rotation_stage() {
            CaRotationStage::Unspecified => (CaStage::One, RotationIntent::Complete),
            CaRotationStage::Paused => (CaStage::Forward, RotationIntent::Complete),
            CaRotationStage::RollingBack => (CaStage::Back, RotationIntent::RollBack),
        };
        let mut renewing = match facts.request == Some(Request::RotateCa) {
            true => self.auth.dependents(intent)?.nodes,
            false => Vec::new(),
        };
        renewing.retain(|node| {
            let agent = self.engine.agent(node).unwrap_or_default();
            let silence =
                Duration::from_millis(clock::unix_ms().unsigned_abs().abs_diff(agent.last_seen_ms));
            agent.connected || silence < RECONNECT
        });
        let Progress {
            shared_key,
            old_contexts,
        } = self.ca_progress()?;
        let is_behind = |member: &&Member| {
            matches!(member.stage, Stage::Running | Stage::Leaving)
                && self
                    .report(member)
                    .is_none_or(|report| report.ca_pin != self.auth.pin())
        };
        let behind = record.standbys(&facts.own).filter(is_behind);
        Ok(CaFacts {
            stage,
            both_open_store: facts.is_shared && shared_key.as_ref() == Some(&record.prefix),
            standbys_behind: behind.map(|member| member.node.clone()).collect(),
            renewing,
            old_contexts,
        })
    }

    /// Lets exactly the CAs of the current stage open the store.
    pub(super) async fn rewrap(&self, step: &CoordinatorStep) -> Result<(), Problem> {
        let _turn = self.state.writing.lock().await;
        let record = Record::load(&self.store)?;
        // An admin may have chosen another stage meanwhile.
        let is_due = planner::ca_chores(&self.facts(&record)?).contains(step);
        let Some(leadership) = self.state.leadership().filter(|_| is_due) else {
            return Ok(());
        };
        let own = local::wrapping(&self.config.state_dir)?;
        let next = self
            .auth
            .next_ca_key()
            .map(|pem| local::wrapping_of(&pem))
            .transpose()?;
        tokio::task::block_in_place(|| self.store.rewrap(leadership, &own, next.as_ref()))?;
        let progress = Progress {
            shared_key: next.map(|_| record.prefix),
            ..self.ca_progress()?
        };
        self.store.put(key(), &progress).await?;
        Ok(())
    }

    /// A context that cannot be renewed, such as an expired one, is given up at the third attempt. The rotation then lists its user.
    pub(super) async fn renew_context(
        &self,
        step: &CoordinatorStep,
        member: &Member,
    ) -> Result<(), Problem> {
        let bundle = self.auth.ca_pem();
        let action = Action::RenewContext(RenewContext {
            endpoints: self.endpoints(),
        });
        let order = self.order(member, action, []);
        // The order is lost if the agent reconnects with its new certificate just now.
        let renewed = tokio::time::timeout(RECONNECT, order).await;
        let renewed = renewed.unwrap_or(Err(Problem::new(
            Code::AgentNoAnswer,
            "the agent did not answer",
        )
        .at(&member.node)));
        let is_last = self
            .engine
            .failure_of(step)
            .is_some_and(|failure| failure.attempts >= 2);
        let _turn = self.state.writing.lock().await;
        if (renewed.is_ok() || is_last) && bundle == self.auth.ca_pem() {
            let mut progress = self.ca_progress()?;
            progress.old_contexts.retain(|node| *node != member.node);
            self.store.put(key(), &progress).await?;
        }
        renewed
    }
}
