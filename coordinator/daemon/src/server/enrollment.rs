//! The gRPC service that enrolls machines without a certificate.

use super::connection::Peer;
use super::status::{Answer, answer};
use super::{Components, run_to_completion};
use quorate_access::auth::TokenRecord;
use quorate_proto::v1::enrollment_server::Enrollment;
use quorate_proto::v1::{EnrollRequest, EnrollResponse, Problem};
use std::net::SocketAddr;
use tonic::{Request, Status};

pub struct EnrollmentService(pub Components);

async fn admit(
    parts: Components,
    peer: SocketAddr,
    request: EnrollRequest,
) -> Result<EnrollResponse, Problem> {
    let connected = parts.sessions.is_alive(&request.node_name);
    let check_name = |token: &TokenRecord, name: &str| {
        parts
            .engine
            .check_enrollment(token, name, &request.machine_id)
    };
    let enrolled = parts
        .auth
        .enroll(peer.ip(), &request, connected, &check_name)
        .await?;
    if let Some(old) = &enrolled.replaced {
        let reason = "another machine has taken this name";
        parts.sessions.revoke(old, reason).await;
    }
    let node = &enrolled.response;
    tracing::info!(node = node.node_name, id = node.node_id, %peer, "enrolled a node");
    Ok(enrolled.response)
}

#[tonic::async_trait]
impl Enrollment for EnrollmentService {
    async fn enroll(&self, request: Request<EnrollRequest>) -> Answer<EnrollResponse> {
        let peer = request.extensions().get::<Peer>();
        let peer = peer.ok_or_else(|| Status::internal("no peer"))?.address;
        let enrolled = run_to_completion(admit(self.0.clone(), peer, request.into_inner()));
        answer(enrolled.await)
    }
}
