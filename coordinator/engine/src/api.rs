//! The calls that the operator service makes to the engine. The service has already authenticated and authorized the caller.

pub mod backups;
mod cancel;
pub mod certificates;
mod check;
mod cluster_file;
pub mod coordinators;
mod diagnosis;
mod endpoint;
pub mod entrances;
mod jobs;
pub mod preparation;
mod restore_points;
mod status;
mod support;
mod users;
pub mod volumes;
mod watch;

use crate::agents::{AgentEvent, Agents};
use crate::execute::snapshots;
use crate::operations::{
    self, Admission, adoption, apply, drill, endpoint_rotation, key_rotation, maintenance,
    orphan_removal, recovery, removal, renewal, repair, shutdown,
};
use crate::reconcile::{cluster, router};
use crate::shared::{Clock, Shared};
use crate::{clock, controllers};
use quorate_proto::v1::*;
use quorate_state::node_index::NodePlacements;
use quorate_state::{
    ArtifactChoice, OperationRecord, disclosure, history, retry_on_conflict, store_error,
    unknown_operation,
};
use quorate_store::{Kind, Store};
use status::cache::StatusCache;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use watch::StatusStream;

/// How many events are buffered for one watcher. Later events are merged until there is room.
const EVENT_BUFFER: usize = 16;

/// Ends when the operation ends, or with the error that prevents watching it.
pub type EventStream = Pin<Box<dyn Stream<Item = Result<OperationEvent, Problem>> + Send>>;

#[derive(Clone, Copy, Debug, Default)]
pub struct EngineGauges {
    /// Events queued for the loops of all clusters.
    pub events_waiting: usize,
    pub status_watchers: usize,
    pub operation_watchers: usize,
}

/// In every call, `caller` is the identity of the client's certificate, such as "admin/root". The audit log records it.
pub struct Engine {
    pub shared: Arc<Shared>,
    statuses: StatusCache,
}

/// Declares the calls that only hand their request to an operation, with the caller's [`Admission`].
macro_rules! admitted_calls {
    ($($call:ident($request:ty) -> $response:ty = $handler:expr;)*) => {$(
        pub async fn $call(&self, caller: &str, request: $request) -> Result<$response, Problem> {
            let admission = self.admission(caller);
            retry_on_conflict(|| $handler(&admission, &request)).await
        }
    )*};
}

impl Engine {
    /// Starts the loop of every stored cluster, the event router and the snapshot schedule.
    pub fn start(
        store: Arc<Store>,
        agents: Arc<dyn Agents>,
        artifacts: Arc<dyn ArtifactChoice>,
        epoch: u64,
        version: &str,
        events: mpsc::Receiver<impl Into<AgentEvent> + Send + 'static>,
    ) -> Result<Arc<Self>, Problem> {
        let clock: Clock = Arc::new(clock::now_ms);
        let shared = Shared::new(store, agents, artifacts, epoch, version, clock);
        let engine = Engine::start_with(shared, events)?;
        engine.schedule_snapshots();
        Ok(engine)
    }

    /// Starts the snapshot schedule, which [`Engine::start_with`] leaves out.
    pub fn schedule_snapshots(&self) {
        let schedule = controllers::snapshots::run(Arc::clone(&self.shared));
        self.shared.spawn(schedule);
    }

    /// Starts the loops and the router with the caller's dependencies, such as a test clock.
    pub fn start_with(
        shared: Shared,
        events: mpsc::Receiver<impl Into<AgentEvent> + Send + 'static>,
    ) -> Result<Arc<Self>, Problem> {
        let shared = Arc::new(shared);
        for record in shared.clusters()? {
            cluster::start(&shared, &record.name);
            controllers::rechecks::resume(&shared, &record, diagnosis::current);
        }
        shared.spawn(router::run(Arc::clone(&shared), events));
        let statuses = StatusCache::default();
        Ok(Arc::new(Engine { shared, statuses }))
    }

    /// Stops the engine's tasks. Running operations resume at the next start.
    pub fn stop(&self) {
        self.shared.stop();
    }

    fn admission<'a>(&'a self, caller: &'a str) -> Admission<'a> {
        operations::admission(&self.shared, caller, cluster::start)
    }

