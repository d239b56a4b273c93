//! The handler of each call.

use super::{Fake, State, error, responses};
use crate::cli::fixtures;
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::operator_server::Operator;
use quorate_proto::v1::*;
use sha2::{Digest, Sha256};
use std::mem::take;
use tokio_stream::StreamExt;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};

/// Implements [`Operator`]. Each handler sees the fake, its locked state and the request under the given names.
macro_rules! handlers {
    (|$fake:ident, $state:ident, $request:ident| $($name:ident($input:ty) -> $output:ty $body:block)*) => {
        #[tonic::async_trait]
        impl Operator for Fake {
            type ReadLogsStream = BoxStream<LogPage>;
            type WatchOperationStream = BoxStream<OperationEvent>;
            type WatchStatusStream = BoxStream<StatusEvent>;
            type ExportSnapshotStream = BoxStream<FileChunk>;
            type BackupStream = BoxStream<FileChunk>;
            type SupportBundleStream = BoxStream<FileChunk>;

            async fn add_artifact(
                &self,
                request: Request<Streaming<AddArtifactRequest>>,
            ) -> Result<Response<AddArtifactResponse>, Status> {
                upload(self, request.into_inner()).await.map(Response::new)
            }

            $(#[allow(unused_variables)]
            async fn $name(&self, request: Request<$input>) -> Result<Response<$output>, Status> {
                let ($fake, $request) = (self, request.into_inner());
                let $state = &mut *$fake.state.lock().unwrap();
                let response: $output = $body;
                Ok(Response::new(response))
            })*
        }
    };
}

