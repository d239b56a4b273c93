//! The gRPC service for standby coordinators.

use super::Components;
use super::agent::caller;
use super::agent::fetch::{Chunks, Fetches};
use super::status::{answer, to_status};
use crate::coordinators::Coordinators;
use quorate_proto::v1::standby_server::Standby;
use quorate_proto::v1::{FetchArtifactRequest, StandbyInstructions, StandbyReport};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub struct StandbyService {
    coordinators: Arc<Coordinators>,
    fetches: Fetches,
}

impl StandbyService {
    pub fn new(parts: &Components) -> Self {
        StandbyService {
            coordinators: Arc::clone(&parts.coordinators),
            fetches: Fetches::new(Arc::clone(&parts.artifacts)),
        }
    }
}

#[tonic::async_trait]
impl Standby for StandbyService {
    type FetchArtifactStream = Chunks;

    async fn report(
        &self,
        request: Request<StandbyReport>,
    ) -> Result<Response<StandbyInstructions>, Status> {
        let (caller, _) = caller(&request).map_err(to_status)?;
        let instructions = self
            .coordinators
            .instruct(&caller.identity.id, request.into_inner());
        answer(instructions.await)
    }

    async fn fetch_artifact(
        &self,
        request: Request<FetchArtifactRequest>,
    ) -> Result<Response<Chunks>, Status> {
        let ((caller, _), wanted) = (caller(&request).map_err(to_status)?, request.get_ref());
        let chunks = self
            .fetches
            .start(&caller.identity.id, &wanted.digest, wanted.offset);
        answer(chunks.await)
    }
}