    admitted_calls! {
        preflight(PlanRequest) -> Vec<CheckLine> = apply::installer::preflight;
        apply(ApplyRequest) -> ApplyResponse = apply::admit::begin;
        plan_adoption(AdoptRequest) -> PlanAdoptionResponse = adoption::admit::plan;
        adopt(AdoptRequest) -> ApplyResponse = adoption::admit::begin;
        plan_rotation(RotateEndpointRequest) -> PlanRotationResponse = endpoint_rotation::describe::plan;
        rotate_endpoint(RotateEndpointRequest) -> ApplyResponse = endpoint_rotation::admit::rotate;
        roll_back_endpoint(RollBackEndpointRequest) -> ApplyResponse = endpoint_rotation::admit::roll_back;
        repair_endpoint(RepairEndpointRequest) -> ApplyResponse = endpoint_rotation::admit::repair;
        drop_endpoint(DropEndpointRequest) -> ApplyResponse = endpoint_rotation::admit::drop_old_address;
        renew_cluster_certificates(RenewClusterCertificatesRequest) -> ApplyResponse = renewal::admit::begin;
        set_names(SetNamesRequest) -> ApplyResponse = endpoint_rotation::admit::set_names;
        plan_key_rotation(RotateKeysRequest) -> PlanKeyRotationResponse = key_rotation::describe::plan;
        rotate_cluster_keys(RotateKeysRequest) -> ApplyResponse = key_rotation::admit::begin;
        plan_maintenance(MaintenanceRequest) -> PlanMaintenanceResponse = maintenance::describe::plan;
        maintain_nodes(MaintenanceRequest) -> ApplyResponse = maintenance::admit::begin;
        plan_drill(DrillRequest) -> PlanDrillResponse = drill::describe::plan;
        run_drill(DrillRequest) -> ApplyResponse = drill::admit::begin;
        plan_switch(SwitchVolumesRequest) -> PlanSwitchResponse = operations::volumes::switch::plan;
        switch_volumes(SwitchVolumesRequest) -> ApplyResponse = operations::volumes::switch::begin;
        copy_volumes(volumes::CopyRequest) -> ApplyResponse = operations::volumes::copy::begin;
        recover(RecoveryRequest) -> ApplyResponse = recovery::admit::begin;
        recreate_claim(RecreateClaimRequest) -> SwitchedVolume = operations::volumes::recreate::run;
    }

    pub async fn plan(&self, caller: &str, request: PlanRequest) -> Result<PlanResponse, Problem> {
        self.plan_with(caller, request, &[], false).await
    }

    /// A new version's programs may be among the `staged` artifacts, which the caller adds before it applies the file.
    pub async fn plan_with(
        &self,
        caller: &str,
        request: PlanRequest,
        staged: &[ArtifactRef],
        is_reviewed: bool,
    ) -> Result<PlanResponse, Problem> {
        let mut admission = self.admission(caller);
        admission.staged = staged;
        admission.is_reviewed = is_reviewed;
        let request = apply::installer::with_files(&admission, request)?;
        apply::describe::plan(&admission, &request).await
    }

    pub async fn list_operations(
        &self,
        _caller: &str,
        _request: ListOperationsRequest,
    ) -> Result<ListOperationsResponse, Problem> {
        let found = self.shared.store.all::<OperationRecord>(Kind::Operation);
        let found = found.map_err(store_error)?;
        let info = |operation| disclosure::public(&self.shared.store, operation).info();
        let operations = found.into_iter().rev().map(info).collect();
        Ok(ListOperationsResponse { operations })
    }

    pub async fn watch_operation(
        &self,
        _caller: &str,
        request: WatchOperationRequest,
    ) -> Result<EventStream, Problem> {
        // Subscribe before reading the record, so that an operation that ends in between is not missed.
        let events = &self.shared.operation_events;
        let watch = events.watch(&request.id);
        let operation = self.shared.operation(&request.id)?;
        if operation.as_ref().is_none_or(|it| it.finished_ms != 0) {
            events.end(&request.id);
        }
        let operation = operation.ok_or_else(|| unknown_operation(&request.id))?;
        let (sender, receiver) = mpsc::channel(EVENT_BUFFER);
        tokio::spawn(watch.stream_to(operation.info(), sender));
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }

    /// Describes an operation, including the causes that only an admin may see.
    pub fn show_operation(&self, id: &str) -> Result<ShowOperationResponse, Problem> {
        let operation = self.shared.operation(id)?;
        let operation = operation.ok_or_else(|| unknown_operation(id))?;
        let pending = self.shared.pending_orders(&operation.cluster)?;
        Ok(history::show(&self.shared.store, &operation, &pending))
    }

    pub async fn watch_status(
        &self,
        _caller: &str,
        request: WatchStatusRequest,
    ) -> Result<StatusStream, Problem> {
        watch::watch(&self.shared, request.cluster)
    }

    /// The cluster that each node belongs to.
    pub fn node_placements(&self) -> Arc<NodePlacements> {
        self.shared.node_placements()
    }

    pub fn gauges(&self) -> EngineGauges {
        EngineGauges {
            events_waiting: self.shared.events_waiting(),
            status_watchers: self.shared.status_events.watchers(),
            operation_watchers: self.shared.operation_events.count(),
        }
    }

