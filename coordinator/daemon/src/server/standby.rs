//! The gRPC service for standby coordinators.

use super::Components;
use super::agent::caller;
use super::agent::fetch::{Chunks, Fetches};
use super::status::{Answer, answer};
use crate::coordinators::Coordinators;
use quorate_proto::v1::standby_server::Standby;
use quorate_proto::v1::{FetchArtifactRequest, StandbyInstructions, StandbyReport};
use std::sync::Arc;
use tonic::Request;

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

    async fn report(&self, request: Request<StandbyReport>) -> Answer<StandbyInstructions> {
        let (caller, _) = caller(&request)?;
        let instructions = self
            .coordinators
            .instruct(&caller.identity.id, request.into_inner());
        answer(instructions.await)
    }

    async fn fetch_artifact(&self, request: Request<FetchArtifactRequest>) -> Answer<Chunks> {
        let ((caller, _), wanted) = (caller(&request)?, request.get_ref());
        let chunks = self
            .fetches
            .start(&caller.identity.id, &wanted.digest, wanted.offset);
        answer(chunks.await)
    }
}