handlers! {
    |fake, state, it|

    export_cluster(ExportClusterRequest) -> ExportClusterResponse {
        state.exported.clone().unwrap_or(ExportClusterResponse { file: format!("name: {}\n", it.cluster), ..Default::default() })
    }

    create_token(CreateTokenRequest) -> CreateTokenResponse {
        state.change(format!("create-token {} {}", it.node, it.ttl_seconds))?;
        let expires_unix = crate::clock::unix() + i64::from(it.ttl_seconds);
        CreateTokenResponse { token: "q1.c2VjcmV0".into(), id: "tok1".into(), expires_unix, ..Default::default() }
    }
    list_tokens(ListTokensRequest) -> ListTokensResponse { Default::default() }
    revoke_token(RevokeTokenRequest) -> RevokeTokenResponse {
        state.change(format!("revoke-token {}", it.id))?;
        RevokeTokenResponse {}
    }
    create_user(CreateUserRequest) -> CreateUserResponse {
        state.change(format!("create-user {} {}", it.name, it.role))?;
        let certificate_pem = fake.sign(&it.csr_pem, &it.name);
        CreateUserResponse { certificate_pem, ca_bundle_pem: fake.ca.cert_pem().to_owned() }
    }
    revoke_user(RevokeUserRequest) -> RevokeUserResponse {
        state.change(format!("revoke-user {}", it.name))?;
        RevokeUserResponse {}
    }
    sign_user(SignUserRequest) -> SignUserResponse {
        state.change(format!("sign {} {} {}", it.cluster, it.user, it.validity_seconds))?;
        let cluster = state.status.clusters[0].clone();
        SignUserResponse {
            certificate_pem: fake.sign(&it.csr_pem, &it.user),
            ca_pem: fake.ca.cert_pem().to_owned(),
            endpoint: cluster.endpoint,
            distribution: cluster.distribution,
            cluster: cluster.name,
        }
    }
    list_certificates(ListCertificatesRequest) -> ListCertificatesResponse { Default::default() }
    list_audit(ListAuditRequest) -> ListAuditResponse {
        state.calls.push(format!("audit {}", it.limit));
        Default::default()
    }

    list_nodes(ListNodesRequest) -> ListNodesResponse {
        if state.node_count == 0 {
            return Ok(Response::new(fixtures::nodes()));
        }
        let filters = format!("{} {} {} {}", it.name, it.cluster, it.role, it.state);
        state.calls.push(format!("nodes {filters} of {} after {}", it.page_size, it.page_token));
        responses::nodes(state.node_count, &it)
    }
    revoke_node(RevokeNodeRequest) -> RevokeNodeResponse {
        state.change(format!("revoke-node {}", it.name))?;
        RevokeNodeResponse {}
    }
    status(StatusRequest) -> StatusResponse { state.status.clone() }
    watch_status(WatchStatusRequest) -> BoxStream<StatusEvent> {
        state.calls.push(format!("watch-status {}", it.cluster));
        Box::pin(tokio_stream::iter(take(&mut state.status_events)))
    }
    check(CheckRequest) -> CheckResponse { fixtures::check() }
    read_logs(ReadLogsRequest) -> BoxStream<LogPage> {
        state.change(format!("logs {} {:?} {}", it.node, it.component(), it.tail))?;
        Box::pin(tokio_stream::iter(responses::log_pages(&it)))
    }

    plan(PlanRequest) -> PlanResponse {
        state.planned = Some(it);
        PlanResponse { refusals: state.plan_refusals(), ..state.plan.clone() }
    }
    apply(ApplyRequest) -> ApplyResponse {
        assert_eq!(it.plan, state.planned, "apply sends the file that was planned");
        state.start(format!("apply at {}", it.expected_revision))?
    }
    list_operations(ListOperationsRequest) -> ListOperationsResponse { state.operations.clone() }
    show_operation(ShowOperationRequest) -> ShowOperationResponse {
        state.change("show-operation".into())?;
        responses::operation()
    }
    watch_operation(WatchOperationRequest) -> BoxStream<OperationEvent> {
        state.calls.push(format!("watch {}", it.id));
        if it.id != "01k9" {
            let what = format!("there is no operation {}", it.id);
            return Err(error(Code::NotFound, &Problem::new("not-found-operation", what)));
        }
        match state.watches.pop_front() {
            Some(events) => Box::pin(tokio_stream::iter(events)),
            None => Box::pin(tokio_stream::pending()),
        }
    }
    cancel_operation(CancelOperationRequest) -> CancelOperationResponse {
        state.change(format!("cancel {}", it.id))?;
        let operation = Some(fixtures::operation(state.state_at_cancel));
        CancelOperationResponse { operation, finishing: vec!["n3: installing packages".into()] }
    }

    list_artifacts(ListArtifactsRequest) -> ListArtifactsResponse {
        ListArtifactsResponse { artifacts: state.artifacts.clone() }
    }
    remove_artifact(RemoveArtifactRequest) -> RemoveArtifactResponse {
        state.change(format!("remove-artifact {}", it.digest))?;
        RemoveArtifactResponse {}
    }
    create_snapshot(CreateSnapshotRequest) -> CreateSnapshotResponse {
        state.change(format!("create-snapshot {}", it.cluster))?;
        let problems = vec![Problem::new("little-space", "no room on this node").at("cp3")];
        CreateSnapshotResponse { snapshots: fixtures::snapshots().snapshots, problems }
    }
    list_snapshots(ListSnapshotsRequest) -> ListSnapshotsResponse { fixtures::snapshots() }
    export_snapshot(ExportSnapshotRequest) -> BoxStream<FileChunk> {
        state.change(format!("export {} of {}", it.snapshot, it.node))?;
        download(state)
    }
    backup(BackupRequest) -> BoxStream<FileChunk> { download(state) }
    support_bundle(SupportBundleRequest) -> BoxStream<FileChunk> { download(state) }
    open_console(OpenConsoleRequest) -> OpenConsoleResponse { OpenConsoleResponse::default() }
    close_console(CloseConsoleRequest) -> CloseConsoleResponse { CloseConsoleResponse {} }

    show_endpoint(ShowEndpointRequest) -> ShowEndpointResponse {
        assert_eq!(it.cluster, state.endpoint.cluster);
        state.endpoint.clone()
    }
    plan_rotation(RotateEndpointRequest) -> PlanRotationResponse {
        PlanRotationResponse { refusals: state.plan_refusals(), ..state.rotation.clone() }
    }
    rotate_endpoint(RotateEndpointRequest) -> ApplyResponse {
        let Endpoint { host, port } = it.to.unwrap();
        let to = format!("{host}:{port}{}", flag(it.external, " external"));
        state.start(format!("rotate {} to {to} soak {} at {}", it.cluster, it.soak_seconds, it.expected_revision))?
    }
    roll_back_endpoint(RollBackEndpointRequest) -> ApplyResponse { state.start(format!("roll-back {}", it.cluster))? }
    drop_endpoint(DropEndpointRequest) -> ApplyResponse {
        state.start(format!("drop {} {}", it.cluster, it.without_absent))?
    }
    repair_endpoint(RepairEndpointRequest) -> ApplyResponse { state.start(format!("repair {}", it.cluster))? }
    show_certificates(ShowCertificatesRequest) -> ShowCertificatesResponse {
        state.calls.push(format!("certificates {}", it.cluster));
        state.certificates.clone()
    }
    renew_cluster_certificates(RenewClusterCertificatesRequest) -> ApplyResponse {
        state.start(format!("renew {} {:?}", it.cluster, it.nodes))?
    }
    set_names(SetNamesRequest) -> ApplyResponse {
        state.start(format!("names {} +{:?} -{:?}", it.cluster, it.add, it.drop))?
    }

    plan_removal(RemovalRequest) -> PlanRemovalResponse {
        let RemovalRequest { node, successor, member, .. } = it;
        PlanRemovalResponse { node, successor, member, refusals: state.plan_refusals(), ..fixtures::removal_plan() }
    }
    remove_node(RemovalRequest) -> ApplyResponse {
        let verb = if it.replace { "replace" } else { "remove" };
        let words = [verb, &it.node, &it.successor, &it.address, flag(it.dead, "dead")];
        state.start(match it.member {
            0 => words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "),
            member => format!("member {member:x} of {}", it.cluster),
        })?
    }
    plan_power(PowerRequest) -> PlanPowerResponse { responses::power(it, state.plan_refusals()) }
    set_power(PowerRequest) -> ApplyResponse {
        let verb = if !it.forget.is_empty() { "forget" } else if it.on { "start" } else { "stop" };
        let flags = [flag(it.reset, " reset"), flag(it.without_snapshot, " without snapshot")].concat();
        state.start(format!("{verb} {}{}{flags}", it.cluster, it.forget))?
    }
    plan_maintenance(MaintenanceRequest) -> PlanMaintenanceResponse {
        PlanMaintenanceResponse { cluster: it.cluster, nodes: it.nodes, refusals: state.plan_refusals(), ..Default::default() }
    }
    maintain_nodes(MaintenanceRequest) -> ApplyResponse { state.start(format!("{:?} {}", it.action(), it.nodes.join(" ")))? }
    plan_adoption(AdoptRequest) -> PlanAdoptionResponse {
        PlanAdoptionResponse { file: format!("name: {}\n", it.cluster), cluster: it.cluster, refusals: state.plan_refusals(), ..Default::default() }
    }
    adopt(AdoptRequest) -> ApplyResponse { state.start(format!("adopt {} from {}", it.file.trim(), it.from))? }
    plan_drill(DrillRequest) -> PlanDrillResponse { responses::drill(it, state.plan_refusals()) }
    run_drill(DrillRequest) -> ApplyResponse {
        let downtime = flag(it.accept_downtime, ", with downtime");
        state.start(format!("drill {} of {} for {} s{downtime}", it.subject, it.cluster, it.seconds))?
    }
    plan_recovery(RecoveryRequest) -> PlanRecoveryResponse { responses::recovery(it, state.plan_refusals()) }
    recover(RecoveryRequest) -> ApplyResponse {
        let RecoveryRequest { cluster, from_member, without, snapshot } = it;
        state.start(format!("recover {cluster} from {from_member} without {without:?} snapshot {snapshot:?}"))?
    }
}

fn flag(is_set: bool, text: &str) -> &str {
    if is_set { text } else { "" }
}

fn download(state: &mut State) -> BoxStream<FileChunk> {
    let chunks = take(&mut state.download).into_iter();
    Box::pin(tokio_stream::iter(
        chunks.map(|data| Ok(FileChunk { data })),
    ))
}

async fn upload(
    fake: &Fake,
    mut parts: Streaming<AddArtifactRequest>,
) -> Result<AddArtifactResponse, Status> {
    let (mut header, mut content) = (ArtifactRef::default(), Sha256::new());
    while let Some(part) = parts.next().await {
        match part?.part {
            Some(Part::Header(artifact)) => header = artifact,
            Some(Part::Data(data)) => content.update(&data),
            None => {}
        }
    }
    let mut state = fake.state.lock().unwrap();
    state.change(format!("add {}", header.name))?;
    state.artifacts.push(header);
    Ok(AddArtifactResponse {
        digest: format!("sha256:{}", hex::encode(content.finalize())),
        already_there: false,
    })
}
