//! The gRPC service for operators. Calls about clusters are forwarded to the engine.

mod artifacts;
mod audit;
mod backup;
mod logs;
mod nodes;
mod snapshots;
mod tokens;
mod users;

use super::agent::caller;
use super::status::to_status;
use super::{Parts, to_the_end};
use quorate_proto::v1::operator_server::Operator;
use quorate_proto::v1::*;
use std::pin::Pin;
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

pub struct OperatorService {
    parts: Parts,
    logs: logs::LogReaders,
}

impl OperatorService {
    pub fn new(parts: Parts, shutdown: CancellationToken) -> Self {
        let logs = logs::LogReaders::new(shutdown);
        OperatorService { parts, logs }
    }
}

type Answer<T> = Result<Response<T>, Status>;

/// Splits a request into the caller's name for the audit log and the message.
fn open<T>(request: Request<T>) -> Result<(String, T), Status> {
    let (caller, _) = caller(&request).map_err(to_status)?;
    Ok((caller.identity.to_string(), request.into_inner()))
}

fn answer<T>(result: Result<T, Problem>) -> Answer<T> {
    result.map(Response::new).map_err(to_status)
}

#[tonic::async_trait]
impl Operator for OperatorService {
    type WatchOperationStream = Pin<Box<dyn Stream<Item = Result<OperationEvent, Status>> + Send>>;

    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Answer<CreateTokenResponse> {
        let (who, request) = open(request)?;
        answer(tokens::create(&self.parts, &who, &request).await)
    }

    async fn list_tokens(&self, request: Request<ListTokensRequest>) -> Answer<ListTokensResponse> {
        let (_, request) = open(request)?;
        answer(tokens::list(&self.parts, &request))
    }

    async fn revoke_token(
        &self,
        request: Request<RevokeTokenRequest>,
    ) -> Answer<RevokeTokenResponse> {
        let (who, request) = open(request)?;
        answer(tokens::revoke(&self.parts, &who, &request).await)
    }

    async fn list_nodes(&self, request: Request<ListNodesRequest>) -> Answer<ListNodesResponse> {
        let (_, request) = open(request)?;
        answer(nodes::list(&self.parts, &request))
    }

    async fn revoke_node(&self, request: Request<RevokeNodeRequest>) -> Answer<RevokeNodeResponse> {
        let (who, request) = open(request)?;
        let parts = self.parts.clone();
        answer(to_the_end(async move { nodes::revoke(&parts, &who, &request).await }).await)
    }

