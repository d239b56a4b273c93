//! The gRPC service that enrolls machines without a certificate.

use super::connection::Peer;
use super::run_to_completion;
use super::status::to_status;
use crate::auth::{Auth, Placement};
use crate::engine::Engine;
use crate::sessions::{NodeView, Sessions};
use quorate_proto::v1::enrollment_server::Enrollment;
use quorate_proto::v1::{EnrollRequest, EnrollResponse, Problem};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct EnrollmentService {
    auth: Arc<Auth>,
    sessions: Arc<Sessions>,
    engine: Arc<Engine>,
}

impl EnrollmentService {
    pub fn new(auth: Arc<Auth>, sessions: Arc<Sessions>, engine: Arc<Engine>) -> Self {
        EnrollmentService {
            auth,
            sessions,
            engine,
        }
    }

    async fn admit(
        self,
        peer: SocketAddr,
        request: EnrollRequest,
    ) -> Result<EnrollResponse, Problem> {
        let alive = |node: &NodeView| node.is_alive(Instant::now());
        let connected = self.sessions.with_view(&request.node_name, alive);
        let check_name =
            |placement: &Placement, name: &str| self.engine.check_name(placement, name);
        let enrolled = self
            .auth
            .enroll(
                peer.ip(),
                &request,
                connected.unwrap_or_default(),
                &check_name,
            )
            .await?;
        if let Some(old) = &enrolled.replaced {
            self.sessions
                .revoke(old, "another machine has taken this name")
                .await;
        }
        let node = &enrolled.response;
        tracing::info!(node = node.node_name, id = node.node_id, %peer, "enrolled a node");
        Ok(enrolled.response)
    }
}

#[tonic::async_trait]
impl Enrollment for EnrollmentService {
    async fn enroll(
        &self,
        request: Request<EnrollRequest>,
    ) -> Result<Response<EnrollResponse>, Status> {
        let peer = request.extensions().get::<Peer>();
        let peer = peer.ok_or_else(|| Status::internal("no peer"))?.address;
        let enrolled = run_to_completion(self.clone().admit(peer, request.into_inner()));
        enrolled.await.map(Response::new).map_err(to_status)
    }
}
