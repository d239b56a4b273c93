//! Enrolls simulated machines with real tokens, through the agent's own call. No files are written.

use super::cluster::Node;
use super::operator::Operator;
use anyhow::Result;
use quorate_agent::link::enroll;
use quorate_agent::state::identity::AgentIdentity;
use quorate_pki::KeyRequest;
use quorate_proto::v1::EnrollRequest;
use tokio::task::JoinSet;

/// Stays well below the number of half-open connections that the enrollment port accepts from one address.
const ENROLL_AT_ONCE: usize = 32;

/// Enrolls the nodes without opening sessions.
pub async fn enroll_all(operator: &Operator, nodes: &[Node]) -> Result<Vec<AgentIdentity>> {
    let mut waiting = nodes
        .iter()
        .map(|it| enroll_one(operator.clone(), it.name.clone()));
    let mut tasks: JoinSet<_> = waiting.by_ref().take(ENROLL_AT_ONCE).collect();
    let mut identities = Vec::new();
    while let Some(done) = tasks.join_next().await {
        identities.push(done??);
        if let Some(next) = waiting.next() {
            tasks.spawn(next);
        }
    }
    Ok(identities)
}

async fn enroll_one(operator: Operator, name: String) -> Result<AgentIdentity> {
    let token = operator.token(&name).await?;
    let key = KeyRequest::generate()?;
    // Each machine needs a unique machine ID, and the token's ID serves as one.
    let machine = EnrollRequest {
        node_name: token.node.clone(),
        machine_id: token.id.clone(),
        csr_pem: key.csr_pem.clone(),
        ..EnrollRequest::default()
    };
    let answer = enroll::request_with_retries(&token, &machine).await?;
    Ok(enroll::identity_of(&token, key, answer)?)
}
