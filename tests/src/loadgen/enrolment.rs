//! Simulated machines enrol by real tokens, through the agent's own call. They write no files.

use super::fleet::{Fleet, Node};
use super::operator::Operator;
use anyhow::Result;
use quorate_agent::enroll;
use quorate_agent::identity::AgentIdentity;
use quorate_pki::KeyRequest;
use quorate_proto::token::JoinToken;
use quorate_proto::v1::EnrollResponse;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Half-open connections that the enrolment's port takes from one address, with room to spare.
const ENROL_AT_ONCE: usize = 32;

/// What enrolling agents took, from dialling to the certificate. Tokens and keys are made before.
#[derive(Clone, Copy, Debug)]
pub struct Enrolment {
    pub wall: Duration,
    /// The coordinator's.
    pub cpu: Duration,
}

impl Fleet {
    /// Without a session.
    pub fn enrol(&self, nodes: &[Node]) -> Result<(Vec<AgentIdentity>, Enrolment)> {
        let asked = nodes
            .iter()
            .map(|it| (self.operator.clone(), it.name.clone()));
        let ready = self.block_on(side_by_side(asked.collect(), prepare))??;
        let (begun, before) = (Instant::now(), self.coordinator.usage()?.cpu);
        let answered = self.block_on(side_by_side(ready, ask))??;
        let enrolment = Enrolment {
            wall: begun.elapsed(),
            cpu: self.coordinator.usage()?.cpu.saturating_sub(before),
        };
        let identity =
            |(token, key, answer)| async move { Ok(enroll::identity_of(&token, key, answer)?) };
        Ok((self.block_on(side_by_side(answered, identity))??, enrolment))
    }
}

async fn prepare((operator, name): (Operator, String)) -> Result<(JoinToken, KeyRequest)> {
    Ok((operator.token(&name).await?, KeyRequest::generate()?))
}

async fn ask(
    (token, key): (JoinToken, KeyRequest),
) -> Result<(JoinToken, KeyRequest, EnrollResponse)> {
    // Each machine has an id of its own; the token's will do.
    let answer = enroll::ask(&token, &token.node, &token.id, &key.csr_pem).await?;
    Ok((token, key, answer))
}

async fn side_by_side<T, U, F>(all: Vec<T>, work: impl Fn(T) -> F) -> Result<Vec<U>>
where
    U: Send + 'static,
    F: Future<Output = Result<U>> + Send + 'static,
{
    let mut all = all.into_iter().map(work);
    let mut tasks: JoinSet<_> = all.by_ref().take(ENROL_AT_ONCE).collect();
    let mut results = Vec::new();
    while let Some(done) = tasks.join_next().await {
        results.push(done??);
        if let Some(next) = all.next() {
            tasks.spawn(next);
        }
    }
    Ok(results)
}
