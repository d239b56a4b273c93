//! The gRPC service for operators. Calls about clusters are forwarded to the engine.

mod artifacts;
mod audit;
mod backup;
mod ca_rotation;
mod certificates;
mod logs;
mod nodes;
pub mod snapshots;
mod support_bundle;
mod tokens;
mod uninstall;

use super::agent::caller;
use super::status::{Answer, answer, problem, to_status};
use super::{Components, run_to_completion};
use crate::backups::location;
use quorate_proto::v1::operator_server::Operator;
use quorate_proto::v1::*;
use std::pin::Pin;
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

pub struct OperatorService {
    parts: Components,
    logs: logs::LogReaders,
}

impl OperatorService {
    pub fn new(parts: Components, shutdown: CancellationToken) -> Self {
        let logs = logs::LogReaders::new(shutdown);
        OperatorService { parts, logs }
    }
}

/// Splits a request into the caller's name for the audit log and the message.
fn open<T>(request: Request<T>) -> Result<(String, T), Status> {
    let (caller, _) = caller(&request)?;
    Ok((caller.identity.to_string(), request.into_inner()))
}

fn stream<T: 'static>(
    opened: Result<impl Stream<Item = Result<T, Problem>> + Send + 'static, Problem>,
) -> Answer<BoxStream<T>> {
    let events = opened
        .map_err(to_status)?
        .map(|event| event.map_err(to_status));
    Ok(Response::new(Box::pin(events)))
}