    async fn plan(&self, request: Request<PlanRequest>) -> Answer<PlanResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.plan(&who, request).await)
    }

    async fn apply(&self, request: Request<ApplyRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.apply(&who, request).await)
    }

    async fn list_operations(
        &self,
        request: Request<ListOperationsRequest>,
    ) -> Answer<ListOperationsResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.list_operations(&who, request).await)
    }

    async fn watch_operation(
        &self,
        request: Request<WatchOperationRequest>,
    ) -> Answer<Self::WatchOperationStream> {
        let (who, request) = open(request)?;
        let events = self.parts.engine.watch_operation(&who, request).await;
        let events = events.map_err(to_status)?;
        Ok(Response::new(Box::pin(
            events.map(|event| event.map_err(to_status)),
        )))
    }

    async fn show_operation(
        &self,
        request: Request<ShowOperationRequest>,
    ) -> Answer<ShowOperationResponse> {
        let (_, request) = open(request)?;
        answer(self.parts.engine.show_operation(&request.id))
    }

    type ReadLogsStream = logs::Pages;

    async fn read_logs(&self, request: Request<ReadLogsRequest>) -> Answer<logs::Pages> {
        let (caller, _) = caller(&request).map_err(to_status)?;
        let request = request.into_inner();
        answer(self.logs.read(&self.parts, caller, request).await)
    }

    async fn cancel_operation(
        &self,
        request: Request<CancelOperationRequest>,
    ) -> Answer<CancelOperationResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.cancel_operation(&who, request).await)
    }

    async fn status(&self, request: Request<StatusRequest>) -> Answer<StatusResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.status(&who, request).await)
    }

    type WatchStatusStream = Pin<Box<dyn Stream<Item = Result<StatusEvent, Status>> + Send>>;

    async fn watch_status(
        &self,
        request: Request<WatchStatusRequest>,
    ) -> Answer<Self::WatchStatusStream> {
        let (who, request) = open(request)?;
        let events = self.parts.engine.watch_status(&who, request).await;
        let events = events.map_err(to_status)?;
        Ok(Response::new(Box::pin(
            events.map(|event| event.map_err(to_status)),
        )))
    }

    async fn check(&self, request: Request<CheckRequest>) -> Answer<CheckResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.check(&who, request).await)
    }

    async fn sign_user(&self, request: Request<SignUserRequest>) -> Answer<SignUserResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.sign_user(&who, request).await)
    }

    async fn add_artifact(
        &self,
        request: Request<Streaming<AddArtifactRequest>>,
    ) -> Answer<AddArtifactResponse> {
        let (who, incoming) = open(request)?;
        answer(artifacts::add(&self.parts, &who, incoming).await)
    }

    async fn remove_artifact(
        &self,
        request: Request<RemoveArtifactRequest>,
    ) -> Answer<RemoveArtifactResponse> {
        let (who, request) = open(request)?;
        answer(artifacts::remove(&self.parts, &who, &request).await)
    }

    async fn list_artifacts(
        &self,
        request: Request<ListArtifactsRequest>,
    ) -> Answer<ListArtifactsResponse> {
        open(request)?;
        answer(artifacts::list(&self.parts))
    }

    async fn create_user(&self, request: Request<CreateUserRequest>) -> Answer<CreateUserResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.authority.create_user(&who, &request).await)
    }

    async fn revoke_user(&self, request: Request<RevokeUserRequest>) -> Answer<RevokeUserResponse> {
        let (who, request) = open(request)?;
        let parts = self.parts.clone();
        answer(to_the_end(async move { users::revoke(&parts, &who, &request).await }).await)
    }

    async fn list_certificates(
        &self,
        request: Request<ListCertificatesRequest>,
    ) -> Answer<ListCertificatesResponse> {
        let (_, request) = open(request)?;
        answer(users::certificates(&self.parts, &request))
    }

    async fn list_audit(&self, request: Request<ListAuditRequest>) -> Answer<ListAuditResponse> {
        let (_, request) = open(request)?;
        answer(audit::list(&self.parts, &request))
    }

    async fn create_snapshot(
        &self,
        request: Request<CreateSnapshotRequest>,
    ) -> Answer<CreateSnapshotResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.create_snapshot(&who, request).await)
    }

    async fn list_snapshots(
        &self,
        request: Request<ListSnapshotsRequest>,
    ) -> Answer<ListSnapshotsResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.list_snapshots(&who, request).await)
    }

    type ExportSnapshotStream = snapshots::Chunks;

    async fn export_snapshot(
        &self,
        request: Request<ExportSnapshotRequest>,
    ) -> Answer<snapshots::Chunks> {
        let (who, request) = open(request)?;
        answer(snapshots::export(&self.parts, &who, request).await)
    }

    type BackupStream = backup::Chunks;

    async fn backup(&self, request: Request<BackupRequest>) -> Answer<backup::Chunks> {
        let (who, _) = open(request)?;
        answer(backup::start(&self.parts, &who).await)
    }

    async fn show_endpoint(
        &self,
        request: Request<ShowEndpointRequest>,
    ) -> Answer<ShowEndpointResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.show_endpoint(&who, request).await)
    }

    async fn plan_rotation(
        &self,
        request: Request<RotateEndpointRequest>,
    ) -> Answer<PlanRotationResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.plan_rotation(&who, request).await)
    }

    async fn rotate_endpoint(
        &self,
        request: Request<RotateEndpointRequest>,
    ) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.rotate_endpoint(&who, request).await)
    }

    async fn roll_back_endpoint(
        &self,
        request: Request<RollBackEndpointRequest>,
    ) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.roll_back_endpoint(&who, request).await)
    }

    async fn drop_endpoint(&self, request: Request<DropEndpointRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.drop_endpoint(&who, request).await)
    }

    async fn repair_endpoint(
        &self,
        request: Request<RepairEndpointRequest>,
    ) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.repair_endpoint(&who, request).await)
    }

    async fn show_certificates(
        &self,
        request: Request<ShowCertificatesRequest>,
    ) -> Answer<ShowCertificatesResponse> {
        let (who, request) = open(request)?;
        answer(users::shown_certificates(&self.parts, &who, request).await)
    }

    async fn renew_cluster_certificates(
        &self,
        request: Request<RenewClusterCertificatesRequest>,
    ) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(
            self.parts
                .engine
                .renew_cluster_certificates(&who, request)
                .await,
        )
    }

    async fn set_names(&self, request: Request<SetNamesRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.set_names(&who, request).await)
    }

    async fn plan_removal(&self, request: Request<RemovalRequest>) -> Answer<PlanRemovalResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.plan_removal(&who, request).await)
    }

    async fn remove_node(&self, request: Request<RemovalRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.remove_node(&who, request).await)
    }

    async fn plan_power(&self, request: Request<PowerRequest>) -> Answer<PlanPowerResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.plan_power(&who, request).await)
    }

    async fn set_power(&self, request: Request<PowerRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.set_power(&who, request).await)
    }

    async fn plan_drill(&self, request: Request<DrillRequest>) -> Answer<PlanDrillResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.plan_drill(&who, request).await)
    }

    async fn run_drill(&self, request: Request<DrillRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.run_drill(&who, request).await)
    }

    async fn plan_recovery(
        &self,
        request: Request<RecoveryRequest>,
    ) -> Answer<PlanRecoveryResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.plan_recovery(&who, request).await)
    }

    async fn recover(&self, request: Request<RecoveryRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.engine.recover(&who, request).await)
    }
}
