//! What the leader tells the standbys and the agents, so that a standby can take over.

use super::{Coordinators, lock};
use quorate_proto::v1::coordinator_message::Message;
use quorate_proto::v1::*;
use quorate_setup::coordinators::record::{Record, Stage};
use quorate_state::migrations;
use quorate_store::Kind;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PULSE: Duration = Duration::from_secs(2);
/// Agents look for the next leader a little before it can be elected.
const PULSE_TIMEOUT_MS: u32 = 6_000;
const POLL: Duration = Duration::from_millis(50);
const LONGEST_ANSWER: Duration = Duration::from_secs(1);
/// Shorter than the timeouts of the command line.
const COPY_TIMEOUT: Duration = Duration::from_secs(20);

impl Coordinators {
    pub async fn instruct(
        &self,
        node_id: &str,
        report: StandbyReport,
    ) -> Result<StandbyInstructions, Problem> {
        let record = Record::load(&self.store)?;
        if record.members.iter().all(|it| it.node_id != node_id) {
            return Ok(StandbyInstructions {
                removed: true,
                ..StandbyInstructions::default()
            });
        }
        let begun = Instant::now();
        let changes = self.store.changes(Kind::Artifact);
        lock(&self.state.reports).insert(node_id.to_owned(), (begun, report.clone()));
        let is_complete = self
            .artifacts
            .list()?
            .iter()
            .all(|it| report.artifacts.contains(&it.digest));
        while is_complete
            && begun.elapsed() < LONGEST_ANSWER
            && self.store.changes(Kind::Artifact) == changes
        {
            sleep(POLL).await;
        }
        let mut fetch = self.artifacts.list()?;
        let mut delete = report.artifacts.clone();
        delete.retain(|digest| fetch.iter().all(|it| it.digest != *digest));
        fetch.retain(|it| !report.artifacts.contains(&it.digest));
        Ok(StandbyInstructions {
            removed: false,
            etcd_endpoints: record.etcd_endpoints(),
            fetch,
            delete,
        })
    }

    /// Waits until every standby that reports has every artifact.
    pub async fn artifacts_copied(&self) -> Result<(), Problem> {
        let begun = Instant::now();
        loop {
            let record = Record::load(&self.store)?;
            let facts = self.facts(&record)?;
            let Some(behind) = facts
                .members
                .iter()
                .find(|it| it.stage == Stage::Running && it.lacks_artifacts > Some(0))
            else {
                return Ok(());
            };
            if begun.elapsed() > COPY_TIMEOUT {
                let node = &behind.node;
                return Err(Problem::new(Code::RefusedCoordinators, format!("the standby on {node} does not have all artifacts yet"))
                    .because("it could not continue the operation")
                    .next(format!("try again when `quorate coordinator list` shows it as a standby; or: quorate coordinator remove {node}")));
            }
            sleep(POLL).await;
        }
    }

    /// A standby that does not report may be of any release, so it keeps the store's version where it is.
    pub async fn record_store_version(&self) -> Result<(), Problem> {
        let record = Record::load(&self.store)?;
        let own = self.own_node(&record).unwrap_or_default();
        let standbys = record.standbys(&own);
        let reports = standbys.map(|member| self.report(member).unwrap_or_default());
        let known = Vec::from_iter(reports.map(|report| report.store_version));
        Ok(migrations::record_version(&self.store, known).await?)
    }

    /// Raises the store's version once the last standby has been upgraded or removed.
    pub async fn follow_upgrades(self: Arc<Self>) {
        loop {
            sleep(PULSE).await;
            if let Err(problem) = self.record_store_version().await {
                tracing::warn!(%problem, "cannot record the store's version");
            }
        }
    }

    /// Tells the agents that the leader lives, and where the others are.
    pub async fn pulse(self: Arc<Self>) {
        let mut before = self.endpoints();
        let mut was_shared = false;
        loop {
            sleep(PULSE).await;
            let endpoints = self.endpoints();
            let is_shared = self.state.leadership().is_some();
            let has_moved = std::mem::replace(&mut before, endpoints.clone()) != endpoints;
            if std::mem::replace(&mut was_shared, is_shared) || is_shared || has_moved {
                self.sessions.broadcast(&pulse(is_shared, endpoints));
            }
        }
    }

    /// A new session gets it at once, because the leader may be lost before the next one is due.
    pub fn first_pulse(&self) -> Option<CoordinatorMessage> {
        self.state
            .leadership()
            .map(|_| pulse(true, self.endpoints()))
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.addresses()
            .unwrap_or_default()
            .into_iter()
            .map(|it| it.session)
            .collect()
    }
}

fn pulse(is_shared: bool, endpoints: Vec<String>) -> CoordinatorMessage {
    let timeout_ms = if is_shared { PULSE_TIMEOUT_MS } else { 0 };
    CoordinatorMessage::from(Message::Pulse(Pulse {
        timeout_ms,
        endpoints,
    }))
}
