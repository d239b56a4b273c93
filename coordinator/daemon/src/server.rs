//! The two TLS listeners and their gRPC services: `agent`, `operator`, `standby` and `enrollment`.
//!
//! A connection passes through `listener` (TLS handshake), `connection` (identity), `http2` and `gate`, which applies the table of roles in `authorize`.

mod agent;
mod agent_package;
mod agent_runtime;
pub mod authorize;
mod connection;
pub mod console_access;
mod enrollment;
pub mod gate;
mod http1;
mod http2;
pub(crate) mod limits;
pub(crate) mod listener;
pub(crate) mod operator;
mod standby;
mod status;
mod throttle;
mod volumes;

pub use agent_runtime::AgentRuntime;
pub use connection::{Caller, Connection, Peer};
pub use listener::bind;
pub use status::{problem, to_status};

use crate::application::Application;
use crate::backups::Backups;
use crate::coordinators::Coordinators;
use crate::notifications::Notifications;
use crate::transfers::Transfers;
use agent::AgentService;
use console_access::ConsoleAccess;
use enrollment::EnrollmentService;
use gate::Authorized;
use http2::ConnectionSettings;
use limits::Limits;
use operator::OperatorService;
use quorate_access::auth::Auth;
use quorate_access::epoch::Epoch;
use quorate_access::sessions::Sessions;
use quorate_artifacts::Artifacts;
use quorate_engine::Engine;
use quorate_proto::limits::{MAX_ENROLL_BYTES, MAX_MESSAGE_BYTES};
use quorate_proto::v1::Problem;
use quorate_proto::v1::agent_server::AgentServer;
use quorate_proto::v1::enrollment_server::EnrollmentServer;
use quorate_proto::v1::operator_server::OperatorServer;
use quorate_proto::v1::standby_server::StandbyServer;
use quorate_setup::backup::Installation;
use quorate_store::Store;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

/// The maximum age of a connection, which bounds how stale its certificate check can be.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(3600);
const MUTUAL: ConnectionSettings = ConnectionSettings {
    age: MAX_AGE,
    grace: Duration::from_secs(60),
    // Large enough for uploads to saturate a link with a few milliseconds of latency.
    window: 1024 * 1024,
};
/// An enrollment is one small call.
const ENROLLMENT: ConnectionSettings = ConnectionSettings {
    age: Duration::from_secs(30),
    grace: Duration::from_secs(5),
    window: 64 * 1024,
};

/// The limit on responses only. A page is about 1 MiB, but older clients request everything at once.
pub const MAX_ANSWER_BYTES: usize = 64 * 1024 * 1024;

/// The components that the services share.
#[derive(Clone)]
pub struct Components {
    pub store: Arc<Store>,
    pub auth: Arc<Auth>,
    pub sessions: Arc<Sessions>,
    pub artifacts: Arc<Artifacts>,
    pub engine: Arc<Engine>,
    pub epoch: Arc<Epoch>,
    pub transfers: Arc<Transfers>,
    pub backups: Arc<Backups>,
    pub console: Arc<ConsoleAccess>,
    pub coordinators: Arc<Coordinators>,
    pub notifications: Arc<Notifications>,
    pub application: Arc<Application>,
}

impl Components {
    /// The configuration and CA, for backups.
    pub fn installation(&self) -> Installation {
        Installation::of_running(&self.coordinators.config, &self.auth)
    }
}

/// Runs a call to completion even if the client disconnects. A call that commits and then acts must not be cancelled in between, or an
/// identity that is revoked on disk would still be accepted.
async fn run_to_completion<T: Send + 'static>(
    call: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> Result<T, Problem> {
    tokio::spawn(call).await.map_err(Problem::internal)?
}

/// Serves agents and operators until `shutdown`, then waits for running calls. Operator calls can take a second of CPU time, so they run on
/// the `operators` runtime.
pub async fn serve_mutual(
    parts: Components,
    listener: TcpListener,
    operators: Handle,
    shutdown: CancellationToken,
) {
    let auth = Arc::clone(&parts.auth);
    let config = move || auth.mutual_config();
    let incoming = listener::accept(
        listener,
        config,
        Limits::MUTUAL,
        operators,
        shutdown.clone(),
    );
    http2::serve(incoming, api(parts, &shutdown), MUTUAL, shutdown).await;
}

/// The services for agents and operators, behind the table of roles. The console calls them in the same way as the command line.
pub fn api(parts: Components, shutdown: &CancellationToken) -> Authorized<Routes> {
    let agent = AgentServer::new(AgentService::new(parts.clone(), shutdown.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let operator = OperatorServer::new(OperatorService::new(parts.clone(), shutdown.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_ANSWER_BYTES);
    let standby = StandbyServer::new(standby::StandbyService::new(&parts));
    let routes = Routes::new(agent)
        .add_service(operator)
        .add_service(standby)
        .prepare();
    Authorized::new(parts.auth, parts.epoch, routes)
}

/// Serves machines that have no certificate yet, and the registry.
pub async fn serve_enrollment(
    parts: Components,
    listener: TcpListener,
    shutdown: CancellationToken,
) {
    let auth = Arc::clone(&parts.auth);
    let config = move || auth.enroll_config();
    let incoming = listener::accept(
        listener,
        config,
        Limits::ENROLLMENT,
        Handle::current(),
        shutdown.clone(),
    );
    let service = EnrollmentService(parts.clone());
    let incoming = http1::serve(incoming, parts.clone(), shutdown.clone());
    let enrollment = EnrollmentServer::new(service)
        .max_decoding_message_size(MAX_ENROLL_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let routes = Authorized::new(parts.auth, parts.epoch, Routes::new(enrollment).prepare());
    http2::serve(incoming, routes, ENROLLMENT, shutdown).await;
}
