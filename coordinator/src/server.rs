//! The two listeners and what they serve.
//!
//! - `gate`, `listener`, `connection`: from a TCP connection to one with a verified identity; `http2`: its calls;
//!   `authorize`: the one table of who may call what; `status`: problems on the wire; `thread`: where agents are served.
//! - `agent`, `enrollment`, `operator`: the services.

mod agent;
pub mod authorize;
mod connection;
mod enrollment;
pub(crate) mod gate;
mod http2;
pub(crate) mod listener;
pub(crate) mod operator;
mod status;
mod thread;
mod transfers;
mod turns;

pub use connection::{Caller, Peer};
pub use listener::bind;
pub use status::{problem, to_status};
pub use thread::AgentsThread;

use crate::artifacts::Artifacts;
use crate::authority::Authority;
use crate::backup::Place;
use crate::engine::Engine;
use crate::sessions::Sessions;
use crate::store::Store;
use crate::tenure::Tenure;
use agent::AgentService;
use authorize::Authorize;
use enrollment::EnrollmentService;
use gate::Limits;
use http2::Terms;
use operator::OperatorService;
use quorate_proto::limits::{MAX_ENROLL_BYTES, MAX_MESSAGE_BYTES};
use quorate_proto::token::Address;
use quorate_proto::v1::Problem;
use quorate_proto::v1::agent_server::AgentServer;
use quorate_proto::v1::enrollment_server::EnrollmentServer;
use quorate_proto::v1::operator_server::OperatorServer;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tower::Layer;
pub use transfers::Transfers;

/// Connections end after this long, so that no connection outlives by much what its certificate was checked against.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(3600);
const MUTUAL: Terms = Terms {
    age: MAX_AGE,
    grace: Duration::from_secs(60),
    // Uploads fill a link with some milliseconds of delay.
    window: 1024 * 1024,
};
/// An enrolment is one small call.
const ENROLLMENT: Terms = Terms {
    age: Duration::from_secs(30),
    grace: Duration::from_secs(5),
    window: 64 * 1024,
};

/// A page is about 1 MiB, but older command lines ask for all at once. Only what we say ourselves is bounded by it.
const MAX_ANSWER_BYTES: usize = 64 * 1024 * 1024;

/// What the services work with.
#[derive(Clone)]
pub struct Parts {
    pub store: Arc<Store>,
    pub authority: Arc<Authority>,
    pub sessions: Arc<Sessions>,
    pub artifacts: Arc<Artifacts>,
    pub engine: Arc<Engine>,
    pub tenure: Arc<Tenure>,
    /// What a backup holds beside the records.
    pub place: Arc<Place>,
    pub transfers: Arc<Transfers>,
    /// Where agents reach this coordinator, the preferred address first.
    pub addresses: Vec<Address>,
}

/// For calls that commit and then act on it: a caller that leaves would end them in between, and an identity that is revoked on disk
/// would still be let in.
async fn to_the_end<T: Send + 'static>(
    call: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> Result<T, Problem> {
    let ended = tokio::spawn(call).await;
    ended.unwrap_or_else(|error| Err(Problem::new("internal", error.to_string())))
}

/// Serves agents and operators until `shutdown`, then until the calls under way have ended. Operators, whose calls may take
/// a second of a processor, are served on `operators`.
pub async fn serve_mutual(
    parts: Parts,
    listener: TcpListener,
    operators: Handle,
    shutdown: CancellationToken,
) {
    let authority = Arc::clone(&parts.authority);
    let config = move || authority.mutual_config();
    let incoming = listener::accept(
        listener,
        config,
        Limits::MUTUAL,
        operators,
        shutdown.clone(),
    );
    let authorize = Authorize::new(Arc::clone(&parts.authority), Arc::clone(&parts.tenure));
    let agent = AgentServer::new(AgentService::new(parts.clone(), shutdown.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let operator = OperatorServer::new(OperatorService::new(parts, shutdown.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_ANSWER_BYTES);
    let routes = Routes::new(agent).add_service(operator).prepare();
    http2::serve(incoming, authorize.layer(routes), MUTUAL, shutdown).await;
}

/// Serves machines without a certificate.
pub async fn serve_enrollment(parts: Parts, listener: TcpListener, shutdown: CancellationToken) {
    let authority = Arc::clone(&parts.authority);
    let config = move || authority.enroll_config();
    let incoming = listener::accept(
        listener,
        config,
        Limits::ENROLLMENT,
        Handle::current(),
        shutdown.clone(),
    );
    let authorize = Authorize::new(Arc::clone(&parts.authority), Arc::clone(&parts.tenure));
    let enrollment = EnrollmentServer::new(EnrollmentService::new(parts.authority, parts.sessions))
        .max_decoding_message_size(MAX_ENROLL_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let routes = Routes::new(enrollment).prepare();
    http2::serve(incoming, authorize.layer(routes), ENROLLMENT, shutdown).await;
}
