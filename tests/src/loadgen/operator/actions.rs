//! Calls that make the coordinator act or query its agents.

use super::Operator;
use anyhow::{Context, Result, ensure};
use quorate_pki::KeyRequest;
use quorate_proto::v1::{
    ApplyRequest, CheckRequest, ClusterStatus, PlanRequest, RevokeNodeRequest, SignUserRequest,
    StatusRequest, StatusResponse, WatchOperationRequest,
};
use std::time::{Duration, Instant};
use tokio::time::timeout;

impl Operator {
    pub async fn status(&self, cluster: &str) -> Result<StatusResponse> {
        let mut request = StatusRequest::default();
        request.cluster.push_str(cluster);
        Ok(self.0.clone().status(request).await?.into_inner())
    }

    /// Reads the status of all clusters page by page, as the CLI does.
    pub async fn statuses(&self) -> Result<Vec<ClusterStatus>> {
        let mut clusters = Vec::new();
        let mut request = StatusRequest {
            page_size: u32::MAX, // the largest page
            ..StatusRequest::default()
        };
        loop {
            let page = self.0.clone().status(request.clone()).await?.into_inner();
            clusters.extend(page.clusters);
            if page.next_page_token.is_empty() {
                return Ok(clusters);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Returns how many agents have answered.
    pub async fn check(&self) -> Result<usize> {
        let answer = self.0.clone().check(CheckRequest::default()).await?;
        let findings = answer
            .into_inner()
            .lines
            .into_iter()
            .filter_map(|it| it.finding);
        Ok(findings
            .filter(|it| it.name == "Agent" && it.problem.is_none())
            .count())
    }

    pub async fn revoke(&self, node: &str) -> Result<()> {
        let request = RevokeNodeRequest {
            name: node.to_owned(),
        };
        self.0.clone().revoke_node(request).await?;
        Ok(())
    }

    /// Signs a user certificate. That is one order to a control plane, which is written to the audit trail before it is sent.
    pub async fn sign(&self, cluster: &str, key: &KeyRequest) -> Result<()> {
        let request = SignUserRequest {
            cluster: cluster.to_owned(),
            user: "bench".to_owned(),
            csr_pem: key.csr_pem.clone(),
            validity_seconds: 60,
        };
        self.0.clone().sign_user(request).await?;
        Ok(())
    }

    pub async fn apply(&self, file: &str, within: Duration) -> Result<()> {
        let (operation, _) = self.begin(file).await?;
        let ended = timeout(within, self.end(&operation)).await;
        ended.with_context(|| format!("it takes longer than {} s", within.as_secs()))?
    }

    /// Plans and applies the file, as the CLI does. Returns the operation's ID and the time of the request.
    pub async fn begin(&self, file: &str) -> Result<(String, Instant)> {
        let plan = PlanRequest {
            file: file.to_owned(),
            ..PlanRequest::default()
        };
        let shown = self.0.clone().plan(plan.clone()).await?.into_inner();
        let request = ApplyRequest {
            plan: Some(plan),
            expected_revision: shown.revision,
        };
        let asked = Instant::now();
        let applied = self.0.clone().apply(request).await?.into_inner();
        ensure!(!applied.nothing_to_do, "nothing was to be done");
        Ok((applied.operation, asked))
    }

    async fn end(&self, operation: &str) -> Result<()> {
        let request = WatchOperationRequest {
            id: operation.to_owned(),
            changes: true,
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
