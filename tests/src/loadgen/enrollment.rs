//! Enrolls simulated machines with real tokens, through the agent's own call. No files are written.

use super::fleet::{Fleet, Node};
use super::operator::Operator;
use anyhow::Result;
use quorate_agent::link::enroll;
use quorate_agent::state::identity::AgentIdentity;
use quorate_pki::KeyRequest;
use quorate_proto::token::JoinToken;
use quorate_proto::v1::EnrollResponse;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Stays well below the number of half-open connections that the enrollment port accepts from one address.
const ENROLL_AT_ONCE: usize = 32;

/// The cost of enrolling agents, from the dial to the certificate. Tokens and keys are created beforehand.
#[derive(Clone, Copy, Debug)]
pub struct Enrollment {
    pub wall: Duration,
    /// The coordinator's CPU time.
    pub cpu: Duration,
}

impl Fleet {
    /// Enrolls the nodes without opening sessions.
    pub fn enroll(&self, nodes: &[Node]) -> Result<(Vec<AgentIdentity>, Enrollment)> {
        let asked = nodes
            .iter()
            .map(|it| (self.operator.clone(), it.name.clone()));
        let ready = self.block_on(concurrently(asked.collect(), prepare))??;
        let (begun, before) = (Instant::now(), self.coordinator.usage()?.cpu);
        let answered = self.block_on(concurrently(ready, ask))??;
        let enrollment = Enrollment {
            wall: begun.elapsed(),
            cpu: self.coordinator.usage()?.cpu.saturating_sub(before),
        };
        let identity =
            |(token, key, answer)| async move { Ok(enroll::identity_of(&token, key, answer)?) };
        Ok((
            self.block_on(concurrently(answered, identity))??,
            enrollment,
        ))
    }
}

async fn prepare((operator, name): (Operator, String)) -> Result<(JoinToken, KeyRequest)> {
    Ok((operator.token(&name).await?, KeyRequest::generate()?))
}

async fn ask(
    (token, key): (JoinToken, KeyRequest),
) -> Result<(JoinToken, KeyRequest, EnrollResponse)> {
    // Each machine needs a unique machine ID, and the token's ID serves as one.
    let answer = enroll::request_with_retries(&token, &token.node, &token.id, &key.csr_pem).await?;
    Ok((token, key, answer))
}

async fn concurrently<T, U, F>(all: Vec<T>, work: impl Fn(T) -> F) -> Result<Vec<U>>
where
    U: Send + 'static,
    F: Future<Output = Result<U>> + Send + 'static,
{
    let mut all = all.into_iter().map(work);
    let mut tasks: JoinSet<_> = all.by_ref().take(ENROLL_AT_ONCE).collect();
    let mut results = Vec::new();
    while let Some(done) = tasks.join_next().await {
        results.push(done??);
        if let Some(next) = all.next() {
            tasks.spawn(next);
        }
    }
    Ok(results)
}
