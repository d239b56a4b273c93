//! An administrator's calls, over one connection. Starting the CLI a thousand times would measure its start-up.

use super::cluster;
use super::coordinator::Coordinator;
use anyhow::{Context, Result, anyhow, ensure};
use quorate_agent::link::dial::Dialer;
use quorate_pki::KeyRequest;
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::token::JoinToken;
use quorate_proto::v1::operator_client::OperatorClient;
use quorate_proto::v1::{
    ApplyRequest, CreateTokenRequest, PlanRequest, RevokeNodeRequest, SignUserRequest,
    WatchOperationRequest,
};
use tonic::transport::Channel;

/// The CLI's limit, which allows ten thousand nodes in one answer.
const MAX_ANSWER: usize = 64 * 1024 * 1024;

#[derive(Clone)]
pub struct Operator(OperatorClient<Channel>);

impl Operator {
    pub async fn connect(coordinator: &Coordinator) -> Result<Self> {
        let dialer = Dialer::fixed(coordinator.access()?);
        let channel = dialer.channel(&coordinator.address).await;
        let channel = channel.map_err(|failure| anyhow!("{}", failure.problem))?;
        Ok(Operator(
            OperatorClient::new(channel)
                .max_decoding_message_size(MAX_ANSWER)
                .max_encoding_message_size(MAX_MESSAGE_BYTES),
        ))
    }

    pub async fn token(&self, node: &str) -> Result<JoinToken> {
        let request = CreateTokenRequest {
            node: node.to_owned(),
            ttl_seconds: 0,
            ..Default::default()
        };
        let made = self.0.clone().create_token(request).await?.into_inner();
        JoinToken::decode(&made.token).map_err(|problem| anyhow!("{problem}"))
    }

    pub async fn revoke(&self, node: &str) -> Result<()> {
        let request = RevokeNodeRequest {
            name: node.to_owned(),
        };
        self.0.clone().revoke_node(request).await?;
        Ok(())
    }

    /// Signs a user certificate. That is one order to a control plane, which is written to the audit trail before it is sent.
    pub async fn sign(&self, key: &KeyRequest) -> Result<()> {
        let request = SignUserRequest {
            cluster: cluster::NAME.to_owned(),
            user: "bench".to_owned(),
            csr_pem: key.csr_pem.clone(),
            validity_seconds: 60,
        };
        self.0.clone().sign_user(request).await?;
        Ok(())
    }

    /// Plans and applies the file, as the CLI does, and waits for the operation.
    pub async fn apply(&self, file: &str) -> Result<()> {
        let plan = PlanRequest {
            file: file.to_owned(),
            ..PlanRequest::default()
        };
        let shown = self.0.clone().plan(plan.clone()).await?.into_inner();
        let request = ApplyRequest {
            plan: Some(plan),
            expected_revision: shown.revision,
        };
        let applied = self.0.clone().apply(request).await?.into_inner();
        ensure!(!applied.nothing_to_do, "nothing was to be done");
        self.end(&applied.operation).await
    }

    async fn end(&self, operation: &str) -> Result<()> {
        let request = WatchOperationRequest {
            id: operation.to_owned(),
        };
        let watched = self.0.clone().watch_operation(request).await?;
        let mut events = watched.into_inner();
        let mut last = None;
        while let Some(event) = events.message().await? {
            last = event.operation.or(last);
        }
        let last = last.context("an operation without an event")?;
        let problem = last.problem.unwrap_or_default();
        ensure!(last.state == "done", "it {}: {problem}", last.state);
        Ok(())
    }
}