    pub async fn check(
        &self,
        caller: &str,
        request: CheckRequest,
    ) -> Result<CheckResponse, Problem> {
        let is_viewer = apply::viewers::is_viewer(caller);
        let mut response = check::check(&self.shared, &request, is_viewer).await?;
        self.statuses.clear();
        if is_viewer {
            apply::viewers::hide_local_edits(&mut response);
        }
        Ok(response)
    }

    pub async fn create_snapshot(
        &self,
        caller: &str,
        request: CreateSnapshotRequest,
    ) -> Result<CreateSnapshotResponse, Problem> {
        snapshots::create(&self.shared, caller, &request, snapshots::Purpose::History).await
    }

    /// Tells the node to send the snapshot under this transfer ID, and waits until it has been sent.
    pub async fn send_snapshot(
        &self,
        caller: &str,
        request: ExportSnapshotRequest,
        transfer: &str,
    ) -> Result<(), Problem> {
        snapshots::send(&self.shared, caller, request, transfer).await
    }

    pub async fn list_snapshots(
        &self,
        _caller: &str,
        request: ListSnapshotsRequest,
    ) -> Result<ListSnapshotsResponse, Problem> {
        snapshots::list(&self.shared, &request.cluster)
    }

    pub async fn show_endpoint(
        &self,
        _caller: &str,
        request: ShowEndpointRequest,
    ) -> Result<ShowEndpointResponse, Problem> {
        endpoint::show(&self.shared, &request.cluster)
    }

    pub async fn plan_removal(
        &self,
        caller: &str,
        request: RemovalRequest,
    ) -> Result<PlanRemovalResponse, Problem> {
        Ok(match request.member {
            0 => removal::describe::plan(&self.admission(caller), &request),
            _ => orphan_removal::describe::plan(&self.admission(caller), &request),
        })
    }

    pub async fn remove_node(
        &self,
        caller: &str,
        request: RemovalRequest,
    ) -> Result<ApplyResponse, Problem> {
        let admission = self.admission(caller);
        match request.member {
            0 => retry_on_conflict(|| removal::admit::begin(&admission, &request)).await,
            _ => retry_on_conflict(|| orphan_removal::admit::begin(&admission, &request)).await,
        }
    }

    pub async fn plan_power(
        &self,
        caller: &str,
        request: PowerRequest,
    ) -> Result<PlanPowerResponse, Problem> {
        match request.forget.is_empty() {
            true => shutdown::describe::plan(&self.admission(caller), &request),
            false => shutdown::forget::plan(&self.admission(caller), &request),
        }
    }

    pub async fn set_power(
        &self,
        caller: &str,
        request: PowerRequest,
    ) -> Result<ApplyResponse, Problem> {
        let admission = self.admission(caller);
        let stop_or_start = || shutdown::admit::begin(&admission, &request);
        if !request.forget.is_empty() {
            retry_on_conflict(|| shutdown::forget::begin(&admission, &request)).await
        } else if request.on || request.without_snapshot {
            retry_on_conflict(stop_or_start).await
        } else {
            // Each attempt would take another snapshot.
            stop_or_start().await
        }
    }

    pub async fn plan_repair(
        &self,
        caller: &str,
        request: RepairRequest,
    ) -> Result<PlanRepairResponse, Problem> {
        let lines = self.checks_of(caller, &request.cluster).await?;
        let plan = repair::describe::plan(&self.admission(caller), &request, &lines).await;
        Ok(plan.unwrap_or_else(|problem| PlanRepairResponse {
            refusals: vec![problem],
            ..PlanRepairResponse::default()
        }))
    }

    pub async fn repair(
        &self,
        caller: &str,
        request: RepairRequest,
    ) -> Result<RepairResponse, Problem> {
        let lines = self.checks_of(caller, &request.cluster).await?;
        let admission = self.admission(caller);
        retry_on_conflict(|| repair::admit::begin(&admission, &request, &lines)).await
    }

    /// Runs the checks of one cluster, without pods. It resolves the name first, because `check` asks every cluster if the name is empty.
    async fn checks_of(&self, caller: &str, cluster: &str) -> Result<Vec<CheckLine>, Problem> {
        let cluster = self.shared.cluster_entry(cluster)?.value.name;
        let request = CheckRequest {
            cluster,
            without_pods: true,
        };
        Ok(self.check(caller, request).await?.lines)
    }

    pub async fn plan_recovery(
        &self,
        caller: &str,
        request: RecoveryRequest,
    ) -> Result<PlanRecoveryResponse, Problem> {
        recovery::describe::plan(&self.admission(caller), &request)
    }
}