/// Implements methods by the function that takes the caller's name and the message. It is the engine's method of the same name, unless
/// `=` names another component's. `async_trait` does not see into macros, so this spells out the signature that it would generate.
macro_rules! forward {
    ($($method:ident($request:ty) -> $response:ty;)*) => {
        forward! { $($method($request) -> $response = engine.$method;)* }
    };
    ($($method:ident($request:ty) -> $response:ty = $component:ident.$target:ident;)*) => {$(
        fn $method<'s, 'f>(&'s self, request: Request<$request>) -> Pin<Box<dyn Future<Output = Answer<$response>> + Send + 'f>>
        where
            's: 'f,
        {
            Box::pin(async move {
                let (who, request) = open(request)?;
                answer(self.parts.$component.$target(&who, request).await)
            })
        }
    )*};
}

#[tonic::async_trait]
impl Operator for OperatorService {
    forward! {
        upgrade_quorate(UpgradeQuorateRequest) -> ApplyResponse = coordinators.upgrade;
        change_coordinators(ChangeCoordinatorsRequest) -> ChangeCoordinatorsResponse = coordinators.change;
        show_notifications(ShowNotificationsRequest) -> NotificationStatus = notifications.show;
        set_notifications(SetNotificationsRequest) -> NotificationStatus = notifications.set;
        test_notifications(TestNotificationsRequest) -> NotificationStatus = notifications.test;
        configure_application(ConfigureApplicationRequest) -> ConfigureApplicationResponse = application.configure;
        show_application_passwords(ShowApplicationPasswordsRequest) -> ShowApplicationPasswordsResponse = application.passwords;
        deploy_application(DeployApplicationRequest) -> DeployApplicationResponse = application.deploy;
        list_workloads(ListWorkloadsRequest) -> WorkloadList = application.list_workloads;
        stop_application_change(StopApplicationChangeRequest) -> StopApplicationChangeResponse = application.stop;
        interrupt_migrations(InterruptMigrationsRequest) -> InterruptMigrationsResponse = application.interrupt;
        set_application_backups(SetApplicationBackupsRequest) -> ApplyResponse = application.set_backups;
        run_application_command(RunApplicationCommandRequest) -> RunApplicationCommandResponse = application.run_command;
    }

    forward! {
        plan_adoption(AdoptRequest) -> PlanAdoptionResponse;
        adopt(AdoptRequest) -> ApplyResponse;
        export_cluster(ExportClusterRequest) -> ExportClusterResponse;
        list_operations(ListOperationsRequest) -> ListOperationsResponse;
        cancel_operation(CancelOperationRequest) -> CancelOperationResponse;
        status(StatusRequest) -> StatusResponse;
        check(CheckRequest) -> CheckResponse;
        sign_user(SignUserRequest) -> SignUserResponse;
        create_snapshot(CreateSnapshotRequest) -> CreateSnapshotResponse;
        list_snapshots(ListSnapshotsRequest) -> ListSnapshotsResponse;
        verify_snapshot(ExportSnapshotRequest) -> VerifySnapshotResponse;
        list_volumes(ListVolumesRequest) -> ListVolumesResponse;
        list_restore_points(ListRestorePointsRequest) -> ListRestorePointsResponse;
        recreate_claim(RecreateClaimRequest) -> SwitchedVolume;
        plan_switch(SwitchVolumesRequest) -> PlanSwitchResponse;
        switch_volumes(SwitchVolumesRequest) -> ApplyResponse;
        grow_volume(GrowVolumeRequest) -> GrowVolumeResponse;
        prune_volumes(PruneVolumesRequest) -> PruneVolumesResponse;
        show_endpoint(ShowEndpointRequest) -> ShowEndpointResponse;
        plan_rotation(RotateEndpointRequest) -> PlanRotationResponse;
        rotate_endpoint(RotateEndpointRequest) -> ApplyResponse;
        roll_back_endpoint(RollBackEndpointRequest) -> ApplyResponse;
        drop_endpoint(DropEndpointRequest) -> ApplyResponse;
        repair_endpoint(RepairEndpointRequest) -> ApplyResponse;
        renew_cluster_certificates(RenewClusterCertificatesRequest) -> ApplyResponse;
        set_names(SetNamesRequest) -> ApplyResponse;
        plan_key_rotation(RotateKeysRequest) -> PlanKeyRotationResponse;
        rotate_cluster_keys(RotateKeysRequest) -> ApplyResponse;
        plan_removal(RemovalRequest) -> PlanRemovalResponse;
        remove_node(RemovalRequest) -> ApplyResponse;
        plan_power(PowerRequest) -> PlanPowerResponse;
        set_power(PowerRequest) -> ApplyResponse;
        plan_maintenance(MaintenanceRequest) -> PlanMaintenanceResponse;
        maintain_nodes(MaintenanceRequest) -> ApplyResponse;
        plan_repair(RepairRequest) -> PlanRepairResponse;
        repair(RepairRequest) -> RepairResponse;
        plan_drill(DrillRequest) -> PlanDrillResponse;
        run_drill(DrillRequest) -> ApplyResponse;
        plan_recovery(RecoveryRequest) -> PlanRecoveryResponse;
        recover(RecoveryRequest) -> ApplyResponse;
    }

    type WatchOperationStream = BoxStream<OperationEvent>;

    async fn plan_uninstall(&self, _: Request<PlanUninstallRequest>) -> Answer<Installation> {
        answer(uninstall::plan(&self.parts).await)
    }

    async fn begin_uninstall(
        &self,
        request: Request<BeginUninstallRequest>,
    ) -> Answer<Installation> {
        let (who, request) = open(request)?;
        answer(uninstall::begin(&self.parts, &who, &request).await)
    }

    async fn uninstall_machine(
        &self,
        request: Request<UninstallMachineRequest>,
    ) -> Answer<InstalledMachine> {
        let (who, request) = open(request)?;
        answer(run_to_completion(uninstall::machine(self.parts.clone(), who, request)).await)
    }

    async fn plan(&self, request: Request<PlanRequest>) -> Answer<PlanResponse> {
        let (who, request) = open(request)?;
        let engine = &self.parts.engine;
        let refusal = location::refusal(engine, &who, &request).await;
        let mut plan = engine.plan(&who, request).await.map_err(to_status)?;
        plan.refusals.extend(refusal);
        answer(Ok(plan))
    }

    async fn apply(&self, request: Request<ApplyRequest>) -> Answer<ApplyResponse> {
        let (who, request) = open(request)?;
        if let Some(plan) = &request.plan
            && let Some(refusal) = location::refusal(&self.parts.engine, &who, plan).await
        {
            return Err(to_status(refusal));
        }
        self.parts
            .coordinators
            .artifacts_copied()
            .await
            .map_err(to_status)?;
        answer(self.parts.engine.apply(&who, request).await)
    }

    async fn list_coordinators(
        &self,
        _: Request<ListCoordinatorsRequest>,
    ) -> Answer<ListCoordinatorsResponse> {
        answer(self.parts.coordinators.list())
    }

    async fn rotate_ca(&self, request: Request<RotateCaRequest>) -> Answer<RotateCaResponse> {
        let (caller, _) = caller(&request)?;
        let rotation = ca_rotation::rotate(self.parts.clone(), caller, request.into_inner());
        answer(run_to_completion(rotation).await)
    }

    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Answer<CreateTokenResponse> {
        let (caller, _) = caller(&request)?;
        answer(tokens::create(&self.parts, &caller, request.get_ref()).await)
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
        let revoked = self.parts.auth.revoke_token(&who, &request.id).await;
        answer(revoked.map(|()| RevokeTokenResponse {}))
    }

    async fn list_nodes(&self, request: Request<ListNodesRequest>) -> Answer<ListNodesResponse> {
        let (_, request) = open(request)?;
        answer(nodes::list(&self.parts, &request))
    }

    async fn revoke_node(&self, request: Request<RevokeNodeRequest>) -> Answer<RevokeNodeResponse> {
        let (who, request) = open(request)?;
        let parts = self.parts.clone();
        answer(run_to_completion(async move { nodes::revoke(&parts, &who, &request).await }).await)
    }

    async fn watch_operation(
        &self,
        request: Request<WatchOperationRequest>,
    ) -> Answer<Self::WatchOperationStream> {
        let (who, request) = open(request)?;
        stream(self.parts.engine.watch_operation(&who, request).await)
    }

    async fn show_operation(
        &self,
        request: Request<ShowOperationRequest>,
    ) -> Answer<ShowOperationResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.application.show_operation(&who, &request.id))
    }

    type ReadLogsStream = logs::Pages;

    async fn read_logs(&self, request: Request<ReadLogsRequest>) -> Answer<logs::Pages> {
        let (caller, _) = caller(&request)?;
        let request = request.into_inner();
        answer(self.logs.read(&self.parts, caller, request).await)
    }

    type ReadApplicationLogsStream = logs::Pages;

    async fn read_application_logs(
        &self,
        request: Request<ReadApplicationLogsRequest>,
    ) -> Answer<logs::Pages> {
        let (caller, _) = caller(&request)?;
        let request = request.into_inner();
        answer(
            self.logs
                .read_application(&self.parts, caller, request)
                .await,
        )
    }

    type WatchStatusStream = BoxStream<StatusEvent>;

    async fn watch_status(
        &self,
        request: Request<WatchStatusRequest>,
    ) -> Answer<Self::WatchStatusStream> {
        let (who, request) = open(request)?;
        stream(self.parts.engine.watch_status(&who, request).await)
    }

    async fn show_application(
        &self,
        request: Request<ShowApplicationRequest>,
    ) -> Answer<ApplicationStatus> {
        answer(self.parts.application.show(&open(request)?.0))
    }

    async fn stage_application(
        &self,
        request: Request<Streaming<FileChunk>>,
    ) -> Answer<ApplicationStatus> {
        let (who, incoming) = open(request)?;
        let chunks = incoming.map(|chunk| {
            chunk
                .map(|chunk| bytes::Bytes::from(chunk.data))
                .map_err(|status| problem(&status))
        });
        let staged = self.parts.application.stage(&who, Box::pin(chunks)).await;
        answer(staged.and_then(|()| self.parts.application.show(&who)))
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
        let removed = self.parts.artifacts.remove(&who, &request.digest).await;
        answer(removed.map(|()| RemoveArtifactResponse {}))
    }

    async fn list_artifacts(
        &self,
        request: Request<ListArtifactsRequest>,
    ) -> Answer<ListArtifactsResponse> {
        open(request)?;
        let listed = self.parts.artifacts.list().map_err(Problem::from);
        answer(listed.map(|artifacts| ListArtifactsResponse { artifacts }))
    }

    async fn create_user(&self, request: Request<CreateUserRequest>) -> Answer<CreateUserResponse> {
        let (who, request) = open(request)?;
        answer(self.parts.auth.create_user(&who, &request).await)
    }

    async fn revoke_user(&self, request: Request<RevokeUserRequest>) -> Answer<RevokeUserResponse> {
        let (who, request) = open(request)?;
        let auth = self.parts.auth.clone();
        let revoked = run_to_completion(async move { auth.revoke_user(&who, &request.name).await });
        answer(revoked.await.map(|()| RevokeUserResponse {}))
    }

    async fn list_certificates(
        &self,
        request: Request<ListCertificatesRequest>,
    ) -> Answer<ListCertificatesResponse> {
        let (_, request) = open(request)?;
        answer(certificates::issued(&self.parts, &request))
    }

    async fn list_audit(&self, request: Request<ListAuditRequest>) -> Answer<ListAuditResponse> {
        let (_, request) = open(request)?;
        answer(audit::list(&self.parts, &request))
    }

    type ExportSnapshotStream = snapshots::Chunks;

    async fn export_snapshot(
        &self,
        request: Request<ExportSnapshotRequest>,
    ) -> Answer<snapshots::Chunks> {
        let (who, request) = open(request)?;
        answer(snapshots::export(&self.parts, &who, request).await)
    }

    async fn back_up_volumes(
        &self,
        request: Request<BackUpVolumesRequest>,
    ) -> Answer<BackUpVolumesResponse> {
        let (who, request) = open(request)?;
        let backups = self.parts.backups.clone();
        answer(
            super::run_to_completion(async move { backups.back_up_now(&who, request).await }).await,
        )
    }

    async fn import_volume(
        &self,
        request: Request<Streaming<ImportVolumeRequest>>,
    ) -> Answer<ImportVolumeResponse> {
        let (who, incoming) = open(request)?;
        let imported = super::volumes::import(&self.parts, &who, incoming).await;
        answer(imported.map(|progress| ImportVolumeResponse { progress }))
    }

    async fn import_snapshot(
        &self,
        request: Request<Streaming<ImportSnapshotRequest>>,
    ) -> Answer<ImportSnapshotResponse> {
        let (who, incoming) = open(request)?;
        let imported = snapshots::import(&self.parts, &who, incoming).await;
        answer(imported.map(|()| ImportSnapshotResponse {}))
    }

    type BackupStream = backup::Chunks;

    async fn backup(&self, request: Request<BackupRequest>) -> Answer<backup::Chunks> {
        let (who, _) = open(request)?;
        answer(backup::start(&self.parts, &who).await)
    }

    type SupportBundleStream = support_bundle::Chunks;

    async fn support_bundle(
        &self,
        request: Request<SupportBundleRequest>,
    ) -> Answer<support_bundle::Chunks> {
        let (who, request) = open(request)?;
        answer(support_bundle::create(&self.parts, &who, &request).await)
    }

    async fn open_console(
        &self,
        request: Request<OpenConsoleRequest>,
    ) -> Answer<OpenConsoleResponse> {
        let (caller, _) = caller(&request)?;
        let virtual_ip = self.parts.coordinators.console_ip().await;
        answer(self.parts.console.open(caller, virtual_ip).await)
    }

    async fn close_console(
        &self,
        request: Request<CloseConsoleRequest>,
    ) -> Answer<CloseConsoleResponse> {
        let (who, _) = open(request)?;
        let closed = self.parts.console.close(&who).await;
        answer(closed.map(|()| CloseConsoleResponse {}))
    }

    async fn show_certificates(
        &self,
        request: Request<ShowCertificatesRequest>,
    ) -> Answer<ShowCertificatesResponse> {
        let (who, request) = open(request)?;
        answer(certificates::show(&self.parts, &who, request).await)
    }
}
