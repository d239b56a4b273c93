//! An administrator's calls, over one connection. Starting the CLI a thousand times would measure its start-up.

mod actions;

use super::coordinator::Coordinator;
use anyhow::{Context, Result, anyhow};
use quorate_agent::link::dial::Dialer;
use quorate_pki::{Reloadable, TlsMaterial};
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::token::JoinToken;
use quorate_proto::v1::operator_client::OperatorClient;
use quorate_proto::v1::{
    AuditEntry, CreateTokenRequest, ListAuditRequest, ListNodesRequest, ListOperationsRequest,
    NodeInfo, OperationInfo,
};
use std::sync::Arc;
use tonic::transport::Channel;

/// More audit entries than one rotation writes.
const AUDIT: u32 = 100;
/// The CLI's limit, which allows ten thousand nodes in one answer.
const MAX_ANSWER: usize = 64 * 1024 * 1024;

#[derive(Clone)]
pub struct Operator(OperatorClient<Channel>);

impl Operator {
    pub async fn connect(coordinator: &Coordinator) -> Result<Self> {
        Operator::dial(&coordinator.address, coordinator.access()?).await
    }

    pub async fn dial(address: &str, access: TlsMaterial) -> Result<Self> {
        let dialer = Dialer::new(Arc::new(Reloadable::new(access)));
        let channel = dialer.channel(address).await;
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

    pub async fn nodes(&self) -> Result<Vec<NodeInfo>> {
        let mut nodes = Vec::new();
        let mut request = ListNodesRequest {
            page_size: u32::MAX, // the largest page
            ..ListNodesRequest::default()
        };
        loop {
            let page = self.0.clone().list_nodes(request.clone()).await?;
            let page = page.into_inner();
            nodes.extend(page.nodes);
            if page.next_page_token.is_empty() {
                return Ok(nodes);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Returns the newest operation.
    pub async fn operation(&self) -> Result<OperationInfo> {
        let listed = self
            .0
            .clone()
            .list_operations(ListOperationsRequest {})
            .await?;
        let all = listed.into_inner().operations;
        all.into_iter()
            .max_by_key(|it| it.started_unix_ms)
            .context("no operation")
    }

    pub async fn audit(&self) -> Result<Vec<AuditEntry>> {
        let request = ListAuditRequest { limit: AUDIT };
        let listed = self.0.clone().list_audit(request).await?;
        Ok(listed.into_inner().entries)
    }
}
